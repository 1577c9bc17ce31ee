package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

// TestMatrixSweepRemovesDueRecordsButNoOpenClaim is the row "sweep, when due", with namespaces that keep
// things for milliseconds: what is removed, what raises the horizon, and that a
// claim that is uncertain is never removed.
func TestMatrixSweepRemovesDueRecordsButNoOpenClaim(t *testing.T) {
	t.Parallel()
	n := startDevCluster(t)
	const short = `"retention":"1ms","ttl":"1ms"`
	for i, c := range []struct {
		state, policy string
		removed       bool
		horizon       bool
	}{
		{"P", `{` + short + `}`, false, false},
		{"U", `{` + short + `}`, false, false},
		{"L", `{` + short + `,"onLeaseExpiry":"rerun"}`, true, false},
		{"S", `{` + short + `}`, true, true},
		{"X", `{` + short + `,"onExpired":"rerun"}`, true, false},
		{"R", `{` + short + `}`, true, false},
		{"C", `{` + short + `}`, true, true},
		{"K", `{` + short + `}`, true, true},
	} {
		ns := "sweep-" + strings.ToLower(c.state)
		n.setPolicy(ns, c.policy)
		node := i % 3
		s := &keyInState{nodes: n, ns: ns, key: uuidV7At(time.Now().Add(-time.Minute)), state: c.state, verdict: "commit"}
		s.token = "77"
		if c.state != "C" {
			s.token = n.requireResponseStatus(201, n.callOperation(node, ns, "reserve",
				withoutField(reserveBodyLeadingToState(c.state, s.key, s.ownAttemptID()), "op"))).Token
		}

		switch c.state {
		case "S", "X":
			n.requireResponseStatus(200, n.callOperation(node, ns, "commit", map[string]any{"key": s.key, "token": s.token, "response": 1}))
		case "R", "K":
			n.requireResponseStatus(200, n.callOperation(node, ns, "release", map[string]any{"key": s.key, "token": s.token}))
		}
		if c.state == "C" || c.state == "K" {
			// A released record may be swept before it is cancelled: then it is C.
			n.requireResponseStatus(200, n.callOperation(node, ns, "cancel", map[string]any{"key": s.key, "reason": "sweep"}))
		}

		if c.removed {
			// By the leader's own timer: nobody asks for a sweep here.
			nodetest.Eventually(t, c.state+" is removed", func() bool { return s.readRecord(node) == nil })
		} else {
			nodetest.Eventually(t, "the claim is in its state", func() bool { return isInState(c.state, s.readRecord(node)) })
			sweepAll(n)
			if r := s.readRecord(node); !isInState(c.state, r) {
				t.Errorf("state %s after a sweep: record = %s, want it kept in that state", c.state, recordJSON(r))
			}
		}

		probe := uuidV7At(time.Now().Add(-time.Hour))
		want := 201
		if c.horizon {
			want = 410
		}
		if a := n.callOperation((node+1)%3, ns, "reserve", map[string]any{"key": probe}); a.status != want {
			t.Errorf("%s: a key born before it was removed: %s, want %d", c.state, a, want)
		}
		if c.horizon {
			a := n.callOperation((node+2)%3, ns, "reserve", map[string]any{"key": s.key})
			if a.status != 410 || a.Code != "idempotency_key_expired" || a.SafeNewKey {
				t.Errorf("state %s, reserve of the swept key: got %s, want 410 idempotency_key_expired, no safeNewKey", c.state, a)
			}
		}
	}
	n.awaitSameState(0, 1, 2)
}

// TestEveryCallRefusesBadNamespacesAndKeys covers the refusals that do not depend on the state of the record.
func TestEveryCallRefusesBadNamespacesAndKeys(t *testing.T) {
	t.Parallel()
	n := startDevCluster(t)
	n.setPolicy("gone-ns", `{}`)
	n.setPolicy("held-ns", `{}`)
	n.requireResponseStatus(204, n.do(1, "DELETE", "/v1/namespaces/gone-ns", ""))
	token := n.requireResponseStatus(201, n.callOperation(0, "held-ns", "reserve", map[string]any{"key": "held-key-0001", "lease": "1h"})).Token

	if a := n.do(2, "DELETE", "/v1/namespaces/held-ns", ""); a.status != 409 || a.Code != "namespace_not_empty" {
		t.Errorf("DELETE of a namespace with a record: got %s, want 409 namespace_not_empty", a)
	}
	if a := n.do(1, "PUT", "/v1/namespaces/gone-ns", `{}`); a.status != 410 || a.Code != "namespace_retired" {
		t.Errorf("PUT of a deleted namespace: got %s, want 410 namespace_retired", a)
	}

	calls := map[string]map[string]any{
		"reserve": {}, "cancel": {"reason": "no"}, "commit": {"token": token}, "fail": {"token": token, "errorCode": "E"},
		"release": {"token": token}, "extend": {"token": token}, "resolve": {"token": token, "verdict": "committed", "reason": "r", "actor": "a"},
	}
	before := n.dumpStateVisibleThroughAPI("default", "held-ns")
	for op, m := range calls {
		m["key"] = "held-key-0001"
		for i := range 3 {
			for ns, want := range map[string]string{"no-such-ns": "404 namespace_not_found", "gone-ns": "410 namespace_retired"} {
				a := n.callOperation(i, ns, op, m)
				if got := fmt.Sprint(a.status, " ", a.Code); got != want || a.Detail == "" || a.Retryable || a.SafeNewKey {
					t.Errorf("%s in %s through n%d: %s, want %s", op, ns, i+1, a, want)
				}
			}

			bad := map[string]any{}
			for k, v := range m {
				bad[k] = v
			}
			bad["key"] = "short"
			if a := n.callOperation(i, "held-ns", op, bad); a.status != 400 || a.Code != "idempotency_key_invalid" {
				t.Errorf("%s with a malformed key through n%d: got %s, want 400 idempotency_key_invalid", op, i+1, a)
			}
			if a := n.callOperation(i, "held-ns", op, withoutField(m, "key")); a.status != 400 || a.Code != "idempotency_key_missing" {
				t.Errorf("%s without a key through n%d: got %s, want 400 idempotency_key_missing", op, i+1, a)
			}
		}
	}

	for i := range 3 {
		// Born more than min(24h, retention) ahead.
		a := n.callOperation(i, "held-ns", "reserve", map[string]any{"key": uuidV7At(time.Now().Add(25 * time.Hour))})
		if a.status != 400 || a.Code != "idempotency_key_invalid" {
			t.Errorf("reserve of a UUIDv7 dated tomorrow through n%d: got %s, want 400 idempotency_key_invalid", i+1, a)
		}
	}

	if after := n.dumpStateVisibleThroughAPI("default", "held-ns"); after != before {
		t.Errorf("refused calls changed the state:\n%s\nwas\n%s", after, before)
	}
}

// TestFullNamespaceRefusesOnlyNewKeys: new claims and cancellations alone are refused, exactly at the
// bound; whoever holds a key goes on.
func TestFullNamespaceRefusesOnlyNewKeys(t *testing.T) {
	t.Parallel()
	n := startDevCluster(t)
	n.setPolicy("full-ns", `{"maxRecords":3}`)
	reserve := func(i int, key, attempt string) *apiResponse {
		return n.callOperation(i, "full-ns", "reserve", map[string]any{"key": key, "attemptId": attempt})
	}
	tokens := map[string]string{}
	for i := range 3 {
		key := fmt.Sprintf("full-key-000%d", i)
		tokens[key] = n.requireResponseStatus(201, reserve(i, key, "attempt-0123456789")).Token
	}
	for i := range 3 {
		a := reserve(i, "full-key-0009", "attempt-0123456789")
		if a.status != 429 || a.Code != "quota_exceeded" || !a.Retryable || a.SafeNewKey || a.header.Get("Retry-After") == "" {
			t.Errorf("reserve beyond maxRecords through n%d: got %s, want a retryable 429 quota_exceeded "+
				"with Retry-After and without safeNewKey", i+1, a)
		}
		if a := n.callOperation(i, "full-ns", "cancel", map[string]any{"key": "full-key-0009", "reason": "r"}); a.status != 429 {
			t.Errorf("cancel of a new key beyond maxRecords through n%d: got %s, want 429", i+1, a)
		}
		key := fmt.Sprintf("full-key-000%d", i)
		if a := reserve((i+1)%3, key, "attempt-0123456789"); a.status != 201 || !*a.Resumed || a.Token != tokens[key] {
			t.Errorf("the holder's reserve in a full namespace: got %s, want 201, resumed, token %s", a, tokens[key])
		}
		n.requireResponseStatus(200, n.callOperation((i+2)%3, "full-ns", "commit", map[string]any{"key": key, "token": tokens[key]}))
		n.requireResponseStatus(200, reserve(i, key, "attempt-9876543210"))
	}
}

// TestWaitingDuplicateIsWokenOnAnyNode: a parked duplicate gets the outcome, the grant after a
// release, or uncertain when the lease ends, whichever node it waits on.
func TestWaitingDuplicateIsWokenOnAnyNode(t *testing.T) {
	t.Parallel()
	n := startDevCluster(t)
	for i := range 3 {
		for _, end := range []string{"commit", "fail", "release", "lapse", "cancelled wait"} {
			key := fmt.Sprintf("wait-%s-%d", strings.ReplaceAll(end, " ", "-"), i)
			lease, wait := "5m", "60s" // longer than the client waits: it must be woken
			switch end {
			case "lapse":
				lease = "300ms"
			case "cancelled wait":
				wait = "50ms"
			}

			token := n.requireResponseStatus(201, n.callOperation(0, "default", "reserve",
				map[string]any{"key": key, "attemptId": "first-attempt-0001", "lease": lease})).Token
			parked := n.startWaitingReserve(i, map[string]any{"key": key, "attemptId": "second-attempt-001", "wait": wait},
				end != "lapse" && end != "cancelled wait")

			want := ""
			switch end {
			case "commit":
				n.requireResponseStatus(200, n.callOperation(1, "default", "commit",
					map[string]any{"key": key, "token": token, "response": "done"}))
				want = "200 replayed"
			case "fail":
				n.requireResponseStatus(200, n.callOperation(1, "default", "fail",
					map[string]any{"key": key, "token": token, "errorCode": "NO"}))
				want = "200 replayed"
			case "release":
				n.requireResponseStatus(200, n.callOperation(1, "default", "release", map[string]any{"key": key, "token": token}))
				want = "201 reserved"
			case "lapse":
				want = "409 uncertain"
			default:
				want = "409 in_flight"
			}

			a := <-parked
			if got := fmt.Sprint(a.status, " ", a.outcomeOrCode()); got != want {
				t.Errorf("%s, waiting on n%d: %s, want %s", end, i+1, a, want)
			}
			if end == "release" && (a.Token == token || a.Attempt != 2) {
				t.Errorf("waiting reserve after a release: got %s, want attempt 2 with a new fencing token", a)
			}
		}
	}
}

// startWaitingReserve sends a reserve that waits through node i; with sure it returns once
// that node says that the call is parked.
func (n *nodesAPI) startWaitingReserve(i int, m map[string]any, sure bool) <-chan *apiResponse {
	n.t.Helper()
	before := n.metric(i, "onced_parked_calls")
	out := make(chan *apiResponse, 1)
	go func() { out <- n.callOperation(i, "default", "reserve", m) }()
	if sure {
		nodetest.Eventually(n.t, "the call is parked", func() bool { return n.metric(i, "onced_parked_calls") > before })
	}
	return out
}
