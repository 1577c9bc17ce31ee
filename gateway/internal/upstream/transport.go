package upstream

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"
)

// transport sends requests to upstreams. It sends a request that may have an effect
// only once.
//
// net/http repeats a request automatically when a reused connection breaks before the
// answer, if it considers the request repeatable. That is a GET, or ANY method with an
// Idempotency-Key header, provided that it can send the body again. If the request has
// already taken effect, that causes a second effect. So a request that is not safe is
// sent without a GetBody, and with a body other than http.NoBody, even if it is
// empty. Then net/http never repeats it.
//
// A request never gets the leftover bytes of an earlier response on its connection
// (upstreamConn), nor a connection on which an earlier request may be unread.
//
// HTTP/1.1 only, and no proxy from the environment: both could decide to send a request
// again.
//
// A request that changes to another protocol has a connection of its own. So does a GET
// with a body: a service that does not read the body takes it for the next request on
// the connection, and that request would have bypassed the guard.
type transport struct {
	dialer dialer
	alone  *http.Transport // uses a new connection each time

	mu     sync.Mutex                        // guards pooled
	pooled map[time.Duration]*http.Transport // by how long they keep an idle connection
}

func newTransport(d dialer) *transport {
	t := &transport{dialer: d, alone: newBase(d, 0), pooled: map[time.Duration]*http.Transport{}}
	t.alone.DisableKeepAlives = true
	return t
}

// keeping returns the transport that keeps unused connections for so long.
func (t *transport) keeping(idle time.Duration) *http.Transport {
	if idle < 0 {
		return t.alone
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pooled[idle] == nil {
		t.pooled[idle] = newBase(t.dialer, idle)
	}
	return t.pooled[idle]
}

func newBase(d dialer, idle time.Duration) *http.Transport {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	return &http.Transport{
		DialContext:         d.plain,
		DialTLSContext:      d.secure,
		ReadBufferSize:      readBuffer,
		TLSNextProto:        map[string]func(string, *tls.Conn) http.RoundTripper{},
		Protocols:           protocols,
		MaxIdleConnsPerHost: 256,
		IdleConnTimeout:     idle,
		DisableCompression:  true, // answers are recorded byte for byte
	}
}

// closeIdle closes unused connections.
func (t *transport) closeIdle() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, over := range t.pooled {
		over.CloseIdleConnections()
	}
}

// once sends a request. If a reused connection was stale and certainly nothing was
// written, it tries a new one.
func (t *transport) once(req *http.Request, idle time.Duration) (*http.Response, error) {
	send := t.unguarded
	if CallOf(req.Context()) != nil {
		send = t.guarded
	}
	res, err := send(t.keeping(idle), req)
	if Unsent(err) && errors.Is(err, errStale) && req.Context().Err() == nil {
		return send(t.alone, req)
	}
	return res, err
}

// guarded tries once to send a guarded request.
func (t *transport) guarded(over *http.Transport, req *http.Request) (*http.Response, error) {
	f := CallOf(req.Context())
	ctx, idle := watch(req.Context(), f.Timeout)
	out := req.WithContext(ctx)
	frame(out, f.Body)
	res, err := exchange(over, out)
	if err != nil {
		if !Unsent(err) && errors.Is(context.Cause(ctx), ErrTimeout) {
			err = ErrTimeout
		}
		idle.stop()
		return nil, err
	}
	idle.reset()
	res.Body = &fedBody{ReadCloser: res.Body, ctx: ctx, idle: idle}
	return res, nil
}

// frame sets the body of a request in a form that cannot be sent twice.
func frame(out *http.Request, body []byte) {
	out.GetBody = nil
	out.Body = io.NopCloser(bytes.NewReader(body)) // of this type, it goes out in one write with the header
	out.ContentLength = int64(len(body))
	out.TransferEncoding = nil
	if len(body) == 0 {
		frameEmpty(out)
	}
}

// frameEmpty sets an empty body that net/http does not recognise as empty. For net/http
// a length of 0 with a body means an unknown length, which it would send in chunks, and
// not every server accepts those. "identity" prevents that. POST, PUT and PATCH should
// have a Content-Length (RFC 9110 section 8.6), so it is set here, in lower case
// because net/http removes the canonical name.
func frameEmpty(out *http.Request) {
	out.TransferEncoding = []string{"identity"}
	switch out.Method {
	case http.MethodPost, http.MethodPut, http.MethodPatch:
		out.Header = out.Header.Clone()
		out.Header["content-length"] = []string{"0"}
	}
}

// fedBody is the body of an answer. The upstream has not timed out as long as data
// arrives. The time that the reader needs to pass the data on does not count.
type fedBody struct {
	io.ReadCloser
	ctx  context.Context
	idle *idleTimer
}

func (b *fedBody) Read(p []byte) (int, error) {
	b.idle.reset()
	n, err := b.ReadCloser.Read(p)
	b.idle.pause()
	if err != nil && err != io.EOF {
		if errors.Is(context.Cause(b.ctx), ErrTimeout) {
			err = ErrTimeout
		}
		if f := CallOf(b.ctx); f != nil {
			f.Failed = err
		}
	}
	return n, err
}

func (b *fedBody) Close() error {
	b.idle.stop()
	return b.ReadCloser.Close()
}

// unguarded sends a request that passes through. It is streamed, and its context is the
// caller's. net/http must not repeat it either if it is not safe.
func (t *transport) unguarded(over *http.Transport, req *http.Request) (*http.Response, error) {
	bodiless := req.Body == nil || req.Body == http.NoBody
	if len(req.Header["Upgrade"]) > 0 || Safe(req.Method) && !bodiless {
		over = t.alone
	}
	out, body := req.WithContext(req.Context()), &streamed{body: req.Body}
	switch {
	case !bodiless:
		out.GetBody, out.Body = nil, body
	case !Safe(req.Method):
		frame(out, nil)
	}
	res, err := exchange(over, out)
	if Unsent(err) && !body.takeBack() {
		err = errors.Unwrap(err) // another try would lack the start of the body
	}
	return res, err
}

// Safe reports whether a method is defined to have no effect (RFC 9110 section 9.2.1).
func Safe(method string) bool {
	switch method {
	case http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace:
		return true
	}
	return false
}

// streamed lends a body to one try, and hides its type. The proxy closes the body.
type streamed struct {
	body   io.Reader
	decide sync.Once // by the first of Read and takeBack
	read   bool
}

func (s *streamed) Read(p []byte) (int, error) {
	if s.decide.Do(func() { s.read = true }); !s.read {
		return 0, http.ErrBodyReadAfterClose
	}
	return s.body.Read(p)
}

func (s *streamed) Close() error { return nil }

// takeBack reports whether the body is unread. If so, this try will never read it.
func (s *streamed) takeBack() bool {
	s.decide.Do(func() {})
	return !s.read
}

// Call is a guarded request on its way to the upstream: what the transport
// sends, and what it finds out.
type Call struct {
	Body    []byte
	Timeout time.Duration
	Proxied bool  // the response shows that a proxy is in front of the service; set like Failed
	Failed  error // why there is no complete answer; set only by the handler's goroutine
}

// ErrTimeout is the cause of a context that ended because the upstream was too slow.
var ErrTimeout = errors.New("the upstream did not respond in time")

type callKey struct{}

// WithCall marks the requests that have the returned context as guarded.
func WithCall(ctx context.Context, c *Call) context.Context {
	return context.WithValue(ctx, callKey{}, c)
}

// CallOf returns the Call of a guarded request's context, or nil.
func CallOf(ctx context.Context) *Call {
	f, _ := ctx.Value(callKey{}).(*Call)
	return f
}

// idleTimer cancels a context with ErrTimeout unless it is reset in time.
type idleTimer struct {
	timer *time.Timer
	limit time.Duration
	end   context.CancelCauseFunc
}

func watch(ctx context.Context, limit time.Duration) (context.Context, *idleTimer) {
	ctx, cancel := context.WithCancelCause(ctx)
	w := &idleTimer{limit: limit, end: cancel}
	w.timer = time.AfterFunc(limit, func() { cancel(ErrTimeout) })
	return ctx, w
}

func (w *idleTimer) reset() { w.timer.Reset(w.limit) }
func (w *idleTimer) pause() { w.timer.Stop() }

func (w *idleTimer) stop() {
	w.timer.Stop()
	w.end(nil)
}
