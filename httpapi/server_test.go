package httpapi

import (
	"net/http"
	"strings"
	"testing"
	"time"
)

// Headers of 16 KiB are accepted; more is 431.
func TestHeadersOver16KiBAreRefused(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ask := func(total int) int {
		head := "GET /healthz HTTP/1.1\r\nHost: x\r\nX-Filler: "
		res := ts.sendRawRequest(head + strings.Repeat("f", total-len(head)-4) + "\r\n\r\n")
		return res.StatusCode
	}
	if got := ask(16<<10 - 512); got != 200 {
		t.Errorf("15.5 KiB of headers: status = %d, want 200", got)
	}
	if got := ask(16<<10 + 1); got != 431 {
		t.Errorf("over 16 KiB of headers: status = %d, want 431", got)
	}
}

// The idle and header limits are set, and the write limit outlasts the longest call.
func TestNewHTTPServerSetsItsTimeouts(t *testing.T) {
	t.Parallel()
	s := NewHTTPServer(New(Options{Node: newFakeNode(), RequestTimeout: time.Minute}))
	if s.ReadHeaderTimeout != 5*time.Second || s.IdleTimeout != time.Minute || s.WriteTimeout <= 2*time.Minute ||
		s.ReadTimeout != 0 {
		t.Errorf("server = %+v, want timeouts of 5s for headers, 1m when idle, over 2m to write, and none to read", s)
	}
	if s = NewHTTPServer(http.NotFoundHandler()); s.WriteTimeout <= MaxWait+DefaultRequestTimeout {
		t.Errorf("WriteTimeout = %v, want more than the longest wait plus the request timeout", s.WriteTimeout)
	}
}

// Text from callers stays escaped, on a single line of the log.
func TestCallersCannotInjectLogLines(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	nasty := "x\\u000aOWNED level=ERROR\\u001b[31m\\u0022"
	for _, body := range []string{
		`{"key":"` + nasty + `"}`, `{"key":"nasty-key-0001","operation":"` + nasty + `"}`,
		`{"key":"nasty-key-0001","attemptId":"` + nasty + `"}`, `{"` + nasty + `":1}`,
	} {
		ts.postOp("reserve", body)
	}
	ts.postOp("reserve", `{"key":"nasty-key-0002"}`, "X-Correlation-ID", `level=ERROR msg="OWNED"`)
	ts.request("GET", "/OWNED%0aOWNED", "")
	ts.request("GET", "/v1/stats?OWNED%0aOWNED=1", "")
	for _, line := range strings.Split(strings.TrimSpace(ts.logs.String()), "\n") {
		if !strings.HasPrefix(line, "time=") || strings.ContainsAny(line, "\r\x1b") {
			t.Errorf("a caller's text split a log line or put control characters into it: %q", line)
		}
		if strings.Contains(line, "OWNED") && !strings.Contains(line, `level=ERROR msg=\"OWNED\"`) {
			t.Errorf("the log has a caller's text other than the escaped request id: %q", line)
		}
	}
}
