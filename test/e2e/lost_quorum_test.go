package e2e

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

// TestB66_NodeWithoutQuorumRefusesWritesButReplays: without a quorum nothing is decided, everything is
// answered, and what is settled is still replayed.
func TestB66_NodeWithoutQuorumRefusesWritesButReplays(t *testing.T) {
	t.Parallel()
	c := startSecureCluster(t)
	c.setPolicy("rerun-ns", `{"onExpired":"rerun"}`)
	tokens := map[string]string{}
	for _, ns := range []string{"default", "rerun-ns"} {
		for _, key := range []string{"settled-key-0001", "held-key-0001"} {
			tokens[ns+key] = c.requireResponseStatus(201, c.callOperation(0, ns, "reserve",
				map[string]any{"key": key, "request": 1, "lease": "10m"})).Token
		}
		c.requireResponseStatus(200, c.callOperation(1, ns, "commit",
			map[string]any{"key": "settled-key-0001", "token": tokens[ns+"settled-key-0001"], "response": "kept"}))
	}
	before := c.awaitSameState(0, 1, 2)

	leader := c.awaitLeader()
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
			if r := c.readRecord(0, "default", fmt.Sprintf("lost-%s-000%d", op, survivor)); r != nil {
				t.Errorf("%s was answered 503 with applied no, and yet there is %s", op, recordJSON(r))
			}
		}
	}
	for i := range 3 {
		r := c.readRecord(i, "default", "held-key-0001")
		if r == nil || r.Token != tokens["defaultheld-key-0001"] || r.Version > 2 {
			t.Errorf("the open claim on n%d after the outages = %s, want its token and a version of at most 2", i+1, recordJSON(r))
		}
	}

	c.requireResponseStatus(200, c.callOperation(0, "default", "commit",
		map[string]any{"key": "held-key-0001", "token": tokens["defaultheld-key-0001"]}))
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
		ask(op+" "+toJSON(m), func() *apiResponse { return c.callOperation(i, "default", op, m, "Onced-Timeout", "1s") })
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
		return c.callOperation(i, "rerun-ns", "reserve", map[string]any{"key": "settled-key-0001", "request": 1}, "Onced-Timeout", "1s")
	})
	ask("a namespace", func() *apiResponse { return c.do(i, "PUT", "/v1/namespaces/lost-ns", `{}`, "Onced-Timeout", "1s") })
	ask("a sweep", func() *apiResponse { return c.do(i, "POST", "/v1/sweep", "", "Onced-Timeout", "1s") })
	for _, path := range []string{"/v1/namespaces/default/records/settled-key-0001", "/v1/namespaces/default/records", "/v1/audit"} {
		ask("GET "+path, func() *apiResponse { return c.do(i, "GET", path, "", "Onced-Timeout", "1s") })
	}

	group.Go(func() {
		a := c.callOperation(i, "default", "reserve", map[string]any{"key": fmt.Sprintf(lost, "reserve")}, "Onced-Timeout", "1s")
		if a.status != 503 || len(a.AttemptID) < 16 {
			t.Errorf("reserve without an attemptId and without a quorum: got %s, want 503 with a generated attemptId", a)
		}
	})

	group.Go(func() {
		for range 20 {
			a := c.callOperation(i, "default", "reserve", map[string]any{"key": "settled-key-0001", "request": 1})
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

		batch := c.callOperation(i, "default", "batch", map[string]any{"operations": []map[string]any{
			{"op": "reserve", "key": "settled-key-0001", "request": 1}, with(hold, "op", "commit"), {"op": "reserve", "key": "short"},
		}}, "Onced-Timeout", "1s")
		items := batch.batchResults(t)
		if len(items) != 3 {
			t.Errorf("batch with two of three down: got %s, want 200 with a result for each of its 3 items", batch)
			return
		}
		for k, a := range items {
			if want := []int{503, 503, 400}[k]; a.status != want {
				t.Errorf("item %d of a batch with two of three down: %s, want %d", k, a, want)
			}
			if a.status == 503 && (a.Code != "idempotency_unavailable" || a.Applied != "no") {
				t.Errorf("item %d of a batch with two of three down: %s, want idempotency_unavailable with applied no", k, a)
			}
		}
	})
	group.Wait()
}
