package e2e

import (
	"fmt"
	"sync"
	"syscall"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

// TestHeldUpLog: commands that arrive while the log is stalled are batched, so that 64
// reserves cost at most two entries.
func TestHeldUpLog(t *testing.T) {
	t.Parallel()
	// A leader that puts up with silent followers for 1.5 s.
	c := startSecureCluster(t, "--raft-multiplier", "10")

	for try := 1; ; try++ {
		leader := c.leader()
		before := c.mustStatus(201, c.call(leader, "default", "reserve", map[string]any{"key": fmt.Sprintf("held-up-first-%d", try)})).index()
		commands := c.metric(leader, "onced_log_commands_total")
		term := c.metric(leader, "onced_term")

		for i := range 3 {
			if i != leader {
				c.proc[i].Signal(syscall.SIGSTOP)
			}
		}

		var answers [64]*apiResponse
		var group sync.WaitGroup
		for k := range answers {
			group.Go(func() {
				answers[k] = c.call(leader, "default", "reserve", map[string]any{"key": fmt.Sprintf("held-up-%d-%04d", try, k), "lease": "10m"})
			})
		}

		// One entry is under way with what came first; the others wait behind it.
		nodetest.Eventually(t, "64 reserves are under way", func() bool {
			return c.metric(leader, "onced_log_commands_total")-commands+c.metric(leader, "onced_waiting_commands") >= 64 ||
				c.metric(leader, "onced_leader") == 0
		})
		for i := range 3 {
			c.proc[i].Signal(syscall.SIGCONT)
		}
		group.Wait()
		c.awaitReady(0, 1, 2)

		// On a busy machine the leader steps down first, and the election can outlast a call.
		if c.metric(leader, "onced_term") != term && try < 3 {
			continue
		}

		highest, indexes := uint64(0), map[uint64]int{}
		for k, a := range answers {
			if a.status != 201 || a.Attempt != 1 {
				t.Errorf("reserve %d behind a stalled log: got %s, want 201 with attempt 1", k, a)
			}
			highest = max(highest, a.index())
			indexes[a.index()]++
		}
		t.Logf("64 reserves at %v, before them %d", indexes, before)

		// The leader's own sweep may have added an entry. Then try again.
		if highest <= before+2 {
			return
		}
		if try == 3 {
			t.Errorf("64 reserves that waited raised the index by %d, want at most 2", highest-before)
			return
		}
	}
}
