package main

import (
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/cmd/onced/internal/cli/keys"
	"github.com/onced/onced/internal/lab/nodetest"
)

func TestCommandsRefuseAClusterOfAnotherLineage(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	kept, _ := program.StartDevCluster(t, "--nodes", "1", "--port", strconv.Itoa(clitest.FreePortBlock(t, 1)), "--data-dir", filepath.Join(t.TempDir(), "data"))
	other, _ := program.StartDevCluster(t, "--nodes", "1", "--port", strconv.Itoa(clitest.FreePortBlock(t, 1)))
	program.Run(t, nil, "", "status", "--endpoints", other[0]).AssertExitAndOutput(t, cli.ExitOK, "Lineage: dev\nCluster id: ")
	found := regexp.MustCompile(`Lineage: ([0-9a-f]{32})\n`).FindStringSubmatch(program.Run(t, nil, "", "status", "--endpoints", kept[0]).Stdout)
	if found == nil {
		t.Fatal("the status of a cluster on disk has no lineage")
	}

	env := []string{"ONCED_LINEAGE=" + found[1], "ONCED_ENDPOINTS=" + other[0]}
	var refused clitest.Result
	for timeout := range nodetest.GrowingTimeouts(500 * time.Millisecond) { // exec looks for its cluster until then
		nodetest.WithShortTimeouts(timeout, func() { // and as long for the policy
			refused = program.Run(t, env, "", "exec", "--key", "order-0001", "--timeout", timeout.String(), "--", "echo", "ran")
		})
		if refused.Code != keys.ExitExecFailed || refused.Stdout != "" {
			t.Fatalf("exec in another cluster: %+v, want exit code %d and no run", refused, keys.ExitExecFailed)
		}
		if strings.Contains(refused.Stderr, "another cluster") {
			break
		}
	}
	refused.AssertExitAndOutput(t, keys.ExitExecFailed, "another cluster", found[1])

	t.Parallel()
	for line, code := range map[string]int{
		"reserve order-0001": cli.ExitUnavailable, "ns set pay": cli.ExitUnavailable, "status": cli.ExitUnavailable,
		"bench lifecycle --for 10ms --warmup 0s": cli.ExitUnavailable,
	} {
		got := program.Run(t, env, "", strings.Fields(line)...)
		if got.AssertExitAndOutput(t, code, "another cluster", found[1]); got.Stdout != "" {
			t.Errorf("%s in a cluster of another lineage: %+v, want nothing on stdout", line, got)
		}
	}

	program.Run(t, env, "", "key", "get", "order-0001", "--lineage", "any").AssertExitAndOutput(t, cli.ExitNotFound, "idempotency_not_found")
	program.Run(t, env, "", "exec", "--key", "order-0001", "--endpoints", other[0]+","+kept[0], "--", "echo", "ran").
		AssertExitAndOutput(t, cli.ExitOK, "ran")
	program.Run(t, env, "", "key", "get", "order-0001", "--endpoints", other[0]+","+kept[0]).AssertExitAndOutput(t, cli.ExitOK, "committed")
	program.Run(t, env, "", "status", "--lineage", "two words").AssertExitAndOutput(t, cli.ExitUsage, "onced status shows")
}
