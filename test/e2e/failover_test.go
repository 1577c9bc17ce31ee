package e2e

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

// TestKillingTheLeaderLosesNoCommit: kill -9 of the leader under writing clients, again and
// again; then a stop and start of all. Nothing that was acknowledged is lost.
func TestKillingTheLeaderLosesNoCommit(t *testing.T) {
	c := startSecureCluster(t)
	w := startWriteLoad(t, c.nodesAPI, nodetest.ShortOrLong(2, 32), "written")
	var moments []time.Time
	for range nodetest.ShortOrLong(1, 10) {
		// Enough between two kills that each gap stands alone.
		before := w.ackCount()
		nodetest.Eventually(t, "writes are acknowledged", func() bool { return w.ackCount() > before+200 })
		victim := c.awaitLeader()
		moments = append(moments, time.Now())
		c.proc[victim].Kill()
		before = w.ackCount()
		nodetest.Eventually(t, "writes are acknowledged again", func() bool { return w.ackCount() > before+100 })
		c.start(victim)
		c.awaitReady(victim)
	}
	w.stopAndWait()
	moments = append(moments, time.Now())
	var gaps []time.Duration
	for k := range len(moments) - 1 {
		gaps = append(gaps, w.longestAckGap(moments[k], moments[k+1]).Round(time.Millisecond))
	}
	ordered := slices.Sorted(slices.Values(gaps))
	t.Logf("%d commits acknowledged; longest time without an acknowledged write after each kill: %v, median %v; on the way %v",
		len(w.acks), gaps, ordered[len(ordered)/2], &w.seen)
	c.wantCommitsReplayed(t, w.acks)
	c.checkStateSurvivesFullRestart(t, w.acks)
}

// checkStateSurvivesFullRestart stops and starts all nodes. Every record must be unchanged, and
// fencing tokens must keep rising.
func (c *diskCluster) checkStateSurvivesFullRestart(t *testing.T, acks []ackedCommit) {
	const mine, other = "attempt-0123456789", "attempt-9876543210"
	reserve := func(i int, key, attempt, more string) *apiResponse {
		return c.do(i, "POST", "/v1/namespaces/default/reserve", `{"key":"`+key+`","attemptId":"`+attempt+`"`+more+`}`)
	}

	held := c.requireResponseStatus(201, reserve(0, "stopped-held-0001", mine, `,"lease":"10m"`))
	lapsed := c.requireResponseStatus(201, reserve(1, "stopped-lapsed-0001", mine, `,"lease":"1ms"`))
	expired := c.requireResponseStatus(201, reserve(2, "stopped-expired-0001", mine, `,"ttl":"1ms"`))
	c.requireResponseStatus(200, c.callOperation(0, "default", "commit",
		map[string]any{"key": "stopped-expired-0001", "token": expired.Token, "response": 1}))
	c.requireResponseStatus(200, c.callOperation(0, "default", "cancel", map[string]any{"key": "stopped-cancelled-0001", "reason": "r"}))
	newest := c.requireResponseStatus(201, reserve(0, "stopped-released-0001", mine, ""))
	c.requireResponseStatus(200, c.callOperation(0, "default", "release",
		map[string]any{"key": "stopped-released-0001", "token": newest.Token}))

	nodetest.Eventually(t, "ttl and lease are over", func() bool {
		return c.readRecord(0, "default", "stopped-expired-0001").Status == "expired" &&
			c.readRecord(0, "default", "stopped-lapsed-0001").Status == "uncertain"
	})
	sweepAll(c.nodesAPI)
	keys := []string{"held", "lapsed", "expired", "cancelled", "released"}
	before := map[string]string{}
	for _, k := range keys {
		before[k] = recordJSON(withoutReplayCount(c.readRecord(0, "default", "stopped-"+k+"-0001")))
	}

	for _, how := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		if how == syscall.SIGTERM {
			c.stopAll()
			for i, p := range c.proc {
				if p.WaitForExit() != 0 {
					t.Errorf("n%d after SIGTERM: exit code = %d, want 0", i+1, p.WaitForExit())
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
				if now := recordJSON(withoutReplayCount(c.readRecord(i, "default", "stopped-"+k+"-0001"))); now != before[k] {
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
			fresh := c.requireResponseStatus(201, reserve(i, fmt.Sprintf("stopped-fresh-%d-%d", i, how), mine, ""))
			if !isHigherToken(fresh.Token, newest.Token) {
				t.Errorf("%v: fencing token after the restart = %s, want one above %s", how, fresh.Token, newest.Token)
			}
			newest = fresh
		}
	}

	// The holder of the lapsed claim can still commit it.
	c.requireResponseStatus(200, c.callOperation(2, "default", "commit", map[string]any{"key": "stopped-lapsed-0001", "token": lapsed.Token}))
	c.requireResponseStatus(200, reserve(1, "stopped-lapsed-0001", other, ""))
}

// TestPausedLeaderDecidesNothingStaleWhenItResumes: a paused leader is replaced, and decides nothing from
// its stale state when it resumes. Its callers use plaintext, since with TLS no request
// could wait in its sockets.
func TestPausedLeaderDecidesNothingStaleWhenItResumes(t *testing.T) {
	c := startPlaintextCluster(t)
	c.setPolicy("rerun-ns", `{"onLeaseExpiry":"rerun"}`)
	for round := range 3 {
		old := c.awaitLeader()
		next := (old + 1) % 3
		key := func(k int) string { return fmt.Sprintf("paused-%d-%04d", round, k) }
		const mine, other = "attempt-0123456789", "attempt-9876543210"
		held := c.requireResponseStatus(201, c.callOperation(next, "rerun-ns", "reserve",
			map[string]any{"key": key(0), "attemptId": mine, "lease": "500ms"}))
		settledKey := c.requireResponseStatus(201, c.callOperation(next, "default", "reserve",
			map[string]any{"key": key(0), "attemptId": mine}))
		c.requireResponseStatus(200, c.callOperation(next, "default", "commit",
			map[string]any{"key": key(0), "token": settledKey.Token, "response": 1}))
		c.awaitSameState(0, 1, 2)

		began := time.Now()
		c.proc[old].Signal(syscall.SIGSTOP)
		// These wait in the paused leader's sockets: reserves of keys that the other nodes
		// will have granted when it resumes, and a commit and an extend by the former holder.
		const waiting = 20
		var conns [waiting + 2]net.Conn
		for k := range waiting {
			conns[k] = c.dialAndSend(old, rawRequest("default", "reserve", map[string]any{"key": key(k + 1), "attemptId": mine}))
		}
		conns[waiting] = c.dialAndSend(old, rawRequest("rerun-ns", "commit", map[string]any{"key": key(0), "token": held.Token, "response": "late"}))
		conns[waiting+1] = c.dialAndSend(old, rawRequest("rerun-ns", "extend", map[string]any{"key": key(0), "token": held.Token}))

		var seen undecidedCounts
		var first *apiResponse
		nodetest.Eventually(t, "a write is acknowledged by the others", func() bool {
			first = c.callOperation(next, "default", "reserve", map[string]any{"key": key(1), "attemptId": other}, "Onced-Timeout", "300ms")
			return first.status == 201
		})
		t.Logf("next acknowledged write %v after the leader was paused", time.Since(began).Round(time.Millisecond))
		granted := map[int]string{1: first.Token}
		for k := 2; k <= waiting; k++ {
			granted[k] = c.callOperation(next, "default", "reserve", map[string]any{"key": key(k), "attemptId": other}).Token
		}
		var taken *apiResponse
		nodetest.Eventually(t, "the lapsed claim is taken over", func() bool {
			taken = c.callOperation((old+2)%3, "rerun-ns", "reserve",
				map[string]any{"key": key(0), "attemptId": other, "lease": "5m"}, "Onced-Timeout", "1s")
			return taken.status == 201
		})
		if taken.Attempt != 2 || taken.PreviousAttempt == nil || taken.PreviousAttempt.Ended != "lapsed" || !isHigherToken(taken.Token, held.Token) {
			t.Errorf("reserve after the lease ended: got %s, want attempt 2 after a lapsed one, with a higher token", taken)
		}

		// These reads reach the paused leader after the grants were acknowledged, so it
		// must not report the keys as unknown.
		var readers [waiting]net.Conn
		for k := range readers {
			readers[k] = c.dialAndSend(old, requestHead("GET", "/v1/namespaces/default/records/"+key(k+1)))
		}
		c.proc[old].Signal(syscall.SIGCONT)
		for k, conn := range readers {
			a := readResponse(conn)
			if a.status != 503 && (a.status != 200 || !strings.Contains(string(a.raw), `"token":"`+granted[k+1]+`"`)) {
				t.Errorf("round %d, read of %s at the paused leader: got %s, want 503 or token %s", round, key(k+1), a, granted[k+1])
			}
		}
		for k, conn := range conns {
			a := readResponse(conn)
			switch {
			case k < waiting && (a.status == 409 && a.outcomeOrCode() == "in_flight" || a.status == 503):
			case k >= waiting && (a.status == 409 && a.outcomeOrCode() == "stale_token" || a.status == 503):
			default:
				t.Errorf("round %d, call %d that waited at the paused leader: got %s, "+
					"want 503, in_flight for a reserve, or stale_token for the former holder", round, k, a)
			}
		}
		// The former leader replays the settled key, and does not grant the others again.
		if a := c.callOperation(old, "default", "reserve", map[string]any{"key": key(0)}); a.status != 200 {
			t.Errorf("reserve of the settled key at the former leader: got %s, want 200", a)
		}
		for k := 1; k <= waiting; k++ {
			a := c.callUntilDecided(t, old, "reserve", map[string]any{"key": key(k), "attemptId": mine}, &seen)
			if a.status != 409 || a.outcomeOrCode() != "in_flight" {
				t.Errorf("reserve of %s through n%d after the pause: got %s, want 409 in_flight", key(k), old+1, a)
			}
			if r := c.readRecord(old, "default", key(k)); r == nil || r.Token != granted[k] || r.AttemptID != other || r.Attempt != 1 {
				t.Errorf("record of %s after the pause = %s, want the new leader's grant %s", key(k), recordJSON(r), granted[k])
			}
		}
		if r := c.readRecord(old, "rerun-ns", key(0)); r == nil || r.Token != taken.Token ||
			r.Status != "pending" || r.Version != taken.Record.Version {
			t.Errorf("the taken-over claim after the pause = %s, want it unchanged, with token %s", recordJSON(r), taken.Token)
		}
		c.awaitReady(0, 1, 2)
		c.awaitSameState(0, 1, 2)
	}
}
