package e2e

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

// TestNobodyClaimsAfterLeaving: callers whose reserves wait in the socket of a
// stopped node leave; when the node goes on, none of their keys is claimed. A
// caller that is still there is served. With TLS there would be no reserves in that
// socket, because a stopped node completes no handshake.
func TestNobodyClaimsAfterLeaving(t *testing.T) {
	t.Parallel()
	const many = 100
	c := startPlaintextCluster(t)

	for _, who := range []string{"follower", "leader"} {
		stopped := c.leader()
		if who == "follower" {
			stopped = (stopped + 1) % 3
		}
		key := func(k int) string { return fmt.Sprintf("left-%s-%04d", who, k) }
		const answered = `onced_request_duration_seconds_count{operation="reserve"}`
		c.mustStatus(201, c.call(stopped, "default", "reserve", map[string]any{"key": key(many + 1)}))
		before := c.metric(stopped, answered)

		c.proc[stopped].Signal(syscall.SIGSTOP)
		for k := range many {
			c.dialAndSend(stopped, rawRequest("default", "reserve", map[string]any{"key": key(k), "lease": "10m"})).Close()
		}
		stays := c.dialAndSend(stopped, rawRequest("default", "reserve", map[string]any{"key": key(many), "lease": "10m"}))
		c.proc[stopped].Signal(syscall.SIGCONT)
		if a := readResponse(stays); a.status != 201 {
			t.Errorf("reserve of a caller that waited for the paused %s: got %s, want 201", who, a)
		}

		nodetest.Eventually(t, "the stopped node has dealt with what waited", func() bool {
			return c.metric(stopped, answered)-before == many+1
		})
		claimed := 0
		for k := range many {
			if c.record((stopped+1)%3, "default", key(k)) != nil {
				claimed++
			}
		}
		if claimed > 0 {
			t.Errorf("%s: %d of %d keys are claimed by callers that had left", who, claimed, many)
		}
	}
}
