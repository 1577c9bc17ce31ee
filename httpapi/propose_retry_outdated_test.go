package httpapi

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// follower is a node whose credentials and policies can be older than the leader's.
type follower struct {
	*fakeNode
	mu        sync.Mutex
	meanwhile func() // a change that this node learns of only at the next proposal or strong read
	stuck     bool   // it never catches up
	old       bool
}

func (n *follower) learn() {
	n.mu.Lock()
	change := n.meanwhile
	n.meanwhile = nil
	n.mu.Unlock()
	if change != nil {
		change()
	}
}

func (n *follower) before(change func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.meanwhile = change
}

func (n *follower) Current() bool { return !n.old }

func (n *follower) Propose(ctx context.Context, cmds []*fsm.Command, wait time.Duration) (*fsm.Decision, error) {
	n.learn()
	d := &fsm.Decision{}
	n.set(func() {
		d.Index = n.machine.Index()
		for _, c := range cmds {
			if why := n.machine.Outdated(*ctx.Value(fsm.BasisKey{}).(*fsm.Basis), c); why != "" {
				d.Results = append(d.Results, fsm.Result{Code: idem.CodeUnavailable, Detail: why, Outdated: true})
			}
		}
	})
	if len(d.Results) > 0 {
		return d, nil
	}
	return n.fakeNode.Propose(ctx, cmds, wait)
}

func (n *follower) Read(ctx context.Context, o fsm.ReadOptions, f func(*fsm.Machine, fsm.Moment)) (uint64, fsm.Time, error) {
	if o.MinIndex > 0 && n.stuck {
		return 0, 0, errors.New("not applied")
	}
	if o.Strong {
		n.learn()
	}
	return n.fakeNode.Read(ctx, o, f)
}

func followerEdge(t *testing.T) (e *edge, n *follower, root string) {
	e, root = guardedEdge(t)
	n = &follower{fakeNode: e.node}
	e.srv.node = n
	return e, n, root
}

func TestARevokedTokenFailsAtANodeThatDidNotKnow(t *testing.T) {
	t.Parallel()
	for _, call := range [][3]string{
		{"POST", "/v1/namespaces/a/reserve", `{"key":"order-0002"}`},
		{"POST", "/v1/namespaces/a/batch", `{"operations":[{"op":"reserve","key":"order-0002"}]}`},
		{"DELETE", "/v1/namespaces/b", ""},
		{"GET", "/v1/namespaces/a/records/order-0001", ""},
	} {
		e, n, root := followerEdge(t)
		alice := e.token(root, "alice", "admin", "*")
		e.do("POST", "/v1/namespaces/a/reserve", `{"key":"order-0001"}`, bearing(alice)...).ok(201)
		n.before(func() { e.do("DELETE", "/v1/tokens/alice", "", bearing(root)...).ok(204) })
		e.do(call[0], call[1], call[2], bearing(alice)...).problem(401, idem.CodeUnauthorized)
		e.do("GET", "/v1/namespaces/a/records/order-0002", "", bearing(root)...).problem(404, idem.CodeNotFound)
		e.do("GET", "/v1/namespaces/b", "", bearing(root)...).ok(200)
	}
}

func TestACallIsDecidedAgainAfterItsCredentialChanged(t *testing.T) {
	t.Parallel()
	e, n, root := followerEdge(t)
	alice := e.token(root, "alice", "operator", "a")
	reserve := func(key string) *got {
		return e.do("POST", "/v1/namespaces/a/reserve", `{"key":"`+key+`"}`, bearing(alice)...)
	}
	n.before(func() { e.do("POST", "/v1/tokens/alice/rotate", "", bearing(root)...).ok(200) })
	reserve("order-0001").ok(201) // the old token is valid during the overlap

	n.before(func() {
		e.do("DELETE", "/v1/tokens/alice", "", bearing(root)...).ok(204)
		e.do("POST", "/v1/tokens", `{"name":"alice","role":"read","namespaces":["a"],"secretHash":"`+hexOf(alice)+`"}`, bearing(root)...).ok(201)
	})
	reserve("order-0002").problem(503, idem.CodeUnavailable)
	reserve("order-0002").problem(403, idem.CodeForbidden)

	alice, n.stuck = e.token(root, "bob", "write", "a"), true
	n.before(func() { e.do("DELETE", "/v1/tokens/bob", "", bearing(root)...).ok(204) })
	if applied := reserve("order-0002").problem(503, idem.CodeUnavailable).str("applied"); applied != "no" {
		t.Errorf("reserve with a revoked token on a node that cannot catch up: applied = %q, want \"no\"", applied)
	}
}

// Otherwise the second wait would outlast the call's deadline, and end with 503.
func TestACallThatIsDecidedAgainWaitsNoLongerInAll(t *testing.T) {
	t.Parallel()
	e, n, root := followerEdge(t)
	alice := e.token(root, "alice", "write", "a")
	n.before(func() { e.do("POST", "/v1/tokens/alice/rotate", "", bearing(root)...).ok(200) })
	e.do("POST", "/v1/namespaces/a/reserve", `{"key":"order-0001","wait":"60s"}`, bearing(alice)...).ok(201)
	var wait time.Duration
	n.set(func() { wait = n.waits[len(n.waits)-1] })
	if wait <= 0 || wait >= MaxWait {
		t.Errorf("the second try may wait for %v, want the rest of the original %v", wait, MaxWait)
	}
}

func TestAResponseIsRedactedByTheLeadersPolicy(t *testing.T) {
	t.Parallel()
	e, n, root := followerEdge(t)
	do := func(method, path, body string) *got {
		return e.do(method, "/v1/namespaces/a"+path, body, bearing(root)...)
	}
	switchTo := func(redact bool) {
		do("PUT", "", fmt.Sprintf(`{"redact":%t}`, !redact)).ok(200)
		n.before(func() { do("PUT", "", fmt.Sprintf(`{"redact":%t}`, redact)).ok(200) })
	}

	for i, redact := range []bool{true, false, true, false} {
		key := fmt.Sprint("order-000", i)
		token := do("POST", "/reserve", `{"key":"`+key+`"}`).ok(201).str("token")
		members := `"key":"` + key + `","token":"` + token + `","response":{"password":"hunter2"}`
		switchTo(redact)
		if i < 2 {
			do("POST", "/commit", "{"+members+"}").ok(200)
		} else {
			do("POST", "/batch", `{"operations":[{"op":"commit",`+members+`}]}`).ok(200)
		}
		record := do("GET", "/records/"+key, "").ok(200)
		if record.str("status") != "committed" || strings.Contains(record.raw, "hunter2") == redact {
			t.Errorf("record after the leader changed redact to %t = %s, want it committed under that policy", redact, record.raw)
		}
	}

	do("POST", "/hold", `{"reason":"migration"}`).ok(200)
	switchTo(true)
	do("POST", "/settle", `{"reason":"migration","actor":"alice",`+
		`"outcomes":[{"key":"order-0009","verdict":"committed","response":{"password":"hunter2"}}]}`).ok(200)
	if record := do("GET", "/records/order-0009", "").ok(200); strings.Contains(record.raw, "hunter2") {
		t.Errorf("record imported after the leader turned redact on = %s, want the password redacted", record.raw)
	}
}

func TestANodeThatIsNotCurrentAsksTheLeaderForLocalReads(t *testing.T) {
	t.Parallel()
	e, n, root := followerEdge(t)
	alice := e.token(root, "alice", "read", "a")
	n.old = true
	n.before(func() { e.do("DELETE", "/v1/tokens/alice", "", bearing(root)...).ok(204) })
	e.do("GET", "/v1/namespaces/a/records?consistency=local", "", bearing(alice)...).problem(401, idem.CodeUnauthorized)
}
