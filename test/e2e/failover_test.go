package e2e

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

// TestKillLeader: kill -9 of the leader under writing clients, again and
// again; then a stop and start of all. Nothing that was acknowledged is lost.
func TestKillLeader(t *testing.T) {
	c := startSecureCluster(t)
	w := startWriteLoad(t, c.nodesAPI, nodetest.Length(2, 32), "written")
	var moments []time.Time
	for range nodetest.Length(1, 10) {
		// Enough between two kills that each gap stands alone.
		before := w.count()
		nodetest.Eventually(t, "writes are acknowledged", func() bool { return w.count() > before+200 })
		victim := c.leader()
		moments = append(moments, time.Now())
		c.proc[victim].Kill()
		before = w.count()
		nodetest.Eventually(t, "writes are acknowledged again", func() bool { return w.count() > before+100 })
		c.start(victim)
		c.awaitReady(victim)
	}
	w.finish()
	moments = append(moments, time.Now())
	var gaps []time.Duration
	for k := range len(moments) - 1 {
		gaps = append(gaps, w.longestAckGap(moments[k], moments[k+1]).Round(time.Millisecond))
	}
	ordered := slices.Sorted(slices.Values(gaps))
	t.Logf("%d commits acknowledged; longest time without an acknowledged write after each kill: %v, median %v; on the way %v",
		len(w.acks), gaps, ordered[len(ordered)/2], &w.seen)
	c.wantCommitsReplayed(t, w.acks)
	c.checkFullRestart(t, w.acks)
}

// checkFullRestart stops and starts all nodes. Every record must be unchanged, and
// fencing tokens must keep rising.
func (c *diskCluster) checkFullRestart(t *testing.T, acks []ackedCommit) {
	const mine, other = "attempt-0123456789", "attempt-9876543210"
	reserve := func(i int, key, attempt, more string) *apiResponse {
		return c.do(i, "POST", "/v1/namespaces/default/reserve", `{"key":"`+key+`","attemptId":"`+attempt+`"`+more+`}`)
	}

	held := c.mustStatus(201, reserve(0, "stopped-held-0001", mine, `,"lease":"10m"`))
	lapsed := c.mustStatus(201, reserve(1, "stopped-lapsed-0001", mine, `,"lease":"1ms"`))
	expired := c.mustStatus(201, reserve(2, "stopped-expired-0001", mine, `,"ttl":"1ms"`))
	c.mustStatus(200, c.call(0, "default", "commit", map[string]any{"key": "stopped-expired-0001", "token": expired.Token, "response": 1}))
	c.mustStatus(200, c.call(0, "default", "cancel", map[string]any{"key": "stopped-cancelled-0001", "reason": "r"}))
	newest := c.mustStatus(201, reserve(0, "stopped-released-0001", mine, ""))
	c.mustStatus(200, c.call(0, "default", "release", map[string]any{"key": "stopped-released-0001", "token": newest.Token}))

	nodetest.Eventually(t, "ttl and lease are over", func() bool {
		return c.record(0, "default", "stopped-expired-0001").Status == "expired" && c.record(0, "default", "stopped-lapsed-0001").Status == "uncertain"
	})
	sweepAll(c.nodesAPI)
	keys := []string{"held", "lapsed", "expired", "cancelled", "released"}
	before := map[string]string{}
	for _, k := range keys {
		before[k] = recordJSON(withoutReplayCount(c.record(0, "default", "stopped-"+k+"-0001")))
	}

	for _, how := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		if how == syscall.SIGTERM {
			c.stopAll()
			for i, p := range c.proc {
				if p.Exit() != 0 {
					t.Errorf("n%d after SIGTERM: exit code = %d, want 0", i+1, p.Exit())
				}
			}
		} else {
			for _, p := range c.proc {
				p.Kill()
			}
		}

		began := time.Now()
		c.startAll()
		c.awaitReady(0, 1, 2)
		t.Logf("all ended (%v) and started: ready after %v", how, time.Since(began).Round(time.Millisecond))
		c.wantCommitsReplayed(t, acks)

		for i := range 3 {
			for _, k := range keys {
				if now := recordJSON(withoutReplayCount(c.record(i, "default", "stopped-"+k+"-0001"))); now != before[k] {
					t.Errorf("after all nodes were %v and started: n%d has the record %s, want %s", how, i+1, now, before[k])
				}
			}

			for k, want := range map[string]string{
				"held": "409 in_flight", "lapsed": "409 uncertain", "expired": "410 expired", "cancelled": "409 cancelled",
			} {
				a := reserve(i, "stopped-"+k+"-0001", other, "")
				if got := fmt.Sprint(a.status, " ", a.outcomeOrCode()); got != want {
					t.Errorf("%v: %s through n%d: %s, want %s", how, k, i+1, a, want)
				}
			}

			if a := reserve(i, "stopped-held-0001", mine, ""); a.status != 201 || a.Token != held.Token || !*a.Resumed {
				t.Errorf("%v: the holder's reserve through n%d: got %s, want 201, resumed, token %s", how, i+1, a, held.Token)
			}
			fresh := c.mustStatus(201, reserve(i, fmt.Sprintf("stopped-fresh-%d-%d", i, how), mine, ""))
			if !isHigherToken(fresh.Token, newest.Token) {
				t.Errorf("%v: fencing token after the restart = %s, want one above %s", how, fresh.Token, newest.Token)
			}
			newest = fresh
		}
	}

	// The holder of the lapsed claim can still commit it.
	c.mustStatus(200, c.call(2, "default", "commit", map[string]any{"key": "stopped-lapsed-0001", "token": lapsed.Token}))
	c.mustStatus(200, reserve(1, "stopped-lapsed-0001", other, ""))
}
