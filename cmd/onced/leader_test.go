package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

func TestFailedLeaderMoveIsNotRetriedAtTheNextNode(t *testing.T) {
	t.Parallel()
	var moves atomic.Int32
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			io.WriteString(w, `{"leader":"n1","quorum":{"voters":3,"reachable":2,"needed":2},"nodes":[]}`)
			return
		}
		moves.Add(1)
		w.WriteHeader(http.StatusServiceUnavailable)
		io.WriteString(w, `{"code":"idempotency_unavailable","applied":"no","detail":"leadership stays with n1: n3 does not respond"}`)
	}))
	defer node.Close()
	dead := deadEndpoint(t)
	got := runCommand(t, nil, "", "leader", "move", "n3", "--endpoints", dead+","+node.URL+","+node.URL)
	if got.code != exitUnavailable || moves.Load() != 1 || !strings.Contains(got.stderr, "n3 does not respond") {
		t.Errorf("a failing leader move was sent %d times: %+v, want once, with exit code 3 and the node's reason",
			moves.Load(), got)
	}
}
