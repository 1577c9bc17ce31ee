package gateway_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

// recordingUpstream is an upstream that records the requests that it receives.
type recordingUpstream struct {
	mu       sync.Mutex
	requests []string
}

func (u *recordingUpstream) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	b, _ := io.ReadAll(r.Body)
	u.mu.Lock()
	u.requests = append(u.requests, fmt.Sprintf("%s %s key=%q auth=%q te=%q body=%q",
		r.Method, r.RequestURI, r.Header["Idempotency-Key"], r.Header["Authorization"], r.TransferEncoding, b))
	u.mu.Unlock()
	w.WriteHeader(201)
}

func (u *recordingUpstream) takeRequests() []string {
	u.mu.Lock()
	defer u.mu.Unlock()
	list := u.requests
	u.requests = nil
	return list
}

// sendRawRequest sends bytes to the gateway and returns the statuses of all responses. It closes its
// half of the connection after the first response, or before it if the request is meant
// to end early. For net/http that is a caller that disconnects.
func (gw *testGateway) sendRawRequest(t *testing.T, bytes string) (statuses []int) {
	t.Helper()
	conn, err := net.Dial("tcp", gw.server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(nodetest.WaitLimit))
	if _, err := io.WriteString(conn, bytes); err != nil {
		t.Fatal(err)
	}
	if strings.Contains(bytes, "Content-Length: 9") {
		_ = conn.(*net.TCPConn).CloseWrite()
	}
	r := bufio.NewReader(conn)
	for {
		res, err := http.ReadResponse(r, nil)
		if err != nil {
			return statuses
		}
		_, _ = io.Copy(io.Discard, res.Body)
		res.Body.Close()
		if statuses = append(statuses, res.StatusCode); res.StatusCode != 100 {
			_ = conn.(*net.TCPConn).CloseWrite()
		}
	}
}

// The lines of test/repo/PUBLIC-BUGS.md on headers, over raw sockets: a request is refused,
// or the upstream sees it as the gateway did.
func TestHeaders_CannotSmuggleARequestPastTheGuard(t *testing.T) {
	t.Parallel()
	up := &recordingUpstream{}
	upstream := httptest.NewServer(up)
	defer upstream.Close()
	gw := startProxy(t, upstream.URL, gateway.Rule{})

	n := 0
	for _, c := range []struct {
		name, request string // KEY is replaced by a new key
		status        int
		saw           string // "": the upstream was not called
	}{
		{"plain", "POST /x HTTP/1.1\r\nHost: a\r\nIdempotency-Key: KEY\r\nContent-Length: 2\r\n\r\nhi", 201, `POST /x key=["KEY"] auth=[] te=[] body="hi"`},
		{"Connection names the key", "POST /x HTTP/1.1\r\nHost: a\r\nConnection: close, Idempotency-Key, Authorization\r\nAuthorization: b\r\nIdempotency-Key: KEY\r\nContent-Length: 0\r\n\r\n", 400, ""},
		{"Connection names it in another case", "POST /x HTTP/1.1\r\nHost: a\r\nConnection: keep-alive\r\nConnection: ,iDEMPOTENCY-kEY \r\nIdempotency-Key: KEY\r\nContent-Length: 0\r\n\r\n", 400, ""},
		{"Connection names Authorization", "POST /x HTTP/1.1\r\nHost: a\r\nConnection: authorization\r\nIdempotency-Key: KEY\r\nContent-Length: 0\r\n\r\n", 400, ""},
		{"Connection names Content-Type", "POST /x HTTP/1.1\r\nHost: a\r\nConnection: content-type\r\nIdempotency-Key: KEY\r\nContent-Length: 0\r\n\r\n", 400, ""},
		{"Connection names it on a GET", "GET /x HTTP/1.1\r\nHost: a\r\nConnection: Idempotency-Key\r\nIdempotency-Key: KEY\r\n\r\n", 400, ""},
		{"two keys", "POST /x HTTP/1.1\r\nHost: a\r\nIdempotency-Key: KEY\r\nIdempotency-Key: KEY\r\nContent-Length: 0\r\n\r\n", 400, ""},
		{"two keys, other case", "POST /x HTTP/1.1\r\nHost: a\r\nIdempotency-Key: KEY\r\nidempotency-key: order-9999\r\nContent-Length: 0\r\n\r\n", 400, ""},
		{"a list", "POST /x HTTP/1.1\r\nHost: a\r\nIdempotency-Key: KEY, order-9999\r\nContent-Length: 0\r\n\r\n", 400, ""},
		{"raw 0x85", "POST /x HTTP/1.1\r\nHost: a\r\nIdempotency-Key: KEY\x85\r\nContent-Length: 0\r\n\r\n", 400, ""},
		{"NUL", "POST /x HTTP/1.1\r\nHost: a\r\nIdempotency-Key: KEY\x00\r\nContent-Length: 0\r\n\r\n", 400, ""},
		{"folded line", "POST /x HTTP/1.1\r\nHost: a\r\nIdempotency-Key: KEY\r\n order\r\nContent-Length: 0\r\n\r\n", 201, `POST /x key=["KEY order"] auth=[] te=[] body=""`},
		{"space before the colon", "POST /x HTTP/1.1\r\nHost: a\r\nIdempotency-Key : KEY\r\nContent-Length: 0\r\n\r\n", 400, ""},
		{"underscore", "POST /x HTTP/1.1\r\nHost: a\r\nIdempotency_Key: KEY\r\nContent-Length: 0\r\n\r\n", 400, ""},
		{"underscore beside it", "POST /x HTTP/1.1\r\nHost: a\r\nIdempotency-Key: KEY\r\nIdempotency_Key: order-9999\r\nContent-Length: 0\r\n\r\n", 400, ""},
		{"no key", "POST /x HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n", 400, ""},
		{"the method in another case", "post /x HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n", 400, ""},
		{"method override", "GET /x HTTP/1.1\r\nHost: a\r\nX-HTTP-Method-Override: post\r\n\r\n", 400, ""},
		{"length and chunks", "POST /x HTTP/1.1\r\nHost: a\r\nIdempotency-Key: KEY\r\nContent-Length: 3\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\n\r\n", 201, `POST /x key=["KEY"] auth=[] te=[] body="hi"`},
		{"chunks", "POST /x HTTP/1.1\r\nHost: a\r\nIdempotency-Key: KEY\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\n\r\n", 201, `POST /x key=["KEY"] auth=[] te=[] body="hi"`},
		{"two transfer encodings", "POST /x HTTP/1.1\r\nHost: a\r\nIdempotency-Key: KEY\r\nTransfer-Encoding: chunked\r\nTransfer-Encoding: identity\r\n\r\n0\r\n\r\n", 501, ""},
		{"an unknown transfer encoding", "POST /x HTTP/1.1\r\nHost: a\r\nIdempotency-Key: KEY\r\nTransfer-Encoding: xchunked\r\n\r\n0\r\n\r\n", 501, ""},
		{"two lengths", "POST /x HTTP/1.1\r\nHost: a\r\nIdempotency-Key: KEY\r\nContent-Length: 2\r\nContent-Length: 3\r\n\r\nhi", 400, ""},
		{"a shorter body than promised", "POST /x HTTP/1.1\r\nHost: a\r\nIdempotency-Key: KEY\r\nContent-Length: 9\r\n\r\nhi", 400, ""},
		{"upgrade", "POST /x HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nIdempotency-Key: KEY\r\nContent-Length: 2\r\n\r\nhi", 201, `POST /x key=["KEY"] auth=[] te=[] body="hi"`},
		{"expect", "POST /x HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nIdempotency-Key: KEY\r\nContent-Length: 2\r\n\r\nhi", 201, `POST /x key=["KEY"] auth=[] te=[] body="hi"`},
		{"query is kept as sent", "POST /x?a=%zz;b&c HTTP/1.1\r\nHost: a\r\nIdempotency-Key: KEY\r\nContent-Length: 0\r\n\r\n", 201, `POST /x?a=%zz;b&c key=["KEY"] auth=[] te=[] body=""`},
		{"authorization passes", "POST /x HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer b\r\nIdempotency-Key: KEY\r\nContent-Length: 0\r\n\r\n", 201, `POST /x key=["KEY"] auth=["Bearer b"] te=[] body=""`},
	} {
		n++
		key := fmt.Sprintf("order-%04d", n)
		statuses := gw.sendRawRequest(t, strings.ReplaceAll(c.request, "KEY", key))
		saw := up.takeRequests()
		// net/http sends an early 100 itself
		for len(statuses) > 0 && statuses[0] == 100 {
			statuses = statuses[1:]
		}
		if len(statuses) != 1 || statuses[0] != c.status {
			t.Errorf("%s: statuses = %v, want only %d", c.name, statuses, c.status)
		}

		want := []string{strings.ReplaceAll(c.saw, "KEY", key)}
		if c.saw == "" {
			want = nil
		}
		if strings.Join(saw, "\n") != strings.Join(want, "\n") {
			t.Errorf("%s: the upstream saw\n%q\nwant\n%q", c.name, saw, want)
		}
		if c.saw == "" {
			gw.assertKeyStatus(t, key, "")
		}
	}

	// If the length of a request is ambiguous, what follows it is never served as a
	// request of its own.
	gw.sendRawRequest(t, "POST /x HTTP/1.1\r\nHost: a\r\nIdempotency-Key: order-8888\r\n"+
		"Content-Length: 60\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n"+
		"POST /y HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n")
	for _, line := range up.takeRequests() {
		if strings.Contains(line, "/y") && !strings.Contains(line, "key=[\"") {
			t.Errorf("a smuggled request reached the upstream without a key: %s", line)
		}
	}
}

// No spelling of a path bypasses the rule for it.
func TestB62_NoPathSpellingBypassesItsRule(t *testing.T) {
	t.Parallel()
	up := &recordingUpstream{}
	upstream := httptest.NewServer(up)
	defer upstream.Close()
	gw := newTestGateway(t, gateway.Rule{Path: "/orders"}, gateway.Rule{Path: "/admin/*", Methods: []string{"POST"}})
	set := func(rules ...gateway.Rule) {
		for i := range rules {
			rules[i].Upstream = mustParseURL(t, upstream.URL)
		}
		if err := gw.guard.SetRules(rules); err != nil {
			t.Fatal(err)
		}
	}
	set(gateway.Rule{Path: "/orders"}, gateway.Rule{Path: "/admin/*", Methods: []string{"POST"}})
	gw.startServerAndClient(gw.guard.Proxy())

	for path, status := range map[string]int{
		"/orders": 400, "/%6frders": 400, // guarded, and without a key
		"/orders/": 400, "/Orders": 400, "/other": 404, "/": 404,
		"//orders": 400, "/./orders": 400, "/x/../orders": 400, "/x/%2e%2e/orders": 400,
		"/x%2forders": 400, "/orders;a": 400, "/orders%00": 400, "/x\\orders": 400,
		"/admin/": 400, "/admin/x": 400, "/admin": 404, "/admin/..": 400,
	} {
		got := gw.sendRawRequest(t, "POST "+path+" HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n")
		if len(got) != 1 || got[0] != status {
			t.Errorf("POST %s without a key: statuses = %v, want only %d", path, got, status)
		}
	}
	if saw := up.takeRequests(); len(saw) != 0 {
		t.Errorf("requests that must be refused reached the upstream: %q", saw)
	}

	gw.assertStatusAndCode(gw.post("/orders", "order-0001", ""), 201, "")
	gw.assertStatusAndCode(gw.send("PUT", "/admin/x", "", ""), 201, "")

	// A rule that lets everything else pass does not apply to these: many services
	// treat them as /orders.
	set(gateway.Rule{Path: "/orders"}, gateway.Rule{Path: "/admin/*"}, gateway.Rule{Path: "/*", Methods: []string{}})
	for _, path := range []string{"/orders/", "/Orders", "/ORDERS/", "/Admin/x"} {
		gw.assertStatusAndCode(gw.post(path, "", ""), 400, "idempotency_key_missing")
	}
	gw.assertStatusAndCode(gw.post("/ordersx", "", ""), 201, "")
	if err := gw.guard.SetRules([]gateway.Rule{{Path: "/orders"}, {Path: "/Orders/"}}); err == nil {
		t.Error("SetRules accepted two rules for spellings of one path")
	}

	// The rules change here.
	set(gateway.Rule{Path: "/orders", Methods: []string{"PUT"}})
	gw.assertStatusAndCode(gw.post("/orders", "", ""), 201, "")
	gw.assertStatusAndCode(gw.post("/admin/x", "order-0002", ""), 404, "route_not_found")
}

// Some services do not read the body of a GET and take it for the next request. It
// would take effect without a guard, and another caller would get its response.
func TestGetBodyCannotSmuggleARequest(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	effects := make(chan string, 10)
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				for in := bufio.NewReader(conn); ; {
					r, err := http.ReadRequest(in)
					if err != nil {
						return
					}
					if r.Method == "POST" {
						effects <- r.URL.Path
					}
					fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", len(r.URL.Path), r.URL.Path)
					if r.Close {
						return
					}
				}
			}()
		}
	}()

	gw := startProxy(t, "http://"+l.Addr().String(), gateway.Rule{})
	hidden := "POST /hidden HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n"
	gw.assertStatusAndCode(gw.send("GET", "/first", "", hidden), 200, "")
	for range 3 {
		if resp := gw.send("GET", "/next", "", ""); string(resp.body) != "/next" {
			t.Errorf("the caller of /next got the response to %s", resp.body)
		}
	}

	select {
	case path := <-effects:
		t.Errorf("the body of a GET ran as a POST to %s", path)
	default:
	}
}
