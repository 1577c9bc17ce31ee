package main

import (
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

func TestCommandsRefuseAClusterOfAnotherLineage(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	kept, _ := program.StartDevCluster(t, "--nodes", "1", "--port", strconv.Itoa(FreePortBlock(t, 1)), "--data-dir", filepath.Join(t.TempDir(), "data"))
	other, _ := program.StartDevCluster(t, "--nodes", "1", "--port", strconv.Itoa(FreePortBlock(t, 1)))
	program.Run(t, nil, "", "status", "--endpoints", other[0]).AssertExitAndOutput(t, ExitOK, "Lineage: dev\nCluster id: ")
	found := regexp.MustCompile(`Lineage: ([0-9a-f]{32})\n`).FindStringSubmatch(program.Run(t, nil, "", "status", "--endpoints", kept[0]).Stdout)
	if found == nil {
		t.Fatal("the status of a cluster on disk has no lineage")
	}

	env := []string{"ONCED_LINEAGE=" + found[1], "ONCED_ENDPOINTS=" + other[0]}
	var refused Result
	for timeout := range nodetest.GrowingTimeouts(500 * time.Millisecond) { // exec looks for its cluster until then
		nodetest.WithShortTimeouts(timeout, func() { // and as long for the policy
			refused = program.Run(t, env, "", "exec", "--key", "order-0001", "--timeout", timeout.String(), "--", "echo", "ran")
		})
		if refused.Code != ExitExecFailed || refused.Stdout != "" {
			t.Fatalf("exec in another cluster: %+v, want exit code %d and no run", refused, ExitExecFailed)
		}
		if strings.Contains(refused.Stderr, "another cluster") {
			break
		}
	}
	refused.AssertExitAndOutput(t, ExitExecFailed, "another cluster", found[1])

	t.Parallel()
	for line, code := range map[string]int{
		"reserve order-0001": ExitUnavailable, "ns set pay": ExitUnavailable, "status": ExitUnavailable,
		"bench lifecycle --for 10ms --warmup 0s": ExitUnavailable,
	} {
		got := program.Run(t, env, "", strings.Fields(line)...)
		if got.AssertExitAndOutput(t, code, "another cluster", found[1]); got.Stdout != "" {
			t.Errorf("%s in a cluster of another lineage: %+v, want nothing on stdout", line, got)
		}
	}

	program.Run(t, env, "", "key", "get", "order-0001", "--lineage", "any").AssertExitAndOutput(t, ExitNotFound, "idempotency_not_found")
	program.Run(t, env, "", "exec", "--key", "order-0001", "--endpoints", other[0]+","+kept[0], "--", "echo", "ran").
		AssertExitAndOutput(t, ExitOK, "ran")
	program.Run(t, env, "", "key", "get", "order-0001", "--endpoints", other[0]+","+kept[0]).AssertExitAndOutput(t, ExitOK, "committed")
	program.Run(t, env, "", "status", "--lineage", "two words").AssertExitAndOutput(t, ExitUsage, "onced status shows")
}
