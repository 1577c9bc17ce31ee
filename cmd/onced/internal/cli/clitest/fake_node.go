package clitest

import (
	"encoding/json/v2"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/onced/onced/idem"
)

const ReservedBody = `{"outcome":"reserved","token":"17","attemptId":"A","attempt":1,"resumed":false,` +
	`"leaseRemaining":"30s","record":{"namespace":"default","key":"order-0001","operation":"","status":"pending",` +
	`"attempt":1,"version":1,"createdAt":"2026-01-01T00:00:00.000Z","replays":0}}`

const UnavailableBody = `{"type":"about:blank","title":"T","status":503,"detail":"no leader",` +
	`"code":"idempotency_unavailable","retryable":true,"safeNewKey":false,"applied":"no","correlationId":"c"}`

const UncertainBody = `{"namespace":"payments","key":"order-0001","operation":"","status":"uncertain","attempt":1,` +
	`"version":1,"createdAt":"2026-01-01T00:00:00.000Z","uncertainSince":"2026-01-01T00:00:30.000Z","replays":0}`

// FixedResponseNode gives the same response to each call, and records the calls.
// With the status 0 it cuts the connection.
type FixedResponseNode struct {
	*httptest.Server
	Mu     sync.Mutex
	Bodies []string
	Paths  []string
}

func (n *FixedResponseNode) ReceivedAttemptIDs(t *testing.T) (ids []string) {
	t.Helper()
	n.Mu.Lock()
	defer n.Mu.Unlock()
	for _, b := range n.Bodies {
		var r idem.ReserveRequest
		if err := json.Unmarshal([]byte(b), &r); err != nil {
			t.Fatal(err)
		}
		ids = append(ids, r.AttemptID)
	}
	return ids
}

func NewFixedResponseNode(t *testing.T, status int, body string) *FixedResponseNode {
	n := &FixedResponseNode{}
	n.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		n.Mu.Lock()
		n.Bodies = append(n.Bodies, string(b))
		n.Paths = append(n.Paths, r.Method+" "+r.URL.EscapedPath())
		n.Mu.Unlock()
		if status == 0 { // breaks off
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body)
	}))
	n.Config.ErrorLog = nil
	t.Cleanup(n.Close)
	return n
}
