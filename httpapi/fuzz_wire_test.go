package httpapi

import (
	"bufio"
	"context"
	"encoding/json/jsontext"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/lab/testio"
)

// duplexPipeConn is the server's end of two pipes, one for each direction. So a client can
// close its half and still read, as with TCP.
type duplexPipeConn struct {
	in, out net.Conn
	methods []string // of the requests that reached the handler, in order
}

func (c *duplexPipeConn) Read(b []byte) (int, error) { return c.in.Read(b) }

func (c *duplexPipeConn) Write(b []byte) (int, error) { return c.out.Write(b) }

func (c *duplexPipeConn) Close() error { return errors.Join(c.in.Close(), c.out.Close()) }

func (c *duplexPipeConn) LocalAddr() net.Addr { return c.in.LocalAddr() }

func (c *duplexPipeConn) RemoteAddr() net.Addr { return c.in.RemoteAddr() }

func (c *duplexPipeConn) SetReadDeadline(t time.Time) error { return c.in.SetReadDeadline(t) }

func (c *duplexPipeConn) SetWriteDeadline(t time.Time) error { return c.out.SetWriteDeadline(t) }

func (c *duplexPipeConn) SetDeadline(t time.Time) error {
	return errors.Join(c.in.SetDeadline(t), c.out.SetDeadline(t))
}

type connContextKey struct{}

// startWireFuzzServer runs the product's HTTP server on a listener of pipes.
func startWireFuzzServer(tb testing.TB) *testio.PipeListener {
	node := newFakeNode()
	node.noWait = true
	api := New(Options{Node: node})
	srv := NewHTTPServer(api)
	srv.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := r.Context().Value(connContextKey{}).(*duplexPipeConn)
		c.methods = append(c.methods, r.Method)
		api.ServeHTTP(w, r)
	})
	srv.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		return context.WithValue(ctx, connContextKey{}, c)
	}
	l := testio.NewPipeListener()
	done := make(chan error, 1)
	go func() { done <- srv.Serve(l) }()
	tb.Cleanup(func() {
		srv.Close()
		if err := nodetest.Receive(tb, done); !errors.Is(err, http.ErrServerClosed) {
			tb.Errorf("Serve after Close = %v, want http.ErrServerClosed", err)
		}
	})
	return l
}

// FuzzWire writes arbitrary bytes to the HTTP server, including its parser and limits. The result
// is a sequence of complete responses. Each of them is a response of this API, or one of the few
// that net/http sends itself.
func FuzzWire(f *testing.F) {
	const body = `{"key":"wire-key-0001","request":{"a":[1,2.50]},"lease":"1s"}`
	post := "POST /v1/namespaces/default/reserve HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n"
	for _, s := range []string{
		"GET /readyz HTTP/1.1\r\nHost: x\r\n\r\nHEAD / HTTP/1.1\r\nHost: x\r\n\r\nDELETE /v1/namespaces/x HTTP/1.1\r\nHost: x\r\n\r\n",
		post + "Content-Length: 62\r\n\r\n" + body + "GET /v1/namespaces/default/records/wire-key-0001 HTTP/1.1\r\nHost: x\r\n\r\n",
		post + "Content-Length: 62\r\nTransfer-Encoding: chunked\r\n\r\n3e\r\n" + body + "\r\n0\r\n\r\n",
		post + "Transfer-Encoding: chunked\r\nTrailer: Idempotency-Key\r\n\r\n3e;x=y\r\n" + body + "\r\n0\r\nIdempotency-Key: other-key-0001\r\n\r\n",
		post + "Expect: 100-continue\r\nContent-Length: 62\r\n\r\n" + body,
		post + "Expect: the unexpected\r\nContent-Length: 62\r\n\r\n" + body,
		post + "Content-Length: 100\r\n\r\n" + body,
		post + "Content-Length: 62\r\nContent-Length: 2\r\n\r\n" + body,
		post + "Connection: close, Idempotency-Key\r\nIdempotency-Key: wire-key-0002\r\nContent-Length: 2\r\n\r\n{}",
		post + "Idempotency-Key: wire-key-0002\r\nIdempotency-Key: wire-key-0003\r\nContent-Length: 2\r\n\r\n{}",
		post + "Transfer-Encoding: gzip\r\n\r\n" + body,
		"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "GET / HTTP/1.0\r\n\r\n", "GET / HTTP/9.9\r\nHost: x\r\n\r\n", "CONNECT x:1 HTTP/1.1\r\nHost: x\r\n\r\n",
		"GET /v1//namespaces/../stats HTTP/1.1\r\nHost: x\r\n\r\n", "OPTIONS * HTTP/1.1\r\nHost: x\r\n\r\n", "GET / HTTP/1.1\r\nHost: x\r\nA: \x00\r\n\r\n",
	} {
		f.Add([]byte(s))
	}

	l := startWireFuzzServer(f)
	f.Fuzz(func(t *testing.T, raw []byte) {
		if len(raw) > 8<<10 {
			t.Skip("headers beyond the limit") // headers beyond the limit take net/http half a second each
		}

		clientWriter, in := net.Pipe()
		out, clientReader := net.Pipe()
		defer clientReader.Close()
		conn := &duplexPipeConn{in: in, out: out}
		l.Connect(conn)
		_ = clientReader.SetReadDeadline(time.Now().Add(nodetest.WaitLimit))
		go func() {
			_, _ = clientWriter.Write(raw) // the server may close the connection early
			clientWriter.Close()
		}()
		responses, err := io.ReadAll(clientReader)
		if err != nil {
			t.Fatalf("reading until the server closes: %v, after %q", err, responses)
		}

		// The pipe is closed, so nothing uses conn.methods any more.
		methods := conn.methods
		r := bufio.NewReader(strings.NewReader(string(responses)))
		for {
			if _, err := r.Peek(1); err == io.EOF {
				break
			}

			req := &http.Request{Method: http.MethodGet}
			if len(methods) > 0 {
				req.Method = methods[0]
			}
			res, err := http.ReadResponse(r, req)
			if err != nil {
				t.Fatalf("malformed response: %v in %q", err, responses)
			}
			b, err := io.ReadAll(res.Body)
			if err != nil {
				t.Fatalf("incomplete response body: %v in %q", err, responses)
			}

			ours := res.Header.Get("X-Correlation-ID") != ""
			ct := res.Header.Get("Content-Type")
			switch {
			case res.StatusCode < 200:
				continue
			case !ours:
				// Sent by net/http before any handler runs, for something malformed or
				// too long, or for an expectation, encoding or version that it does not
				// support.
				switch res.StatusCode {
				case 400, 417, 431, 501, 505:
				default:
					t.Fatalf("net/http itself responds with %d, want 400, 417, 431, 501 or 505: %q",
						res.StatusCode, responses)
				}
				continue
			case len(methods) == 0:
				t.Fatalf("the API sent more responses than it got requests: %q", responses)
			case res.StatusCode >= 500 && res.StatusCode != 503, res.StatusCode >= 300 && res.StatusCode < 400:
				t.Fatalf("%s: status = %d, want no redirect and no 5xx but 503: %q",
					req.Method, res.StatusCode, responses)
			case req.Method == http.MethodHead:
			case res.StatusCode >= 400 && ct != "application/problem+json":
				t.Fatalf("status %d has Content-Type %q, want application/problem+json: %q",
					res.StatusCode, ct, responses)
			case strings.Contains(ct, "json") && !jsontext.Value(b).IsValid():
				t.Fatalf("the body is not valid JSON: %q", b)
			}
			methods = methods[1:]
		}
	})
}
