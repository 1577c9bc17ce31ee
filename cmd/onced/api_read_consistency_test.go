package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
)

// newLeaderlessNode serves what one node knows, and nothing that takes a leader.
func newLeaderlessNode(t *testing.T) *httptest.Server {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Onced-Time", "2026-01-01T00:12:30.000Z")
		switch {
		case r.URL.Query().Get("consistency") != "local":
			w.WriteHeader(http.StatusServiceUnavailable)
			_, _ = io.WriteString(w, clitest.UnavailableBody)
		case r.URL.Path == "/v1/namespaces/payments/records/order-0001":
			_, _ = io.WriteString(w, clitest.UncertainBody)
		case r.URL.Path == "/v1/find":
			_, _ = io.WriteString(w, `{"records":[]}`)
		case strings.HasSuffix(r.URL.Path, "/records"):
			_, _ = io.WriteString(w, `{"records":[`+clitest.UncertainBody+`]}`)
		default:
			w.WriteHeader(http.StatusNotFound)
			_, _ = io.WriteString(w, strings.NewReplacer("503", "404", "idempotency_unavailable", "idempotency_not_found").Replace(clitest.UnavailableBody))
		}
	}))
	t.Cleanup(s.Close)
	return s
}

// Without a leader, text output shows what one node knows, with a warning. JSON output fails instead,
// because a program might run a key again on the strength of stale data.
func TestOnlyTextReadsFallBackToLocalWithoutALeader(t *testing.T) {
	t.Parallel()
	node := newLeaderlessNode(t)
	get := []string{"key", "get", "order-0001", "-n", "payments", "--endpoints", node.URL}
	for _, args := range [][]string{get, append(get, "--consistency", "local"), {"key", "ls", "-n", "payments", "--endpoints", node.URL}} {
		got := program.Run(t, nil, "", args...)
		if got.Code != cli.ExitOK || !strings.Contains(got.Stdout, "uncertain for 12 min") || strings.Count(got.Stderr, "MAY BE OLD") != 1 {
			t.Errorf("%v without a leader: %+v, want exit code 0, the local record and one warning MAY BE OLD",
				args, got)
		}
	}
	for _, more := range []string{"-o=json", "--consistency=strong"} {
		if got := program.Run(t, nil, "", append(get, more)...); got.Code != cli.ExitUnavailable {
			t.Errorf("key get %s without a leader: %+v, want exit code 3", more, got)
		}
	}
	if got := program.Run(t, nil, "", append(get, "-o=json", "--consistency=local")...); got.Code != cli.ExitOK || got.Stdout != clitest.UncertainBody+"\n" {
		t.Errorf("local key get as JSON without a leader: %+v, want exit code 0 and the node's response", got)
	}
	// That this node has not heard of a key does not mean that nobody has run it.
	for _, where := range []string{"-n=payments", "-n="} {
		if got := program.Run(t, nil, "", "key", "get", "order-0002", where, "--endpoints", node.URL); got.Code != cli.ExitUnavailable {
			t.Errorf("key get of a key that a node without a leader lacks: %+v, want exit code 3", got)
		}
	}
}
