package httpapi

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/idem"
)

// headerSelectingServer are header lines that decide which server responds.
var headerSelectingServer = map[string]string{"plainhttp": "", "net/http": "Te: x\r\n"}

// sendBatchWithoutReading sends a batch without reading its response.
func (ts *testServer) sendBatchWithoutReading(header, body string) net.Conn {
	ts.t.Helper()
	c, err := net.Dial("tcp", ts.addr)
	if err != nil {
		ts.t.Fatal(err)
	}
	ts.t.Cleanup(func() { _ = c.Close() })
	_, err = fmt.Fprintf(c, "POST /v1/namespaces/large/batch HTTP/1.1\r\nHost: x\r\n"+
		"Content-Type: application/json\r\nContent-Length: %d\r\n%s\r\n%s", len(body), header, body)
	if err != nil {
		ts.t.Fatal(err)
	}
	return c
}

// prepareLargeReplayBatch returns a batch that replays a response of 200 KB 900 times, 180 MB in
// all, and then claims a new key.
func (ts *testServer) prepareLargeReplayBatch() string {
	ts.t.Helper()
	ts.putNamespace("large", `{"maxResponseBytes":262144}`)
	resp := ts.request("POST", "/v1/namespaces/large/reserve", `{"key":"large-key-0001"}`).wantStatus(201)
	ts.request("POST", "/v1/namespaces/large/commit",
		`{"key":"large-key-0001","token":"`+resp.stringAt("token")+`","response":"`+strings.Repeat("x", 200_000)+`"}`).
		wantStatus(200)
	return `{"operations":[` + strings.Repeat(`{"op":"reserve","key":"large-key-0001"},`, 900) + `{"op":"reserve","key":"large-key-%04d"}]}`
}

// Callers that do not read cannot fill a node's memory: while too much is unwritten, large
// responses are refused and small ones are not, and slow readers are disconnected.
func TestUnreadResponsesCannotExhaustMemory(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	body := ts.prepareLargeReplayBatch()
	for i := 0; ts.srv.responseBudget.availableBytes("large") > 0; i++ {
		if i == 40 {
			t.Fatal("40 callers that do not read have not used up the response budget")
		}
		before := ts.srv.responseBudget.usedBytes()
		ts.sendBatchWithoutReading("", fmt.Sprintf(body, 100+i))
		waitFor(t, "the unread response to count against the budget",
			func() bool { return ts.srv.responseBudget.usedBytes() != before })
	}
	if n := ts.srv.responseBudget.usedBytes(); n > maxUnsentResponseBytes+4<<20 {
		t.Errorf("unsent responses hold %d bytes, want at most %d", n, maxUnsentResponseBytes+4<<20)
	}
	ts.request("POST", "/v1/namespaces/large/batch", `{"operations":[{"op":"reserve","key":"large-key-0900"}]}`).
		wantProblem(503, idem.CodeOverloaded).wantDetail("slow clients")
	ts.request("POST", "/v1/namespaces/large/reserve", `{"key":"large-key-0001"}`).
		wantProblem(503, idem.CodeOverloaded).wantDetail("slow clients")
	ts.request("GET", "/v1/namespaces/large/records/large-key-0001", "").
		wantProblem(503, idem.CodeOverloaded).wantDetail("slow clients")
	ts.request("GET", "/v1/namespaces/large/records/large-key-0900", "").wantProblem(404, idem.CodeNotFound)
	ts.request("POST", "/v1/namespaces/large/reserve", `{"key":"large-key-0900"}`).wantStatus(201)
	// Another namespace is not affected.
	ts.postOp("batch", `{"operations":[{"op":"reserve","key":"other-key-0001"}]}`).wantStatus(200)
}

// A caller that does not read a large response is disconnected, and its bytes no longer count.
func TestCallersThatDoNotReadAreCutOff(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	body := ts.prepareLargeReplayBatch() // has a large response too, which must not be cut off
	ts.srv.partTimeout = 10 * time.Millisecond
	for name, header := range headerSelectingServer {
		c := ts.sendBatchWithoutReading(header, fmt.Sprintf(body, 2))
		// On a busy machine the time can be over before the first byte is written.
		if _, err := c.Read(make([]byte, 1)); err != nil && !errors.Is(err, io.EOF) {
			t.Fatalf("%s: reading the first byte: error = %v, want nil or EOF", name, err)
		}
		waitFor(t, "the unread response to release its memory",
			func() bool { return ts.srv.responseBudget.usedBytes() == 0 })
		if n, err := io.Copy(io.Discard, c); err == nil && n > 12<<20 {
			t.Errorf("%s: a caller that stopped reading still got %d bytes, want it disconnected", name, n)
		}
	}
}
