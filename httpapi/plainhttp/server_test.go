package plainhttp

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/onced/onced/internal/lab/nodetest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction(nodetest.HTTPLinger)) }

// sampleResponsesHandler is a handler with a response of each kind.
var sampleResponsesHandler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/nothing":
	case "/created":
		w.Header().Set("Content-Type", "application/json")
		w.Header()["Etag"] = []string{`"1"`}
		w.Header().Add("X-Many", "1")
		w.Header().Add("X-Many", "2")
		w.WriteHeader(http.StatusCreated)
		w.Header().Set("X-Late", "too late")
		w.WriteHeader(http.StatusTeapot) // only the first status counts
		b, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, `{"got":%q}`, b)
	case "/none":
		w.WriteHeader(http.StatusNoContent)
	case "/problem":
		w.Header().Set("Content-Type", "application/problem+json")
		w.Header().Set("Retry-After", "1\r\nX-Evil: 1")
		w.WriteHeader(http.StatusServiceUnavailable)
		_, _ = w.Write([]byte("{}"))
	case "/odd":
		w.WriteHeader(299)
	case "/sniffed":
		_, _ = w.Write([]byte("<html>"))
	case "/large":
		_, _ = w.Write(make([]byte, 300<<10))
	case "/last":
		w.Header().Set("Connection", "close")
		_, _ = w.Write([]byte("bye"))
	case "/panic":
		panic("for the test")
	}
})

// startTestServer serves h through plainhttp, or through net/http alone.
func startTestServer(t *testing.T, h http.Handler, netHTTPOnly bool, set ...func(*http.Server)) (addr string, s *Server) {
	t.Helper()
	// Not port 0: after a shutdown, the kernel could give that port to another test.
	l, err := net.Listen("tcp", nodetest.Address(nodetest.FreePorts(t, 1)))
	if err != nil {
		t.Fatal(err)
	}
	hs := &http.Server{Handler: h, ErrorLog: log.New(io.Discard, "", 0), ReadHeaderTimeout: 5 * time.Second, IdleTimeout: time.Minute}
	for _, f := range set {
		f(hs)
	}
	s = New(hs)
	served := make(chan error, 1)
	go func() {
		if netHTTPOnly {
			served <- hs.Serve(l)
		} else {
			served <- s.Serve(l)
		}
	}()
	t.Cleanup(func() {
		_ = s.Close()
		nodetest.Receive(t, served)
	})
	return l.Addr().String(), s
}

func dialServer(t *testing.T, addr string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	_ = c.SetDeadline(time.Now().Add(nodetest.WaitLimit))
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func waitFor(t *testing.T, what string, ok func() bool) {
	t.Helper()
	patience, cancel := nodetest.WithElasticTimeout(context.Background(), 20*time.Second)
	defer cancel()
	for ; !ok(); time.Sleep(time.Millisecond) { // pause between two checks
		if patience.Err() != nil {
			t.Fatalf("timed out waiting for %s", what)
		}
	}
}

// activeDisconnectWatcher returns the watcher of the one call that is watched, or nil.
func (s *Server) activeDisconnectWatcher() (w *disconnectWatcher) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		c.mu.Lock()
		if c.watcher != nil {
			w = c.watcher
		}
		c.mu.Unlock()
	}
	return w
}

// readResponseAsText returns a response as text, without its date and without its length, which net/http leaves
// out of large ones.
func readResponseAsText(t *testing.T, in *bufio.Reader, method string) string {
	t.Helper()
	r, err := http.ReadResponse(in, &http.Request{Method: method})
	if err != nil {
		return "no response"
	}
	b, err := io.ReadAll(r.Body)
	if err != nil {
		t.Error(err)
	}
	if _, err := http.ParseTime(r.Header.Get("Date")); err != nil && r.StatusCode < 400 {
		t.Errorf("the response has no valid Date header: %v", err)
	}
	r.Header.Del("Date")
	r.Header.Del("Content-Length")
	return fmt.Sprintf("%s %s %v %q close=%v", r.Proto, r.Status, r.Header, b, r.Close)
}

// The same handler gives the same responses through plainhttp and net/http, however the bytes of
// the requests arrive.
func TestResponsesAreThoseOfNetHTTP(t *testing.T) {
	t.Parallel()
	plainAddr, _ := startTestServer(t, sampleResponsesHandler, false)
	netHTTPAddr, _ := startTestServer(t, sampleResponsesHandler, true)

	calls := []struct{ method, request string }{}
	for _, path := range []string{"nothing", "created", "none", "problem", "odd", "sniffed", "large", "missing", "last", "panic"} {
		calls = append(calls,
			struct{ method, request string }{"POST", "POST /" + path + " HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\n\r\nhello"},
			struct{ method, request string }{"GET", "GET /" + path + " HTTP/1.1\r\nhost: a\r\n\r\n"},
			struct{ method, request string }{"HEAD", "HEAD /" + path + " HTTP/1.1\r\nHost: a\r\n\r\n"})
	}

	for _, c := range calls {
		// Twice on one connection, and the second time byte by byte.
		responsesOf := func(addr string) (all []string) {
			conn := dialServer(t, addr)
			in := bufio.NewReader(conn)
			_, _ = io.WriteString(conn, c.request)
			all = append(all, readResponseAsText(t, in, c.method))
			for i := range len(c.request) {
				_, _ = io.WriteString(conn, c.request[i:i+1])
			}
			return append(all, readResponseAsText(t, in, c.method))
		}
		got, want := responsesOf(plainAddr), responsesOf(netHTTPAddr)
		for i := range got {
			if got[i] != want[i] {
				t.Errorf("%.80q, response %d =\n%.300s\nwant that of net/http:\n%.300s", c.request, i, got[i], want[i])
			}
		}
	}

	for name, b := range nonPlainRequests {
		responseOf := func(addr string) string {
			conn := dialServer(t, addr)
			_, _ = io.WriteString(conn, b)
			_ = conn.(*net.TCPConn).CloseWrite()
			method, _, _ := strings.Cut(b, " ")
			return readResponseAsText(t, bufio.NewReader(conn), method)
		}
		if got, want := responseOf(plainAddr), responseOf(netHTTPAddr); got != want {
			t.Errorf("%s: response =\n%.300s\nwant that of net/http:\n%.300s", name, got, want)
		}
	}
}

// Requests that arrive in one packet are served in order, even if net/http serves the last one.
func TestPipelinedRequestsAreServedInOrder(t *testing.T) {
	t.Parallel()
	addr, _ := startTestServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		fmt.Fprint(w, r.URL.RequestURI(), " ", string(b))
	}), false)
	conn := dialServer(t, addr)
	var all strings.Builder
	for i := range 20 {
		fmt.Fprintf(&all, "POST /%d HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\n%02d", i, i)
	}
	all.WriteString("GET /last?x=1 HTTP/1.1\r\nHost: a\r\n\r\nGET /after HTTP/1.1\r\nHost: a\r\n\r\n")
	_, _ = io.WriteString(conn, all.String())
	in := bufio.NewReader(conn)
	for i := range 20 {
		if got, want := readResponseAsText(t, in, "POST"), fmt.Sprintf("%q", fmt.Sprintf("/%d %02d", i, i)); !strings.Contains(got, want) {
			t.Fatalf("response to a pipelined POST = %s, want the body %s", got, want)
		}
	}
	for _, want := range []string{`"/last?x=1 "`, `"/after "`} {
		if got := readResponseAsText(t, in, "GET"); !strings.Contains(got, want) {
			t.Fatalf("pipelined response after the handover to net/http = %s, want the body %s", got, want)
		}
	}
}

// An empty line after a POST is skipped, as net/http does. What a handler sets in one
// request is not in the next one.
func TestTrailingCRLFAndParsedFormDoNotAffectTheNextRequest(t *testing.T) {
	t.Parallel()
	addr, _ := startTestServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = r.ParseForm()
		fmt.Fprint(w, r.Form.Get("a"))
	}), false)
	conn := dialServer(t, addr)
	in := bufio.NewReader(conn)
	const post = "POST / HTTP/1.1\r\nHost: a\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: 3\r\n\r\na=%d\r\n"
	for i := range 3 {
		fmt.Fprintf(conn, post, i)
		if got := readResponseAsText(t, in, "POST"); !strings.Contains(got, fmt.Sprintf(`"%d"`, i)) {
			t.Fatalf("response to the form a=%d is %s, want that value as its body", i, got)
		}
	}
	fmt.Fprintf(conn, post, 3)
	_, _ = io.WriteString(conn, "GET /?a=4 HTTP/1.1\r\nHost: a\r\n\r\n")
	for _, want := range []string{`"3"`, `"4"`} {
		if got := readResponseAsText(t, in, "GET"); !strings.Contains(got, want) {
			t.Fatalf("pipelined response around an empty line = %s, want the body %s", got, want)
		}
	}
}

// A caller that disconnects during a shutdown also ends the context of its call.
func TestDisconnectDuringShutdownCancelsTheCall(t *testing.T) {
	t.Parallel()
	began, over := make(chan struct{}), make(chan struct{})
	addr, s := startTestServer(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		close(began)
		<-r.Context().Done()
		close(over)
	}), false)
	conn := dialServer(t, addr)
	_, _ = io.WriteString(conn, "GET / HTTP/1.1\r\nHost: a\r\n\r\n")
	nodetest.Receive(t, began)
	done := make(chan error, 1)
	go func() { done <- s.Shutdown(t.Context()) }()
	waitFor(t, "the shutdown to begin", s.closing.Load)
	_ = conn.Close()
	select {
	case <-over:
	case <-time.After(nodetest.WaitLimit):
		t.Fatal("the call's context did not end when its caller disconnected during the shutdown")
	}
	if err := nodetest.Receive(t, done); err != nil {
		t.Fatal(err)
	}
}

// A caller that disconnects ends the context of its call. One that only sends its next request does
// not, and gets both responses.
func TestDisconnectCancelsTheCallButPipeliningDoesNot(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	began, over := make(chan struct{}), make(chan error, 1)
	release := make(chan struct{})
	addr, s := startTestServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/long" {
			return
		}
		began <- struct{}{}
		select {
		case <-r.Context().Done():
		case <-release:
		}
		over <- r.Context().Err()
	}), false)
	const long = "GET /long HTTP/1.1\r\nHost: a\r\n\r\n"
	conn := dialServer(t, addr)
	// Without calls the watch pauses, so this call has to wake it.
	waitFor(t, "the watch for disconnects to pause", s.watchPaused.Load)
	_, _ = io.WriteString(conn, long)
	nodetest.Receive(t, began)
	_ = conn.Close()
	if err := nodetest.Receive(t, over); err != context.Canceled {
		t.Fatalf("context after the caller disconnected: Err = %v, want Canceled", err)
	}

	conn = dialServer(t, addr)
	in := bufio.NewReader(conn)
	_, _ = io.WriteString(conn, long)
	nodetest.Receive(t, began)
	var w *disconnectWatcher
	waitFor(t, "a disconnect watcher for the long call",
		func() bool { w = s.activeDisconnectWatcher(); return w != nil })
	_, _ = io.WriteString(conn, "GET /next HTTP/1.1\r\nHost: a\r\n\r\n")
	nodetest.Receive(t, w.done) // it has read the beginning of the next request
	release <- struct{}{}
	if err := nodetest.Receive(t, over); err != nil {
		t.Fatalf("context after the caller sent its next request: Err = %v, want nil", err)
	}
	for range 2 {
		if got := readResponseAsText(t, in, "GET"); !strings.HasPrefix(got, "HTTP/1.1 200") {
			t.Fatalf("response to a watched call or the one pipelined behind it = %s, want 200", got)
		}
	}

	_, _ = io.WriteString(conn, long)
	nodetest.Receive(t, began)
	waitFor(t, "a disconnect watcher for the next long call", func() bool { return s.activeDisconnectWatcher() != nil })
	release <- struct{}{}
	nodetest.Receive(t, over)
	readResponseAsText(t, in, "GET")
	_, _ = io.WriteString(conn, "GET /next HTTP/1.1\r\nHost: a\r\n\r\n")
	if got := readResponseAsText(t, in, "GET"); !strings.HasPrefix(got, "HTTP/1.1 200") {
		t.Fatalf("response after a watched call = %s, want 200", got)
	}
}

// A shutdown closes idle connections at once. Connections with a call are closed after the
// response, which has Connection: close.
func TestShutdownClosesIdleConnectionsAndFinishesCalls(t *testing.T) {
	t.Parallel()
	began, release := make(chan struct{}), make(chan struct{})
	addr, s := startTestServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/long" {
			close(began)
			nodetest.Receive(t, release)
		}
	}), false)

	idle, busy := dialServer(t, addr), dialServer(t, addr)
	_, _ = io.WriteString(idle, "GET / HTTP/1.1\r\nHost: a\r\n\r\n")
	idleIn := bufio.NewReader(idle)
	readResponseAsText(t, idleIn, "GET")
	_, _ = io.WriteString(busy, "GET /long HTTP/1.1\r\nHost: a\r\n\r\n")
	nodetest.Receive(t, began)

	short, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := s.Shutdown(short); err != context.DeadlineExceeded {
		t.Fatalf("Shutdown with a call in progress = %v, want DeadlineExceeded", err)
	}
	if _, err := idleIn.ReadByte(); err != io.EOF {
		t.Errorf("reading the idle connection after Shutdown: error = %v, want EOF", err)
	}

	done := make(chan error, 1)
	go func() { done <- s.Shutdown(t.Context()) }()
	close(release)
	if got := readResponseAsText(t, bufio.NewReader(busy), "GET"); !strings.HasSuffix(got, "close=true") {
		t.Errorf("response during the shutdown = %s, want Connection: close", got)
	}
	if err := nodetest.Receive(t, done); err != nil {
		t.Error(err)
	}

	if c, err := net.Dial("tcp", addr); err == nil {
		_ = c.Close()
		t.Error("the server still accepts connections after Shutdown")
	}
}

// The response has no Connection: close, and its connection was not idle at the shutdown.
func TestShutdownFinishesAResponseThatIsBeingSent(t *testing.T) {
	t.Parallel()
	s := New(&http.Server{Handler: sampleResponsesHandler})
	caller, served := net.Pipe() // a write lasts until all of it is read
	defer caller.Close()
	_ = caller.SetDeadline(time.Now().Add(nodetest.WaitLimit))
	c := newConn(s, t.Context(), &connSlot{server: s, conn: served})
	if !s.trackConn(c) {
		t.Fatal("the connection was refused")
	}
	go c.serve()
	_, _ = io.WriteString(caller, "GET / HTTP/1.1\r\nHost: a\r\n\r\n")
	if _, err := caller.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	over, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.Shutdown(over); err != context.Canceled {
		t.Fatalf("Shutdown while a response is being sent = %v, want Canceled", err)
	}
	if rest, err := io.ReadAll(caller); err != nil || !strings.Contains(string(rest), "\r\n\r\n") {
		t.Fatalf("rest of the response after Shutdown = %q, %v, want all of it and a closed connection", rest, err)
	}
	if err := s.Shutdown(t.Context()); err != nil {
		t.Error(err)
	}
}

// A connection that sends nothing, or nothing more, is closed after the timeout. net/http responds
// to an incomplete request.
func TestStalledConnectionsAreClosedAfterTheirTimeout(t *testing.T) {
	t.Parallel()
	addr, _ := startTestServer(t, sampleResponsesHandler, false, func(s *http.Server) {
		s.ReadHeaderTimeout, s.IdleTimeout = 100*time.Millisecond, 150*time.Millisecond
	})
	for name, sent := range map[string]string{
		"nothing": "", "a request": "GET / HTTP/1.1\r\nHost: a\r\n\r\n", "half a head": "GET / HTTP/1.1\r\nHo",
		"half a body": "POST /created HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\n\r\nhel",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			conn := dialServer(t, addr)
			_, _ = io.WriteString(conn, sent)
			if name == "half a body" {
				_ = conn.(*net.TCPConn).CloseWrite() // the handler limits how long it waits
			}
			// The connection is reset if bytes arrive after the server has closed it.
			if _, err := io.ReadAll(conn); err != nil && !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("the server did not close the connection after its timeout: %v", err)
			}
		})
	}
}

// Many callers at once; some disconnect and others arrive.
func TestConcurrentCallersGetTheirOwnResponses(t *testing.T) {
	t.Parallel()
	addr, _ := startTestServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		_, _ = w.Write(append([]byte(r.Header.Get("X-Me")+" "), b...))
	}), false)
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 4}}
	t.Cleanup(client.CloseIdleConnections)

	var callers sync.WaitGroup
	for i := range 16 {
		callers.Go(func() {
			for k := range 100 {
				want := fmt.Sprintf("%d-%d %s", i, k, strings.Repeat("x", k*50))
				req, _ := http.NewRequest("POST", "http://"+addr+"/x", strings.NewReader(strings.Repeat("x", k*50)))
				req.Header.Set("X-Me", fmt.Sprintf("%d-%d", i, k))
				resp, err := client.Do(req)
				if err != nil {
					t.Error(err)
					return
				}
				b, _ := io.ReadAll(resp.Body)
				_ = resp.Body.Close()
				if string(b) != want {
					t.Errorf("echoed header and body = %.40q, want %.40q", b, want)
				}
			}
		})
	}
	callers.Wait()
}
