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

// staleFollower is a node whose credentials and policies can be older than the leader's.
type staleFollower struct {
	*fakeNode
	mu            sync.Mutex
	pendingChange func() // a change that this node learns of only at the next proposal or strong read
	stuck         bool   // it never catches up
	notCurrent    bool
}

func (n *staleFollower) applyPendingChange() {
	n.mu.Lock()
	change := n.pendingChange
	n.pendingChange = nil
	n.mu.Unlock()
	if change != nil {
		change()
	}
}

func (n *staleFollower) setPendingChange(change func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.pendingChange = change
}

func (n *staleFollower) Current() bool { return !n.notCurrent }

func (n *staleFollower) ProposeForCaller(ctx context.Context, basis fsm.Basis, cmds []*fsm.Command, o fsm.ProposeOptions) (*fsm.Decision, error) {
	n.applyPendingChange()
	d := &fsm.Decision{}
	n.withLock(func() {
		d.Index = n.machine.Index()
		for _, c := range cmds {
			if why := n.machine.Outdated(basis, c); why != "" {
				d.Results = append(d.Results, fsm.Result{Code: idem.CodeUnavailable, Detail: why, Outdated: true})
			}
		}
	})
	if len(d.Results) > 0 {
		return d, nil
	}
	return n.fakeNode.ProposeForCaller(ctx, basis, cmds, o)
}

func (n *staleFollower) Read(ctx context.Context, o fsm.ReadOptions, f func(*fsm.Machine, fsm.Moment)) (uint64, fsm.Time, error) {
	if o.MinIndex > 0 && n.stuck {
		return 0, 0, errors.New("not applied")
	}
	if o.Strong {
		n.applyPendingChange()
	}
	return n.fakeNode.Read(ctx, o, f)
}

func startServerOnStaleFollower(t *testing.T) (ts *testServer, n *staleFollower, root string) {
	ts, root = startServerWithAuth(t)
	n = &staleFollower{fakeNode: ts.node}
	ts.srv.node = n
	return ts, n, root
}

func TestRevokedAPITokenFailsOnAStaleFollower(t *testing.T) {
	t.Parallel()
	for _, call := range [][3]string{
		{"POST", "/v1/namespaces/a/reserve", `{"key":"order-0002"}`},
		{"POST", "/v1/namespaces/a/batch", `{"operations":[{"op":"reserve","key":"order-0002"}]}`},
		{"DELETE", "/v1/namespaces/b", ""},
		{"GET", "/v1/namespaces/a/records/order-0001", ""},
	} {
		ts, n, root := startServerOnStaleFollower(t)
		alice := ts.createAPIToken(root, "alice", "admin", "*")
		ts.request("POST", "/v1/namespaces/a/reserve", `{"key":"order-0001"}`, bearerHeader(alice)...).wantStatus(201)
		n.setPendingChange(func() {
			ts.request("DELETE", "/v1/tokens/alice", "", bearerHeader(root)...).
				wantStatus(204)
		})
		ts.request(call[0], call[1], call[2], bearerHeader(alice)...).wantProblem(401, idem.CodeUnauthorized)
		ts.request("GET", "/v1/namespaces/a/records/order-0002", "", bearerHeader(root)...).
			wantProblem(404, idem.CodeNotFound)
		ts.request("GET", "/v1/namespaces/b", "", bearerHeader(root)...).wantStatus(200)
	}
}

func TestCallIsAuthorizedAgainIfItsCredentialChangesMeanwhile(t *testing.T) {
	t.Parallel()
	ts, n, root := startServerOnStaleFollower(t)
	alice := ts.createAPIToken(root, "alice", "operator", "a")
	reserve := func(key string) *testResponse {
		return ts.request("POST", "/v1/namespaces/a/reserve", `{"key":"`+key+`"}`, bearerHeader(alice)...)
	}
	n.setPendingChange(func() {
		ts.request("POST", "/v1/tokens/alice/rotate", "", bearerHeader(root)...).
			wantStatus(200)
	})
	reserve("order-0001").wantStatus(201) // the old token is valid during the overlap

	n.setPendingChange(func() {
		ts.request("DELETE", "/v1/tokens/alice", "", bearerHeader(root)...).wantStatus(204)
		ts.request("POST", "/v1/tokens",
			`{"name":"alice","role":"read","namespaces":["a"],"secretHash":"`+secretHashHex(alice)+`"}`, bearerHeader(root)...).wantStatus(201)
	})
	reserve("order-0002").wantProblem(503, idem.CodeUnavailable)
	reserve("order-0002").wantProblem(403, idem.CodeForbidden)

	alice, n.stuck = ts.createAPIToken(root, "bob", "write", "a"), true
	n.setPendingChange(func() { ts.request("DELETE", "/v1/tokens/bob", "", bearerHeader(root)...).wantStatus(204) })
	if applied := reserve("order-0002").wantProblem(503, idem.CodeUnavailable).stringAt("applied"); applied != "no" {
		t.Errorf("reserve with a revoked token on a node that cannot catch up: applied = %q, want \"no\"", applied)
	}
}

// Otherwise the second wait would outlast the call's deadline, and end with 503.
func TestRetriedProposalWaitsOnlyTheRemainingTime(t *testing.T) {
	t.Parallel()
	ts, n, root := startServerOnStaleFollower(t)
	alice := ts.createAPIToken(root, "alice", "write", "a")
	n.setPendingChange(func() {
		ts.request("POST", "/v1/tokens/alice/rotate", "", bearerHeader(root)...).
			wantStatus(200)
	})
	ts.request("POST", "/v1/namespaces/a/reserve", `{"key":"order-0001","wait":"60s"}`, bearerHeader(alice)...).
		wantStatus(201)
	var wait time.Duration
	n.withLock(func() { wait = n.waits[len(n.waits)-1] })
	if wait <= 0 || wait >= MaxWait {
		t.Errorf("the second try may wait for %v, want the rest of the original %v", wait, MaxWait)
	}
}

func TestStaleFollowerRedactsSecretsByTheLeadersPolicy(t *testing.T) {
	t.Parallel()
	ts, n, root := startServerOnStaleFollower(t)
	do := func(method, path, body string) *testResponse {
		return ts.request(method, "/v1/namespaces/a"+path, body, bearerHeader(root)...)
	}
	switchTo := func(redact bool) {
		do("PUT", "", fmt.Sprintf(`{"redact":%t}`, !redact)).wantStatus(200)
		n.setPendingChange(func() { do("PUT", "", fmt.Sprintf(`{"redact":%t}`, redact)).wantStatus(200) })
	}

	for i, redact := range []bool{true, false, true, false} {
		key := fmt.Sprint("order-000", i)
		token := do("POST", "/reserve", `{"key":"`+key+`"}`).wantStatus(201).stringAt("token")
		members := `"key":"` + key + `","token":"` + token + `","response":{"password":"hunter2"}`
		switchTo(redact)
		if i < 2 {
			do("POST", "/commit", "{"+members+"}").wantStatus(200)
		} else {
			do("POST", "/batch", `{"operations":[{"op":"commit",`+members+`}]}`).wantStatus(200)
		}
		record := do("GET", "/records/"+key, "").wantStatus(200)
		if record.stringAt("status") != "committed" || strings.Contains(record.raw, "hunter2") == redact {
			t.Errorf("record after the leader changed redact to %t = %s, want it committed under that policy",
				redact, record.raw)
		}
	}

	do("POST", "/hold", `{"reason":"migration"}`).wantStatus(200)
	switchTo(true)
	do("POST", "/settle", `{"reason":"migration","actor":"alice",`+
		`"outcomes":[{"key":"order-0009","verdict":"committed","response":{"password":"hunter2"}}]}`).wantStatus(200)
	if record := do("GET", "/records/order-0009", "").wantStatus(200); strings.Contains(record.raw, "hunter2") {
		t.Errorf("record imported after the leader turned redact on = %s, want the password redacted", record.raw)
	}
}

func TestOnlyAResponseWithinTheLeadersLimitIsProposed(t *testing.T) {
	t.Parallel()
	ts, n, root := startServerOnStaleFollower(t)
	do := func(method, path, body string) *testResponse {
		return ts.request(method, "/v1/namespaces/a"+path, body, bearerHeader(root)...)
	}
	const response = `{ "name": "Ada", "password": "hunter2" }`
	const storedBytes = len(`{"name":"Ada","password":"[REDACTED]"}`)
	calls := [][2]string{
		{"/commit", `{"key":%q,"token":%q,"response":%s}`},
		{"/fail", `{"key":%q,"token":%q,"errorCode":"declined","response":%s}`},
		{"/batch", `{"operations":[{"op":"commit","key":%q,"token":%q,"response":%s}]}`},
		{"/resolve", `{"key":%q,"token":%q,"verdict":"committed","reason":"ledger","actor":"alice","response":%s}`},
		{"/settle", `{"reason":%[2]q,"actor":"alice","outcomes":[{"key":%[1]q,"verdict":"committed","response":%[3]s}]}`},
	}

	for i, call := range calls {
		for j, limit := range []struct{ known, leaders int }{{0, 0}, {storedBytes, storedBytes - 1}, {0, storedBytes}} {
			key, token := fmt.Sprintf("order-00%d%d", i, j), "migration"
			if call[0] == "/settle" {
				do("POST", "/hold", `{"reason":"migration"}`).wantStatus(200)
			} else {
				token = do("POST", "/reserve", `{"key":"`+key+`"}`).wantStatus(201).stringAt("token")
				n.advanceClock(time.Hour)
			}
			do("PUT", "", fmt.Sprintf(`{"maxResponseBytes":%d}`, limit.known)).wantStatus(200)
			n.setPendingChange(func() { do("PUT", "", fmt.Sprintf(`{"maxResponseBytes":%d}`, limit.leaders)).wantStatus(200) })
			do("POST", call[0], fmt.Sprintf(call[1], key, token, response)).wantStatus(200)

			var proposed string
			n.withLock(func() { proposed = n.decided[len(n.decided)-1].String() })
			record, fits := do("GET", "/records/"+key, "").wantStatus(200).raw, limit.leaders >= storedBytes
			if strings.Contains(proposed, "Ada") != fits || strings.Contains(proposed, "/password") != fits ||
				strings.Contains(record, "Ada") != fits || strings.Contains(record, `"responseOmitted":true`) == fits {
				t.Errorf("%s with the limits %+v proposed %s and stored %s; want the response in both = %t",
					call[0], limit, proposed, record, fits)
			}
		}
	}
}

func TestLaggingNodeChecksAPITokensWithTheLeaderOnLocalReads(t *testing.T) {
	t.Parallel()
	ts, n, root := startServerOnStaleFollower(t)
	alice := ts.createAPIToken(root, "alice", "read", "a")
	n.notCurrent = true
	n.setPendingChange(func() { ts.request("DELETE", "/v1/tokens/alice", "", bearerHeader(root)...).wantStatus(204) })
	ts.request("GET", "/v1/namespaces/a/records?consistency=local", "", bearerHeader(alice)...).
		wantProblem(401, idem.CodeUnauthorized)
}

// The node queues strong reads by credential, so that one caller's reads do not hold up another's.
func TestAStrongReadNamesItsCallersCredential(t *testing.T) {
	t.Parallel()
	ts, root := startServerWithAuth(t)
	ts.request("GET", "/v1/namespaces/a", "", bearerHeader(root)...).wantStatus(200)
	ts.node.withLock(func() {
		if got, want := ts.node.reads[len(ts.node.reads)-1], (fsm.ReadOptions{Strong: true, Credential: "admin"}); got != want {
			t.Errorf("the state was read with %+v, want %+v", got, want)
		}
	})
}
