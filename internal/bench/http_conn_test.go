package bench

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

const rawPostRequest = "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\n{}"

func TestConnParsesResponsesAndRejectsMalformedOnes(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("z", 3*connBuffer)
	for _, c := range []struct {
		name, answer string
		status       int
		body         string
		code         string
	}{
		{"plain", "HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nabc", 200, "abc", ""},
		{"any case and order", "HTTP/1.1 404 Not Found\r\ncontent-LENGTH:2\r\nX: y\r\nConnection: keep-alive\r\n\r\nab", 404, "ab", ""},
		{"empty", "HTTP/1.1 201 Created\r\nContent-Length: 0\r\n\r\n", 201, "", ""},
		{"long", "HTTP/1.1 200 OK\r\nContent-Length: " + strconv.Itoa(len(long)) + "\r\n\r\n" + long, 200, long, ""},
		{"chunked", "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\n\r\n", 0, "", codeBadResponse},
		{"no length", "HTTP/1.1 200 OK\r\nX: y\r\n\r\nabc", 0, "", codeBadResponse},
		{"bad length", "HTTP/1.1 200 OK\r\nContent-Length: x\r\n\r\nabc", 0, "", codeBadResponse},
		{"huge", "HTTP/1.1 200 OK\r\nContent-Length: 99999999999\r\n\r\n", 0, "", codeBadResponse},
		{"not HTTP", "SSH-2.0-OpenSSH_9.2\r\n\r\n", 0, "", codeBadResponse},
		{"continue", "HTTP/1.1 100 Continue\r\n\r\n", 0, "", codeBadResponse},
		{"cut", "HTTP/1.1 200 OK\r\nContent-Length: 30\r\n\r\nabc", 0, "", codeLost},
		{"cut in the head", "HTTP/1.1 20", 0, "", codeLost},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			conn := newHTTPConn([]string{startScriptedServer(t, func(int) []string { return []string{c.answer} })}, 0)
			defer conn.close()

			status, body, err := conn.roundTrip(t.Context(), []byte(rawPostRequest))
			if c.code != "" {
				if err == nil || errorCode(err) != c.code || conn.c != nil {
					t.Errorf("roundTrip = %d, %q, %v; want the error code %s and the connection closed",
						status, body, err, c.code)
				}
				return
			}
			if err != nil || status != c.status || string(body) != c.body {
				t.Errorf("roundTrip = status %d, %d bytes, %v; want status %d and the %d bytes sent",
					status, len(body), err, c.status, len(c.body))
			}
		})
	}
}

// A connection is kept. It is replaced if the server announces that it will close
// it, or just does, and then the next address is used. No call is sent twice.
func TestConnIsReusedAndReconnectsAfterAClose(t *testing.T) {
	t.Parallel()
	const ok, last = "HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n", "HTTP/1.1 200 OK\r\nContent-Length: 1\r\nConnection: close\r\n\r\n"
	var a, b atomic.Int64
	first := startScriptedServer(t, func(int) []string {
		if a.Add(1) == 1 {
			return []string{ok + "a", last + "b"}
		}
		return []string{ok + "c"} // and closes without an announcement
	})
	second := startScriptedServer(t, func(int) []string { b.Add(1); return []string{ok + "d", ok + "e"} })

	conn := newHTTPConn([]string{first, second}, 0)
	defer conn.close()
	for i, want := range []string{"a", "b", "c", "", "d", "e"} {
		_, body, err := conn.roundTrip(t.Context(), []byte(rawPostRequest))
		if want == "" {
			if errorCode(err) != codeLost {
				t.Errorf("call %d, on a connection that the server closed = %q, %v; want the error code %s",
					i, body, err, codeLost)
			}
			continue
		}
		if err != nil || string(body) != want {
			t.Errorf("call %d: %q, %v, want %q", i, body, err, want)
		}
	}

	if a.Load() != 2 || b.Load() != 1 {
		t.Errorf("the two servers got %d and %d connections, want 2 and 1", a.Load(), b.Load())
	}
}

func TestConnSkipsDeadAddressesAndFailsIfAllAreDead(t *testing.T) {
	t.Parallel()
	gone := nodetest.Address(nodetest.FreePorts(t, 1))
	conn := newHTTPConn([]string{gone, gone}, 1)
	if _, _, err := conn.roundTrip(t.Context(), []byte(rawPostRequest)); err == nil || errorCode(err) != codeNoConnection {
		t.Errorf("roundTrip without a server: error = %v, want the code %s", err, codeNoConnection)
	}
	there := startScriptedServer(t, func(int) []string { return []string{"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"} })
	conn = newHTTPConn([]string{gone, there}, 0)
	defer conn.close()
	if status, _, err := conn.roundTrip(t.Context(), []byte(rawPostRequest)); err != nil || status != 200 {
		t.Errorf("roundTrip with a server at the second address = %d, %v; want 200", status, err)
	}
}

// A call ends with its context.
func TestRoundTripEndsWhenItsContextIsCancelled(t *testing.T) {
	t.Parallel()
	asked := make(chan struct{})
	s := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		close(asked)
		<-r.Context().Done()
	}))
	t.Cleanup(s.Close)
	ctx, cancel := context.WithCancel(t.Context())
	go func() { nodetest.Receive(t, asked); cancel() }()
	conn := newHTTPConn([]string{strings.TrimPrefix(s.URL, "http://")}, 0)
	if _, _, err := conn.roundTrip(ctx, []byte(rawPostRequest)); err == nil || errorCode(err) != codeTimeout {
		t.Errorf("cancelled roundTrip: error = %v, want the code %s", err, codeTimeout)
	}
}

// The generator runs on the same host as what it measures, so a guarded operation
// must not allocate memory.
func TestCallsAllocateNothing(t *testing.T) {
	const grant = "HTTP/1.1 201 Created\r\nContent-Type: application/json\r\nContent-Length: 40\r\n\r\n" +
		`{"outcome":"reserved","token":"1234567"}`
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	go func() {
		c, err := l.Accept()
		if err != nil {
			return
		}
		defer c.Close()
		buf := make([]byte, 4096)
		answers := [][]byte{[]byte(grant), []byte("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}")}
		for i := 0; ; i++ {
			if _, err := c.Read(buf); err != nil { // each request arrives in one piece
				return
			}
			_, _ = c.Write(answers[i%2])
		}
	}()

	op, err := Lifecycle([]string{"http://" + l.Addr().String()}, "default", 64)(0)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	var failed error
	allocations := testing.AllocsPerRun(200, func() {
		if n, err := op(ctx); n != 1 || err != nil {
			failed = errors.Join(failed, err)
		}
	})
	if failed != nil || allocations >= 1 {
		t.Errorf("an operation makes %v allocations, error %v; want neither", allocations, failed)
	}
}
