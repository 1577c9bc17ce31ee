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

	kept, _ := program.startDevCluster(t, "--nodes", "1", "--port", strconv.Itoa(freePortBlock(t, 1)), "--data-dir", filepath.Join(t.TempDir(), "data"))
	other, _ := program.startDevCluster(t, "--nodes", "1", "--port", strconv.Itoa(freePortBlock(t, 1)))
	program.run(t, nil, "", "status", "--endpoints", other[0]).assertExitAndOutput(t, exitOK, "Lineage: dev\nCluster id: ")
	found := regexp.MustCompile(`Lineage: ([0-9a-f]{32})\n`).FindStringSubmatch(program.run(t, nil, "", "status", "--endpoints", kept[0]).stdout)
	if found == nil {
		t.Fatal("the status of a cluster on disk has no lineage")
	}

	env := []string{"ONCED_LINEAGE=" + found[1], "ONCED_ENDPOINTS=" + other[0]}
	var refused commandResult
	for timeout := range nodetest.GrowingTimeouts(500 * time.Millisecond) { // exec looks for its cluster until then
		nodetest.WithShortTimeouts(timeout, func() { // and as long for the policy
			refused = program.run(t, env, "", "exec", "--key", "order-0001", "--timeout", timeout.String(), "--", "echo", "ran")
		})
		if refused.code != exitExecFailed || refused.stdout != "" {
			t.Fatalf("exec in another cluster: %+v, want exit code %d and no run", refused, exitExecFailed)
		}
		if strings.Contains(refused.stderr, "another cluster") {
			break
		}
	}
	refused.assertExitAndOutput(t, exitExecFailed, "another cluster", found[1])

	t.Parallel()
	for line, code := range map[string]int{
		"reserve order-0001": exitUnavailable, "ns set pay": exitUnavailable, "status": exitUnavailable,
		"bench lifecycle --for 10ms --warmup 0s": exitUnavailable,
	} {
		got := program.run(t, env, "", strings.Fields(line)...)
		if got.assertExitAndOutput(t, code, "another cluster", found[1]); got.stdout != "" {
			t.Errorf("%s in a cluster of another lineage: %+v, want nothing on stdout", line, got)
		}
	}

	program.run(t, env, "", "key", "get", "order-0001", "--lineage", "any").assertExitAndOutput(t, exitNotFound, "idempotency_not_found")
	program.run(t, env, "", "exec", "--key", "order-0001", "--endpoints", other[0]+","+kept[0], "--", "echo", "ran").
		assertExitAndOutput(t, exitOK, "ran")
	program.run(t, env, "", "key", "get", "order-0001", "--endpoints", other[0]+","+kept[0]).assertExitAndOutput(t, exitOK, "committed")
	program.run(t, env, "", "status", "--lineage", "two words").assertExitAndOutput(t, exitUsage, "onced status shows")
}
