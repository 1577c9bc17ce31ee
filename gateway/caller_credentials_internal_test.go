package gateway

import (
	"crypto/sha256"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/oncedtest"
)

// The digest of a password does not depend on the namespaces that a guard has served
// before, and records from when it did are still replayed.
func TestPassword_DigestDoesNotDependOnOtherNamespaces(t *testing.T) {
	t.Parallel()
	c := oncedtest.New(t).Client(client.WithNamespace("b"))
	if _, err := c.PutNamespace(t.Context(), idem.Policy{}, 0); err != nil {
		t.Fatal(err)
	}
	rules := []Rule{{Path: "/a", Namespace: "default"}, {Path: "/b"}}
	guard := func(rules []Rule) *Guard {
		g, err := New(Config{Client: c, Rules: rules})
		if err != nil {
			t.Fatal(err)
		}
		return g
	}
	runs := 0
	post := func(g *Guard, path, key, password string, status, wantRuns int) {
		t.Helper()
		w, r := httptest.NewRecorder(), httptest.NewRequest("POST", path, nil)
		r.Header.Set("Idempotency-Key", key)
		r.SetBasicAuth("alice", password)
		g.Middleware(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { runs++ })).ServeHTTP(w, r)
		if w.Code != status || runs != wantRuns {
			t.Fatalf("%s with the %s password: status %d after %d runs, want %d after %d: %s",
				key, password, w.Code, runs, status, wantRuns, w.Body)
		}
	}
	g := guard(rules)
	post(g, "/a", "order-0001", "right", 200, 1)
	var ofA cacheEntry[[sha256.Size]byte]
	for _, ofA = range g.passwordCache.current {
	}
	post(g, "/b", "order-0002", "right", 200, 2)
	post(guard(rules[1:]), "/b", "order-0002", "right", 200, 2)

	for key := range g.passwordCache.current {
		g.passwordCache.current[key] = ofA // as earlier versions did
	}
	post(g, "/b", "order-0003", "right", 200, 3)
	post(guard(rules[1:]), "/b", "order-0003", "right", 422, 3)
	post(guard(rules), "/b", "order-0003", "wrong", 422, 3)
	post(guard(rules), "/b", "order-0003", "right", 200, 3)
}
