package main

import (
	"encoding/json/v2"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/onced/onced/idem"
)

const reservedBody = `{"outcome":"reserved","token":"17","attemptId":"A","attempt":1,"resumed":false,` +
	`"leaseRemaining":"30s","record":{"namespace":"default","key":"order-0001","operation":"","status":"pending",` +
	`"attempt":1,"version":1,"createdAt":"2026-01-01T00:00:00.000Z","replays":0}}`

const unavailableBody = `{"type":"about:blank","title":"T","status":503,"detail":"no leader",` +
	`"code":"idempotency_unavailable","retryable":true,"safeNewKey":false,"applied":"no","correlationId":"c"}`

const uncertainBody = `{"namespace":"payments","key":"order-0001","operation":"","status":"uncertain","attempt":1,` +
	`"version":1,"createdAt":"2026-01-01T00:00:00.000Z","uncertainSince":"2026-01-01T00:00:30.000Z","replays":0}`

// fixedResponseNode gives the same response to each call, and records the calls.
// With the status 0 it cuts the connection.
type fixedResponseNode struct {
	*httptest.Server
	mu     sync.Mutex
	bodies []string
	paths  []string
}

func (n *fixedResponseNode) receivedAttemptIDs(t *testing.T) (ids []string) {
	t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, b := range n.bodies {
		var r idem.ReserveRequest
		if err := json.Unmarshal([]byte(b), &r); err != nil {
			t.Fatal(err)
		}
		ids = append(ids, r.AttemptID)
	}
	return ids
}

func newFixedResponseNode(t *testing.T, status int, body string) *fixedResponseNode {
	n := &fixedResponseNode{}
	n.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		n.mu.Lock()
		n.bodies = append(n.bodies, string(b))
		n.paths = append(n.paths, r.Method+" "+r.URL.EscapedPath())
		n.mu.Unlock()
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
