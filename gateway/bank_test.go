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

// bank is a service that identifies its users by "Authorization: Bearer NAME-ANYTHING",
// by the cookie session=NAME-ANYTHING, or by X-User-Id from a proxy in front of it. It
// counts the payments of each user.
type bank struct {
	mu    sync.Mutex // guards all below
	paid  map[string]int
	asked int // number of whoami requests
}

func newBank(t testing.TB) (*bank, string) {
	b := &bank{paid: map[string]int{}}
	s := httptest.NewServer(b)
	t.Cleanup(s.Close)
	return b, s.URL
}

func userOf(r *http.Request) (string, error) {
	shown := r.Header.Get("X-User-Id")
	if token, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer "); ok {
		shown = token
	} else if name, _, ok := r.BasicAuth(); ok {
		shown = name
	} else if c, err := r.Cookie("session"); err == nil {
		shown = c.Value
	}
	name, _, _ := strings.Cut(shown, "-")
	if strings.HasSuffix(shown, "-expired") {
		return "", nil
	}
	return name, nil
}

func (b *bank) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	user, _ := userOf(r)
	w.Header().Set("Content-Type", "application/json")
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case r.URL.Path == "/me" && user != "":
		b.asked++
		fmt.Fprintf(w, `{"user":{"id":%q}}`, user)
	case user == "":
		w.WriteHeader(http.StatusUnauthorized)
		fmt.Fprint(w, `{"error":"who are you?"}`)
	default:
		b.paid[user+" "+r.Header.Get("Idempotency-Key")]++
		fmt.Fprintf(w, `{"receipt":"of %s, for %s"}`, user, r.Header.Get("Idempotency-Key"))
	}
}

// want checks how often a user has paid with a key.
func (b *bank) want(t testing.TB, user, key string, times int) {
	t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	if n := b.paid[user+" "+key]; n != times {
		t.Errorf("the service ran %s's payment with the key %q %d times, want %d", user, key, n, times)
	}
}

// beside adds another gateway in front of the same cluster.
func (f *front) beside(rules ...gateway.Rule) *front {
	f.t.Helper()
	g := &front{cluster: f.cluster, t: f.t, events: make(chan gateway.Event, 100_000)}
	var err error
	g.guard, err = gateway.New(gateway.Config{Client: f.client(f.t), Rules: rules, Observe: func(e gateway.Event) { g.events <- e }})
	if err != nil {
		f.t.Fatal(err)
	}
	return g
}

// newQuietServer returns a server that does not log errors, for tests that cause them.
func newQuietServer(t testing.TB, h http.HandlerFunc) string {
	s := httptest.NewUnstartedServer(h)
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.Start()
	t.Cleanup(s.Close)
	return s.URL
}
