package gocallers

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const grantBody = `{"token":"7"}`

// fakeNodes are three servers with one handler. They count their connections, and note each request
// as the node's letter and the route.
type fakeNodes struct {
	urls        []string
	connections atomic.Int64

	mu   sync.Mutex
	seen []string
}

func startFakeNodes(t *testing.T, respond func(seen string, r *http.Request) (int, string)) *fakeNodes {
	n := &fakeNodes{}
	for _, name := range []string{"a", "b", "c"} {
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			seen := name + " " + path.Base(r.URL.Path)
			n.mu.Lock()
			n.seen = append(n.seen, seen)
			n.mu.Unlock()
			status, body := respond(seen, r)
			w.WriteHeader(status)
			_, _ = io.WriteString(w, body)
		}))
		server.Config.ConnState = func(_ net.Conn, state http.ConnState) {
			if state == http.StateNew {
				n.connections.Add(1)
			}
		}
		server.Start()
		t.Cleanup(server.Close)
		n.urls = append(n.urls, server.URL)
	}
	return n
}

func (n *fakeNodes) newPlainService(t *testing.T, careful bool) *plainService {
	s, err := newPlainService(n.urls, nil, careful)
	if err != nil {
		t.Fatal(err)
	}
	s.timeout = time.Minute
	return s
}

func (n *fakeNodes) assertRequests(t *testing.T, want ...string) {
	t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	if !slices.Equal(n.seen, want) {
		t.Errorf("the nodes saw %q, want %q", n.seen, want)
	}
}

func TestPlainServiceStaysWithTheNodeThatResponded(t *testing.T) {
	n := startFakeNodes(t, func(seen string, _ *http.Request) (int, string) {
		return map[string]int{"a reserve": 503, "b reserve": 201, "b commit": 200}[seen], grantBody
	})
	s := n.newPlainService(t, false)
	for range 2 {
		if got, err := s.runGuarded(callParameters{key: "k"}, func() string { return "done" }); got != "done" || err != nil {
			t.Fatalf("guarded call while node a is unavailable = %q, %v, want done", got, err)
		}
	}
	n.assertRequests(t, "a reserve", "b reserve", "b commit", "b reserve", "b commit")
	if got := n.connections.Load(); got != 2 {
		t.Errorf("the service opened %d connections, want 2", got)
	}
}

func TestAPlainServiceRunsTheWorkOnlyWithAGrant(t *testing.T) {
	for _, c := range []struct {
		status     int
		body, want string
		fails      bool
	}{
		{200, `{"record":{"response":"first"}}`, "first", false},
		{409, `{"code":"idempotency_in_flight"}`, "", true},
		{409, `{"code":"idempotency_uncertain"}`, "", true},
		{503, `{}`, "", true},
		{201, `{"token":`, "", true},
	} {
		n := startFakeNodes(t, func(string, *http.Request) (int, string) { return c.status, c.body })
		got, err := n.newPlainService(t, false).runGuarded(callParameters{key: "k"}, func() string {
			t.Errorf("the work ran without a grant, after the response %s", c.body)
			return ""
		})
		if got != c.want || (err != nil) != c.fails {
			t.Errorf("call whose reserve gets %s = %q, %v, want %q (error: %t)", c.body, got, err, c.want, c.fails)
		}
	}
}

func TestOnlyACarefulServiceRepeatsACommitBeyondItsTries(t *testing.T) {
	for _, careful := range []bool{false, true} {
		var commits atomic.Int64
		n := startFakeNodes(t, func(seen string, _ *http.Request) (int, string) {
			if seen == "a reserve" {
				return 201, grantBody
			}
			if commits.Add(1) <= plainTries {
				return 503, "{}"
			}
			return 200, "{}"
		})
		_, err := n.newPlainService(t, careful).runGuarded(callParameters{key: "k"}, func() string { return "done" })
		if (err == nil) != careful {
			t.Errorf("careful %v: error = %v after %d commits, want only the careful service to succeed",
				careful, err, commits.Load())
		}
	}
}
