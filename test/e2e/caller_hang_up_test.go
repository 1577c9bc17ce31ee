package e2e

import (
	"crypto/tls"
	"fmt"
	"net"
	"strconv"
	"sync"
	"syscall"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

// resetConnection closes a connection at once, so that its peer may see a reset.
func resetConnection(conn net.Conn) {
	if c, ok := conn.(*tls.Conn); ok {
		conn = c.NetConn()
	}
	_ = conn.(*net.TCPConn).SetLinger(0)
	conn.Close()
}

// TestB48_CallerThatHangsUpLosesNoClaimOrCommit: a caller that hangs up right after it sent its commit loses
// nothing; one that hangs up on a reserve finds its claim again by its
// attemptId, on another node and under another leader.
func TestB48_CallerThatHangsUpLosesNoClaimOrCommit(t *testing.T) {
	t.Parallel()
	c := startSecureCluster(t)
	c.checkHangUpOnCommits(t)
	for round := range 2 {
		c.checkHangUpOnReserves(t, round)
	}
	c.awaitSameState(0, 1, 2)
}

func (c *diskCluster) checkHangUpOnCommits(t *testing.T) {
	const many = 300
	key := func(k int) string { return fmt.Sprintf("hung-commit-%04d", k) }
	var tokens [many]string
	var items []map[string]any
	for k := range many {
		items = append(items, map[string]any{"op": "reserve", "key": key(k), "lease": "10m"})
	}
	for k, a := range c.batch(0, "default", items) {
		tokens[k] = a.Token
	}
	c.awaitSameState(0, 1, 2)

	var group sync.WaitGroup
	for worker := range 8 {
		group.Go(func() {
			for k := worker; k < many; k += 8 {
				conn := c.dialAndSend(k%3, rawRequest("default", "commit", map[string]any{"key": key(k), "token": tokens[k], "response": k}))
				if k%2 == 0 {
					resetConnection(conn)
				} else {
					conn.Close()
				}
			}
		})
	}
	group.Wait()

	states := map[string]int{}
	for k := range many {
		r := c.readRecordWithConsistency(k%3, "default", key(k), "local")
		if r == nil {
			t.Errorf("the record of %s is gone after its caller hung up on the commit", key(k))
			continue
		}
		states[r.Status]++
	}

	var seen undecidedCounts
	for k := range many {
		a := c.callUntilDecided(t, k+1, "commit", map[string]any{"key": key(k), "token": tokens[k], "response": k}, &seen)
		if a.status != 200 || a.Record.Attempt != 1 || a.Record.Token != tokens[k] || string(a.Record.Response) != strconv.Itoa(k) {
			t.Errorf("repeated commit of %s: got %s, want 200 with attempt 1, token %s, response %d", key(k), a, tokens[k], k)
		}
		states["header "+a.header.Get("Idempotent-Replayed")]++
	}

	t.Logf("%d commits hung up on; statuses right afterwards, and Idempotent-Replayed of the repeats: %v", many, states)
	if states["pending"]+states["committed"] != many {
		t.Errorf("statuses after hanging up on commits = %v, want all %d pending or committed", states, many)
	}
}

// checkHangUpOnReserves hangs up on reserves in three ways, changes the leader and asks
// again elsewhere.
func (c *diskCluster) checkHangUpOnReserves(t *testing.T, round int) {
	const many = 60
	key := func(k int) string { return fmt.Sprintf("hung-reserve-%d-%04d", round, k) }
	attempt := func(k int) string { return fmt.Sprintf("attempt-%d-%010d", round, k) }
	ask := func(k int) map[string]any {
		return map[string]any{"key": key(k), "attemptId": attempt(k), "request": k, "lease": "10m"}
	}

	leader := c.awaitLeader()
	before := map[int]string{} // tokens of claims that are there, though nobody was told
	for k := range many {
		conn := c.dialAndSend(k%3, rawRequest("default", "reserve", ask(k)))
		if k%3 == 2 || k%4 == 0 { // decided, and its response never read
			nodetest.Eventually(t, key(k)+" is claimed", func() bool {
				return c.readRecordWithConsistency(leader, "default", key(k), "local") != nil
			})
		}
		if k%2 == 0 {
			resetConnection(conn)
		} else {
			conn.Close()
		}
	}

	for k := range many {
		if r := c.readRecord(leader, "default", key(k)); r != nil {
			before[k] = r.Token
		}
	}

	if round == 0 {
		c.proc[leader].Kill()
	} else {
		c.proc[leader].Signal(syscall.SIGSTOP)
		defer c.proc[leader].Signal(syscall.SIGCONT)
	}

	same := 0
	for k := range many {
		node := (leader + 1 + k%2) % 3
		var a *apiResponse
		for a == nil || a.status == 0 || a.status == 503 {
			a = c.callOperation(node, "default", "reserve", ask(k), "Onced-Timeout", "2s")
		}
		switch token, there := before[k]; {
		case a.status != 201 || a.Attempt != 1 || a.AttemptID != attempt(k):
			t.Errorf("repeated reserve of %s under a new leader: got %s, want 201 for its first attempt", key(k), a)
		case there && (a.Token != token || !*a.Resumed):
			t.Errorf("repeated reserve of %s: got token %s, want the claim %s resumed", key(k), a.Token, token)
		case there:
			same++
		}

		// Another attempt finds it held, whoever held it first.
		if a := c.callOperation((leader+1)%3, "default", "reserve",
			map[string]any{"key": key(k), "attemptId": "another-attempt-0001", "request": k}); a.status != 409 {
			t.Errorf("another attempt at the claimed key %s: got %s, want 409", key(k), a)
		}
	}

	t.Logf("%d reserves hung up on, %d were decided; asked again under another leader, %d got the same token", many, len(before), same)
	if len(before) == 0 {
		t.Error("no reserve was decided before its caller hung up: nothing was shown")
	}

	if round == 0 {
		c.start(leader)
	} else {
		c.proc[leader].Signal(syscall.SIGCONT)
	}
	c.awaitReady(leader)
}

// TestReserveOfADisconnectedCallerClaimsNothing: callers whose reserves wait in the socket of a
// stopped node leave; when the node goes on, none of their keys is claimed. A
// caller that is still there is served. With TLS there would be no reserves in that
// socket, because a stopped node completes no handshake.
func TestReserveOfADisconnectedCallerClaimsNothing(t *testing.T) {
	t.Parallel()
	const many = 100
	c := startPlaintextCluster(t)

	for _, who := range []string{"follower", "leader"} {
		stopped := c.awaitLeader()
		if who == "follower" {
			stopped = (stopped + 1) % 3
		}
		key := func(k int) string { return fmt.Sprintf("left-%s-%04d", who, k) }
		const answered = `onced_request_duration_seconds_count{operation="reserve"}`
		c.requireResponseStatus(201, c.callOperation(stopped, "default", "reserve", map[string]any{"key": key(many + 1)}))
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
			if c.readRecord((stopped+1)%3, "default", key(k)) != nil {
				claimed++
			}
		}
		if claimed > 0 {
			t.Errorf("%s: %d of %d keys are claimed by callers that had left", who, claimed, many)
		}
	}
}
