package admin

import (
	"encoding/json/v2"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

// More keys match than were counted, as after a change of the retention, and the leader is lost during the run.
func TestForgetRemovesNoMoreThanWasConfirmedAndOutlastsAnElection(t *testing.T) {
	t.Parallel()
	responses := []string{
		`{"keys":1000,"before":"2025-06-01T00:00:00.5Z","nextCursor":"order-5"}`,
		`{"keys":200,"retained":7,"before":"2025-06-01T00:00:00Z"}`,
		`{"keys":1000,"nextCursor":"order-3"}`,
		`{"code":"idempotency_unavailable","status":503,"detail":"no leader"}`,
		`{"keys":200,"nextCursor":"order-4"}`,
	}
	calls := make(chan string, 100)
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var request forgetRequest
		_ = json.UnmarshalRead(r.Body, &request)
		response := responses[min(len(calls), len(responses)-1)]
		calls <- fmt.Sprint(request.DryRun, " ", request.Before, " ", request.Cursor, " ", request.Limit)
		w.Header().Set("Onced-Node", "n1")
		if strings.Contains(response, "503") {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		_, _ = io.WriteString(w, response)
	}))
	defer node.Close()

	result := program.Run(t, nil, "yes\n", "ns", "forget", "shop", "--before", "2026-01-01", "--endpoints", node.URL)
	close(calls)
	var got []string
	for call := range calls {
		got = append(got, call)
	}
	want := []string{
		"true 2026-01-01T00:00:00Z  0", "true 2026-01-01T00:00:00Z order-5 0",
		"false 2025-06-01T00:00:00.5Z  1000", "false 2025-06-01T00:00:00.5Z order-3 200", "false 2025-06-01T00:00:00.5Z order-3 200",
	}
	if !slices.Equal(got, want) || !strings.Contains(result.Stdout, "1,200 keys") {
		t.Errorf("calls = %q, want %q and 1,200 keys forgotten; the command gave %+v", got, want, result)
	}
}

// The leader is lost after it has applied a step, so the repeated step finds nothing.
func TestForgetExplainsACountBelowTheConfirmedOne(t *testing.T) {
	t.Parallel()
	var calls atomic.Int32
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Onced-Node", "n1")
		switch calls.Add(1) {
		case 1:
			_, _ = io.WriteString(w, `{"keys":1}`)
		case 2:
			w.WriteHeader(http.StatusServiceUnavailable)
			_, _ = io.WriteString(w, `{"code":"idempotency_unavailable","status":503,"detail":"no leader"}`)
		default:
			_, _ = io.WriteString(w, `{"keys":0}`)
		}
	}))
	defer node.Close()

	result := program.Run(t, nil, "yes\n", "ns", "forget", "shop", "--key", "order-0001", "--endpoints", node.URL)
	if !strings.Contains(result.Stderr, "lacks 1 key") || !strings.Contains(result.Stderr, "--dry-run") {
		t.Errorf("the command gave %+v, want it to explain the missing key", result)
	}
}
