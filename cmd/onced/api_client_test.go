package main

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/go-json-experiment/json"

	"github.com/onced/onced/idem"
)

const reservedBody = `{"outcome":"reserved","token":"17","attemptId":"A","attempt":1,"resumed":false,` +
	`"leaseRemaining":"30s","record":{"namespace":"default","key":"order-0001","operation":"","status":"pending",` +
	`"attempt":1,"version":1,"createdAt":"2026-01-01T00:00:00.000Z","replays":0}}`

// fakeNode gives the same response to each call, and records the calls. With the status 0 it cuts the connection.
type fakeNode struct {
	*httptest.Server
	mu     sync.Mutex
	bodies []string
	paths  []string
}

func newFakeNode(t *testing.T, status int, body string) *fakeNode {
	n := &fakeNode{}
	n.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		n.mu.Lock()
		n.bodies = append(n.bodies, string(b))
		n.paths = append(n.paths, r.Method+" "+r.URL.EscapedPath())
		n.mu.Unlock()
		if status == 0 { // breaks off
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body)
	}))
	n.Config.ErrorLog = nil
	t.Cleanup(n.Close)
	return n
}

func (n *fakeNode) attemptIDs(t *testing.T) (ids []string) {
	t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, b := range n.bodies {
		var r idem.ReserveRequest
		if err := json.Unmarshal([]byte(b), &r); err != nil {
			t.Fatal(err)
		}
		ids = append(ids, r.AttemptID)
	}
	return ids
}

const unavailableBody = `{"type":"about:blank","title":"T","status":503,"detail":"no leader",` +
	`"code":"idempotency_unavailable","retryable":true,"safeNewKey":false,"applied":"no","correlationId":"c"}`

// A dead node, one that breaks off and one without a leader are passed over,
// and each is asked with the same attemptId (B37).
func TestB37_FailOverKeepsTheAttemptID(t *testing.T) {
	t.Parallel()
	dead := deadEndpoint(t)
	breaks := newFakeNode(t, 0, "")
	noLeader := newFakeNode(t, 503, unavailableBody)
	good := newFakeNode(t, 201, reservedBody)
	endpoints := strings.Join([]string{dead, breaks.URL, noLeader.URL, good.URL}, ",")
	got := runCommand(t, []string{"ONCED_ENDPOINTS=" + endpoints}, "", "reserve", "order-0001")
	if got.code != exitOK {
		t.Fatalf("reserve with three failing nodes before a good one: %+v, want exit code 0", got)
	}
	id := good.attemptIDs(t)[0]
	if len(id) < 16 {
		t.Errorf("reserve sent the attemptId %q, want at least 16 characters", id)
	}
	for _, n := range []*fakeNode{breaks, noLeader} {
		if ids := n.attemptIDs(t); len(ids) != 1 || ids[0] != id {
			t.Errorf("a failing node got the attemptIds %q, want one call with %q, as the last node got", ids, id)
		}
	}
}

// When no node responds, the user gets the attempt id with which to repeat the call.
func TestUnavailableReportsTheAttemptID(t *testing.T) {
	t.Parallel()
	noLeader := newFakeNode(t, 503, unavailableBody)
	got := runCommand(t, nil, "", "reserve", "order-0001", "--endpoints", noLeader.URL)
	if id := noLeader.attemptIDs(t)[0]; got.code != exitUnavailable || !strings.Contains(got.stderr, "--attempt-id "+id) {
		t.Errorf("reserve without a leader: %+v, want exit code 3 and the hint --attempt-id %s", got, id)
	}
	breaks := newFakeNode(t, 0, "")
	got = runCommand(t, nil, "", "reserve", "order-0001", "--endpoints", breaks.URL)
	if id := breaks.attemptIDs(t)[0]; got.code != exitUnavailable ||
		!strings.Contains(got.stderr, "may have been applied") || !strings.Contains(got.stderr, id) {
		t.Errorf("reserve over a cut connection: %+v, want exit code 3, \"may have been applied\" and the id %s",
			got, id)
	}
	// The first node cut the connection, so the outcome stays unknown although the second applied nothing.
	got = runCommand(t, nil, "", "reserve", "order-0001", "--endpoints", breaks.URL+","+noLeader.URL)
	if got.code != exitUnavailable || !strings.Contains(got.stderr, "may have been applied") {
		t.Errorf("reserve cut off, then without a leader: %+v, want exit code 3 and \"may have been applied\"", got)
	}
}

// A response that decides ends the round: no other node is asked.
func TestDecidedResponseEndsTheFailover(t *testing.T) {
	t.Parallel()
	conflict := newFakeNode(t, 422, strings.NewReplacer("503", "422", "idempotency_unavailable", "idempotency_key_conflict").Replace(unavailableBody))
	other := newFakeNode(t, 201, reservedBody)
	got := runCommand(t, nil, "", "reserve", "order-0001", "--endpoints", conflict.URL+","+other.URL)
	if got.code != exitConflict || len(other.attemptIDs(t)) != 0 {
		t.Errorf("reserve with a conflict: %+v, and the next node got %q; want exit code 5 and no second call",
			got, other.attemptIDs(t))
	}
}

func TestInterruptedReportsTheAttemptID(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	node := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // only then does the server see a hang-up
		cancel()
		<-r.Context().Done()
	}))
	defer node.Close()
	var stdout, stderr syncBuffer
	a := &app{stdin: strings.NewReader(""), stdout: &stdout, stderr: &stderr}
	code := a.run(ctx, "reserve", "order-0001", "--attempt-id", "attempt-0123456789", "--endpoints", node.URL)
	if code != exitInterrupted || !strings.Contains(stderr.String(), "--attempt-id attempt-0123456789") {
		t.Errorf("interrupted reserve: exit code %d with %q, want %d and the attempt id",
			code, stderr.String(), exitInterrupted)
	}
}

func TestNotAnOncedNode(t *testing.T) {
	t.Parallel()
	other := newFakeNode(t, 404, "<html>nothing here</html>")
	got := runCommand(t, nil, "", "key", "get", "order-0001", "--endpoints", other.URL)
	if got.code != exitNotFound || !strings.Contains(got.stderr, "not from an onced node") {
		t.Errorf("key get after a web server's 404: %+v, want exit code 4 and \"not from an onced node\"", got)
	}
	hello := newFakeNode(t, 200, "hello")
	if got := runCommand(t, nil, "", "node", "ls", "--endpoints", hello.URL); got.code != exitInternal {
		t.Errorf("node ls after a web server's 200: %+v, want exit code 1", got)
	}
}

// What is sent is what was typed: digits, member order and escapes.
func TestRequestIsSentAsTyped(t *testing.T) {
	t.Parallel()
	const typed = `{"b":9007199254740993,"a":1.50,"e":"\u0041\/"}`
	good := newFakeNode(t, 201, reservedBody)
	for _, args := range [][]string{
		{"reserve", "order-0001", "-n", "pay", "--request", typed, "--lease", "90s", "--ttl", "24h", "--wait", "2s", "--operation", "op"},
		{"reserve", "order-0001", "-n", "pay", "--request", "-"},
		{"commit", "order-0001", "-n", "pay", "--token", "17", "--response", typed},
	} {
		if got := runCommand(t, nil, typed, append(args, "--endpoints", good.URL)...); got.code != exitOK {
			t.Fatalf("onced %v: %+v, want exit code 0", args, got)
		}
	}
	for i, body := range good.bodies {
		if !strings.Contains(body, typed) {
			t.Errorf("call %d sent %s, want the JSON as it was typed: %s", i, body, typed)
		}
	}
	if want := "POST /v1/namespaces/pay/reserve"; good.paths[0] != want {
		t.Errorf("asked %s, want %s", good.paths[0], want)
	}
	for _, member := range []string{`"lease":"1m30s"`, `"ttl":"24h0m0s"`, `"wait":"2s"`, `"operation":"op"`} {
		if !strings.Contains(good.bodies[0], member) {
			t.Errorf("reserve sent %s, want %s in it", good.bodies[0], member)
		}
	}
}

// An empty JSON value is sent like any other, and is not treated as absent.
func TestEmptyJSONIsSent(t *testing.T) {
	t.Parallel()
	good := newFakeNode(t, 201, reservedBody)
	for i, typed := range []string{`{}`, `[]`, `""`, `null`, `0`, `false`} {
		runCommand(t, nil, "", "reserve", "order-0001", "--request", typed, "--endpoints", good.URL)
		runCommand(t, nil, "", "commit", "order-0001", "--token", "17", "--response", typed, "--endpoints", good.URL)
		if b := good.bodies[2*i]; !strings.Contains(b, `"request":`+typed) {
			t.Errorf("reserve --request %s sent %s, want that value as the request", typed, b)
		}
		if b := good.bodies[2*i+1]; !strings.Contains(b, `"response":`+typed) {
			t.Errorf("commit --response %s sent %s, want that value as the response", typed, b)
		}
	}
}

func TestReserveForPeople(t *testing.T) {
	t.Parallel()
	good := newFakeNode(t, 201, reservedBody)
	got := runCommand(t, nil, "", "reserve", "order-0001", "-n", "pay", "--endpoints", good.URL)
	if !strings.Contains(got.stdout, "onced commit order-0001 --token 17 ") || !strings.Contains(got.stdout, "-n pay") {
		t.Errorf("reserve printed\n%s\nwant the commit command, with the fencing token and the namespace", got.stdout)
	}
}

// recordIfMatch keeps the method and If-Match of each call.
func recordIfMatch(h http.Handler, into *[]string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		*into = append(*into, r.Method+" "+r.Header.Get("If-Match"))
		h.ServeHTTP(w, r)
	})
}

// newLeaderlessNode serves what one node knows, and nothing that takes a leader.
func newLeaderlessNode(t *testing.T) *httptest.Server {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Onced-Time", "2026-01-01T00:12:30.000Z")
		switch {
		case r.URL.Query().Get("consistency") != "local":
			w.WriteHeader(http.StatusServiceUnavailable)
			_, _ = io.WriteString(w, unavailableBody)
		case r.URL.Path == "/v1/namespaces/payments/records/order-0001":
			_, _ = io.WriteString(w, uncertainBody)
		case r.URL.Path == "/v1/find":
			_, _ = io.WriteString(w, `{"records":[]}`)
		case strings.HasSuffix(r.URL.Path, "/records"):
			_, _ = io.WriteString(w, `{"records":[`+uncertainBody+`]}`)
		default:
			w.WriteHeader(http.StatusNotFound)
			_, _ = io.WriteString(w, strings.NewReplacer("503", "404", "idempotency_unavailable", "idempotency_not_found").Replace(unavailableBody))
		}
	}))
	t.Cleanup(s.Close)
	return s
}

// Without a leader, text output shows what one node knows, with a warning. JSON output fails instead,
// because a program might run a key again on the strength of stale data.
func TestReadsWithoutALeader(t *testing.T) {
	t.Parallel()
	node := newLeaderlessNode(t)
	get := []string{"key", "get", "order-0001", "-n", "payments", "--endpoints", node.URL}
	for _, args := range [][]string{get, append(get, "--consistency", "local"), {"key", "ls", "-n", "payments", "--endpoints", node.URL}} {
		got := runCommand(t, nil, "", args...)
		if got.code != exitOK || !strings.Contains(got.stdout, "uncertain for 12 min") || strings.Count(got.stderr, "MAY BE OLD") != 1 {
			t.Errorf("%v without a leader: %+v, want exit code 0, the local record and one warning MAY BE OLD",
				args, got)
		}
	}
	for _, more := range []string{"-o=json", "--consistency=strong"} {
		if got := runCommand(t, nil, "", append(get, more)...); got.code != exitUnavailable {
			t.Errorf("key get %s without a leader: %+v, want exit code 3", more, got)
		}
	}
	if got := runCommand(t, nil, "", append(get, "-o=json", "--consistency=local")...); got.code != exitOK || got.stdout != uncertainBody+"\n" {
		t.Errorf("local key get as JSON without a leader: %+v, want exit code 0 and the node's response", got)
	}
	// That this node has not heard of a key does not mean that nobody has run it.
	for _, where := range []string{"-n=payments", "-n="} {
		if got := runCommand(t, nil, "", "key", "get", "order-0002", where, "--endpoints", node.URL); got.code != exitUnavailable {
			t.Errorf("key get of a key that a node without a leader lacks: %+v, want exit code 3", got)
		}
	}
}
