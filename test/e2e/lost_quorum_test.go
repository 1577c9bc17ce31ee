package e2e

import (
	"fmt"
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

// TestB66_TwoOfThreeDown: without a quorum nothing is decided, everything is
// answered, and what is settled is still replayed.
func TestB66_TwoOfThreeDown(t *testing.T) {
	t.Parallel()
	c := startSecureCluster(t)
	c.setPolicy("rerun-ns", `{"onExpired":"rerun"}`)
	tokens := map[string]string{}
	for _, ns := range []string{"default", "rerun-ns"} {
		for _, key := range []string{"settled-key-0001", "held-key-0001"} {
			tokens[ns+key] = c.mustStatus(201, c.call(0, ns, "reserve", map[string]any{"key": key, "request": 1, "lease": "10m"})).Token
		}
		c.mustStatus(200, c.call(1, ns, "commit", map[string]any{"key": "settled-key-0001", "token": tokens[ns+"settled-key-0001"], "response": "kept"}))
	}
	before := c.awaitSameState(0, 1, 2)

	leader := c.leader()
	for _, survivor := range []int{leader, (leader + 1) % 3} {
		for i := range 3 {
			if i != survivor {
				c.proc[i].Kill()
			}
		}
		c.checkNodeWithoutQuorum(t, survivor, tokens["defaultheld-key-0001"])
		for i := range 3 {
			if i != survivor {
				c.start(i)
			}
		}
		c.awaitReady(0, 1, 2)
	}

	for _, op := range []string{"reserve", "cancel"} {
		for survivor := range 3 {
			if r := c.record(0, "default", fmt.Sprintf("lost-%s-000%d", op, survivor)); r != nil {
				t.Errorf("%s was answered 503 with applied no, and yet there is %s", op, recordJSON(r))
			}
		}
	}
	for i := range 3 {
		r := c.record(i, "default", "held-key-0001")
		if r == nil || r.Token != tokens["defaultheld-key-0001"] || r.Version > 2 {
			t.Errorf("the open claim on n%d after the outages = %s, want its token and a version of at most 2", i+1, recordJSON(r))
		}
	}

	c.mustStatus(200, c.call(0, "default", "commit", map[string]any{"key": "held-key-0001", "token": tokens["defaultheld-key-0001"]}))
	if after := c.awaitSameState(0, 1, 2); after.index <= before.index {
		t.Errorf("applied index after the outages and a commit = %d, want above %d", after.index, before.index)
	}
}

// checkNodeWithoutQuorum sends every kind of call to the one node that is left.
func (c *diskCluster) checkNodeWithoutQuorum(t *testing.T, i int, held string) {
	t.Helper()
	killed := time.Now()
	// A leader needs a moment to learn that it is alone; until then it may
	// answer 503 unknown.
	nodetest.Eventually(t, "the last node is no longer ready", func() bool { return c.get(i, "/readyz").status == 503 })
	nodetest.Eventually(t, "/readyz gives the reason and who is silent", func() bool {
		a := c.get(i, "/readyz")
		reason := string(a.raw)
		return a.status == 503 && strings.Contains(reason, "no leader is known") &&
			strings.Contains(reason, fmt.Sprintf("n%d", (i+1)%3+1)) && strings.Contains(reason, fmt.Sprintf("n%d", (i+2)%3+1))
	})
	t.Logf("/readyz said so %v after the kill: %s", time.Since(killed).Round(time.Millisecond), c.get(i, "/readyz").raw)
	if a := c.get(i, "/healthz"); a.status != 200 {
		t.Errorf("/healthz with two of three down: got %s, want 200", a)
	}

	hold := map[string]any{"key": "held-key-0001", "token": held}
	with := func(m map[string]any, more ...any) map[string]any {
		m = withoutField(m, "")
		for k := range len(more) / 2 {
			m[more[2*k].(string)] = more[2*k+1]
		}
		return m
	}

	var group sync.WaitGroup
	ask := func(what string, f func() *apiResponse) {
		group.Go(func() {
			began := time.Now()
			a := f()
			if a.status != 503 || a.Code != "idempotency_unavailable" || !a.Retryable || a.header.Get("Retry-After") == "" || a.Applied != "no" {
				t.Errorf("%s with two of three down: got %s, "+
					"want a retryable 503 idempotency_unavailable with applied no and Retry-After", what, a)
			}
			// Not a measure of speed: it must not hang.
			if took := time.Since(began); took > 8*time.Second {
				t.Errorf("%s took %v with a timeout of 1s, want at most 8s", what, took)
			}
		})
	}
	post := func(op string, m map[string]any) {
		ask(op+" "+toJSON(m), func() *apiResponse { return c.call(i, "default", op, m, "Onced-Timeout", "1s") })
	}

	lost := fmt.Sprintf("lost-%%s-000%d", i)
	post("reserve", map[string]any{"key": fmt.Sprintf(lost, "reserve")})
	post("reserve", map[string]any{"key": "held-key-0001", "request": 1}) // a node never refuses from its local state
	post("reserve", map[string]any{"key": "settled-key-0001", "request": 2})
	post("cancel", map[string]any{"key": fmt.Sprintf(lost, "cancel"), "reason": "r"})
	post("commit", hold)
	post("fail", with(hold, "errorCode", "E"))
	post("release", hold)
	post("extend", hold)
	post("resolve", with(hold, "verdict", "failed", "reason", "r", "actor", "a"))

	ask("a replay under rerun", func() *apiResponse {
		return c.call(i, "rerun-ns", "reserve", map[string]any{"key": "settled-key-0001", "request": 1}, "Onced-Timeout", "1s")
	})
	ask("a namespace", func() *apiResponse { return c.do(i, "PUT", "/v1/namespaces/lost-ns", `{}`, "Onced-Timeout", "1s") })
	ask("a sweep", func() *apiResponse { return c.do(i, "POST", "/v1/sweep", "", "Onced-Timeout", "1s") })
	for _, path := range []string{"/v1/namespaces/default/records/settled-key-0001", "/v1/namespaces/default/records", "/v1/audit"} {
		ask("GET "+path, func() *apiResponse { return c.do(i, "GET", path, "", "Onced-Timeout", "1s") })
	}

	group.Go(func() {
		a := c.call(i, "default", "reserve", map[string]any{"key": fmt.Sprintf(lost, "reserve")}, "Onced-Timeout", "1s")
		if a.status != 503 || len(a.AttemptID) < 16 {
			t.Errorf("reserve without an attemptId and without a quorum: got %s, want 503 with a generated attemptId", a)
		}
	})

	group.Go(func() {
		for range 20 {
			a := c.call(i, "default", "reserve", map[string]any{"key": "settled-key-0001", "request": 1})
			if a.status != 200 || string(a.Record.Response) != `"kept"` {
				t.Errorf("reserve of a settled key with two of three down: got %s, want a replay", a)
			}
		}

		for _, path := range []string{
			"/v1/namespaces/default/records/settled-key-0001?consistency=local", "/v1/namespaces/default/records?consistency=local",
			"/v1/stats", "/v1/cluster", "/metrics", "/openapi.json", "/",
		} {
			if a := c.get(i, path); a.status != 200 {
				t.Errorf("GET %s with two of three down: got %s, want 200", path, a)
			}
		}

		batch := c.call(i, "default", "batch", map[string]any{"operations": []map[string]any{
			{"op": "reserve", "key": "settled-key-0001", "request": 1}, with(hold, "op", "commit"), {"op": "reserve", "key": "short"},
		}}, "Onced-Timeout", "1s")
		for k, a := range batch.batchResults(t) {
			if want := []int{503, 503, 400}[k]; a.status != want {
				t.Errorf("item %d of a batch with two of three down: %s, want %d", k, a, want)
			}
		}
	})
	group.Wait()
}

// TestPausedLeader: a paused leader is replaced, and decides nothing from
// its stale state when it resumes. Its callers use plaintext, since with TLS no request
// could wait in its sockets.
func TestPausedLeader(t *testing.T) {
	c := startPlaintextCluster(t)
	c.setPolicy("rerun-ns", `{"onLeaseExpiry":"rerun"}`)
	for round := range 3 {
		old := c.leader()
		next := (old + 1) % 3
		key := func(k int) string { return fmt.Sprintf("paused-%d-%04d", round, k) }
		const mine, other = "attempt-0123456789", "attempt-9876543210"
		held := c.mustStatus(201, c.call(next, "rerun-ns", "reserve", map[string]any{"key": key(0), "attemptId": mine, "lease": "500ms"}))
		settledKey := c.mustStatus(201, c.call(next, "default", "reserve", map[string]any{"key": key(0), "attemptId": mine}))
		c.mustStatus(200, c.call(next, "default", "commit", map[string]any{"key": key(0), "token": settledKey.Token, "response": 1}))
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
			first = c.call(next, "default", "reserve", map[string]any{"key": key(1), "attemptId": other}, "Onced-Timeout", "300ms")
			return first.status == 201
		})
		t.Logf("next acknowledged write %v after the leader was paused", time.Since(began).Round(time.Millisecond))
		granted := map[int]string{1: first.Token}
		for k := 2; k <= waiting; k++ {
			granted[k] = c.call(next, "default", "reserve", map[string]any{"key": key(k), "attemptId": other}).Token
		}
		var taken *apiResponse
		nodetest.Eventually(t, "the lapsed claim is taken over", func() bool {
			taken = c.call((old+2)%3, "rerun-ns", "reserve", map[string]any{"key": key(0), "attemptId": other, "lease": "5m"}, "Onced-Timeout", "1s")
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
		if a := c.call(old, "default", "reserve", map[string]any{"key": key(0)}); a.status != 200 {
			t.Errorf("reserve of the settled key at the former leader: got %s, want 200", a)
		}
		for k := 1; k <= waiting; k++ {
			a := c.callUntilDecided(t, old, "reserve", map[string]any{"key": key(k), "attemptId": mine}, &seen)
			if a.status != 409 || a.outcomeOrCode() != "in_flight" {
				t.Errorf("reserve of %s through n%d after the pause: got %s, want 409 in_flight", key(k), old+1, a)
			}
			if r := c.record(old, "default", key(k)); r == nil || r.Token != granted[k] || r.AttemptID != other || r.Attempt != 1 {
				t.Errorf("record of %s after the pause = %s, want the new leader's grant %s", key(k), recordJSON(r), granted[k])
			}
		}
		if r := c.record(old, "rerun-ns", key(0)); r == nil || r.Token != taken.Token || r.Status != "pending" || r.Version != taken.Record.Version {
			t.Errorf("the taken-over claim after the pause = %s, want it unchanged, with token %s", recordJSON(r), taken.Token)
		}
		c.awaitReady(0, 1, 2)
		c.awaitSameState(0, 1, 2)
	}
}
