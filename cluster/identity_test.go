package cluster

import (
	"crypto/rand"
	"errors"
	"strings"
	"testing"

	"github.com/onced/onced/cluster/internal/identity"
	"github.com/onced/onced/cluster/storage"
)

var threeMembers = []identity.Member{{ID: "n1", Address: "h1:1"}, {ID: "n2", Address: "h2:1"}, {ID: "n3", Address: "h3:1"}}

func mustOpenIdentity(t *testing.T, dir, nodeID string) *identity.Store {
	t.Helper()
	s, err := identity.Open(dir, nodeID, threeMembers, rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// assertHaltError checks for a *HaltError of one line with this code and text.
func assertHaltError(t testing.TB, err error, code int, what string) {
	t.Helper()
	var h *storage.HaltError
	if !errors.As(err, &h) {
		t.Fatalf("got %v, want a HaltError that says %q", err, what)
	}
	if h.ExitCode != code || !strings.Contains(h.Error(), what) || strings.Contains(h.Error(), "\n") {
		t.Fatalf("the node halts with exit code %d, %q; want %d and one line with %q",
			h.ExitCode, h.Error(), code, what)
	}
}
