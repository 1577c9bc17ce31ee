package admin

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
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
	dead := clitest.DeadEndpoint(t)
	got := program.Run(t, nil, "", "leader", "move", "n3", "--endpoints", dead+","+node.URL+","+node.URL)
	if got.Code != cli.ExitUnavailable || moves.Load() != 1 || !strings.Contains(got.Stderr, "n3 does not respond") {
		t.Errorf("a failing leader move was sent %d times: %+v, want once, with exit code 3 and the node's reason",
			moves.Load(), got)
	}
}

func TestLeaderMoveSaysWhetherLeadershipWillReturn(t *testing.T) {
	t.Parallel()
	const avoids = `,"avoidsLeading":true`
	for name, tt := range map[string]struct {
		n1, n3  string
		returns bool
	}{
		"only the target avoids leading": {"", avoids, true},
		"another voter avoids leading":   {avoids, "", false},
		"all voters avoid leading":       {avoids, avoids, false},
	} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Onced-Node", "n1")
			io.WriteString(w, `{"leader":"n3","quorum":{"voters":2,"reachable":2,"needed":2},"nodes":[`+
				`{"id":"n1","voter":true`+tt.n1+`},{"id":"n2"},{"id":"n3","voter":true`+tt.n3+`}]}`)
		}))
		got := program.Run(t, nil, "", "leader", "move", "n3", "--endpoints", node.URL)
		node.Close()
		if got.Code != 0 || got.Stdout != "n3\n" || strings.Contains(got.Stderr, "unless n3 restarts without the setting") != tt.returns {
			t.Errorf("%s: %+v, want success, n3, and a note that leadership returns: %t", name, got, tt.returns)
		}
	}
}
