package gateway_test

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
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
		w.WriteHeader(http.StatusUnauthorized)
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

// newGatewayOnSameCluster adds another gateway in front of the same cluster.
func (gw *testGateway) newGatewayOnSameCluster(rules ...gateway.Rule) *testGateway {
	gw.t.Helper()
	g := &testGateway{testCluster: gw.testCluster, t: gw.t, events: make(chan gateway.Event, 100_000)}
	var err error
	g.guard, err = gateway.New(gateway.Config{Client: gw.newClient(gw.t), Rules: rules, Observe: func(e gateway.Event) { g.events <- e }})
	if err != nil {
		gw.t.Fatal(err)
	}
	return g
}

// startQuietServer returns a server that does not log errors, for tests that cause them.
func startQuietServer(t testing.TB, h http.HandlerFunc) string {
	s := httptest.NewUnstartedServer(h)
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.Start()
	t.Cleanup(s.Close)
	return s.URL
}
