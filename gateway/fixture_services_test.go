package gateway_test

import (
	"cmp"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/onced/onced/gateway"
)

// bankService is a service that identifies its users by "Authorization: Bearer NAME-ANYTHING",
// by the cookie session=NAME-ANYTHING, or by X-User-Id from a proxy in front of it. It
// counts the payments of each user.
type bankService struct {
	mu             sync.Mutex // guards all below
	payments       map[string]int
	whoamiRequests int // number of whoami requests
}

func startBankService(t testing.TB) (*bankService, string) {
	b := &bankService{payments: map[string]int{}}
	s := httptest.NewServer(b)
	t.Cleanup(s.Close)
	return b, s.URL
}

func authenticatedUser(r *http.Request) (string, error) {
	credential := r.Header.Get("X-User-Id")
	if token, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer "); ok {
		credential = token
	} else if name, _, ok := r.BasicAuth(); ok {
		credential = name
	} else if c, err := r.Cookie("session"); err == nil {
		credential = c.Value
	}
	name, _, _ := strings.Cut(credential, "-")
	if strings.HasSuffix(credential, "-expired") {
		return "", nil
	}
	return name, nil
}

func (b *bankService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	user, _ := authenticatedUser(r)
	w.Header().Set("Content-Type", "application/json")
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case r.URL.Path == "/me" && user != "":
		b.whoamiRequests++
		fmt.Fprintf(w, `{"user":{"id":%q}}`, user)
	case user == "":
		writeOwnStatus(w, http.StatusUnauthorized)
		fmt.Fprint(w, `{"error":"who are you?"}`)
	default:
		b.payments[user+" "+r.Header.Get("Idempotency-Key")]++
		fmt.Fprintf(w, `{"receipt":"of %s, for %s"}`, user, r.Header.Get("Idempotency-Key"))
	}
}

// assertPayments checks how often a user has paid with a key.
func (b *bankService) assertPayments(t testing.TB, user, key string, times int) {
	t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	if n := b.payments[user+" "+key]; n != times {
		t.Errorf("the service ran %s's payment with the key %q %d times, want %d", user, key, n, times)
	}
}

// startQuietServer returns a server that does not log errors, for tests that cause them.
func startQuietServer(t testing.TB, h http.HandlerFunc) string {
	s := httptest.NewUnstartedServer(h)
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.Start()
	t.Cleanup(s.Close)
	return s.URL
}

// startProxy puts a gateway in front of the bank.
func (b *bankService) startProxy(t testing.TB, upstreamURL string, sharesClusterWith *testGateway, rule gateway.Rule) *testGateway {
	t.Helper()
	rule.Upstream, _ = url.Parse(upstreamURL)
	var gw *testGateway
	if sharesClusterWith == nil {
		gw = newTestGateway(t, rule)
	} else {
		gw = sharesClusterWith.newGatewayOnSameCluster(rule)
	}
	gw.startServerAndClient(gw.guard.Proxy())
	return gw
}

// tcpUpstream is an upstream on plain sockets that counts the effects of requests.
type tcpUpstream struct {
	listener net.Listener
	wg       sync.WaitGroup

	mu      sync.Mutex // guards all below
	effects map[string]int
	conns   map[net.Conn]bool
}

// start listens, and passes each connection to serve.
func (u *tcpUpstream) start(t testing.TB, serve func(net.Conn)) string {
	t.Helper()
	u.effects, u.conns = map[string]int{}, map[net.Conn]bool{}
	var err error
	if u.listener, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}

	u.wg.Go(func() {
		for {
			conn, err := u.listener.Accept()
			if err != nil {
				return
			}
			u.mu.Lock()
			u.conns[conn] = true
			u.mu.Unlock()
			u.wg.Go(func() {
				defer conn.Close()
				serve(conn)
			})
		}
	})

	t.Cleanup(func() {
		u.listener.Close()
		u.mu.Lock()
		for c := range u.conns {
			c.Close()
		}
		u.mu.Unlock()
		u.wg.Wait()
	})
	return "http://" + u.listener.Addr().String()
}

// recordEffect counts an effect of the key, and returns the number of effects of all keys.
func (u *tcpUpstream) recordEffect(key string) int {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.effects[key]++
	n := 0
	for _, c := range u.effects {
		n += c
	}
	return n
}

func (u *tcpUpstream) effectCount(key string) int {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.effects[key]
}

// writeOwnStatus writes a status. A refusal gets the header that marks it as the service's own.
func writeOwnStatus(w http.ResponseWriter, status int) {
	switch status {
	case 401, 403:
		w.Header().Set("WWW-Authenticate", "Bearer")
	case 407:
		w.Header().Set("Proxy-Authenticate", "Basic")
	case 425, 429:
		w.Header().Set("Retry-After", "1")
	}
	w.WriteHeader(status)
}

// countingService is a service that counts its runs.
type countingService struct{ runs atomic.Int64 }

func (s *countingService) serveReceipt(w http.ResponseWriter, _ *http.Request) {
	fmt.Fprint(w, "receipt ", s.runs.Add(1))
}

func (s *countingService) assertRuns(t testing.TB, want int64) {
	t.Helper()
	if got := s.runs.Load(); got != want {
		t.Errorf("the service ran %d times, want %d", got, want)
	}
}

// serveRequestedStatus responds with the status in the header Status.
func (s *countingService) serveRequestedStatus(w http.ResponseWriter, r *http.Request) {
	status, _ := strconv.Atoi(cmp.Or(r.Header.Get("Status"), "200"))
	writeOwnStatus(w, status)
	s.serveReceipt(w, r)
}

// echoBody streams the request's body back, with the status that a header asks for.
func (s *countingService) echoBody(w http.ResponseWriter, r *http.Request) {
	s.runs.Add(1)
	body, _ := io.ReadAll(r.Body)
	status, _ := strconv.Atoi(r.Header.Get("Status"))
	writeOwnStatus(w, cmp.Or(status, 202))
	w.(http.Flusher).Flush()
	w.Write(body)
}

// startStatusEchoUpstream returns an upstream that responds with the status in the query and
// counts its requests.
func startStatusEchoUpstream(t *testing.T) (url string, runs *atomic.Int32) {
	runs = new(atomic.Int32)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n := runs.Add(1)
		status, _ := strconv.Atoi(r.URL.Query().Get("status"))
		if status == 200 {
			w.Header().Set("Content-Type", "application/json")
		}
		writeOwnStatus(w, status)
		if status != 204 && status != 304 {
			fmt.Fprintf(w, `{"run":%d}`, n)
		}
	}))
	t.Cleanup(s.Close)
	return s.URL, runs
}
