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

// atMostOnceTransport sends requests to upstreams. It sends a request that may have an effect
// only once.
//
// net/http repeats a request automatically when a reused connection breaks before the
// response, if it considers the request repeatable. That is a GET, or ANY method with an
// Idempotency-Key header, provided that it can send the body again. If the request has
// already taken effect, that causes a second effect. So a request that is not safe is
// sent without a GetBody, and with a body other than http.NoBody, even if it is
// empty. Then net/http never repeats it.
//
// A request never gets the leftover bytes of an earlier response on its connection
// (safeReuseConn), nor a connection on which an earlier request may be unread.
//
// HTTP/1.1 only, and no proxy from the environment: both could decide to send a request
// again.
//
// A request that changes to another protocol has a connection of its own. So does a GET
// with a body: a service that does not read the body takes it for the next request on
// the connection, and that request would have bypassed the guard.
type atMostOnceTransport struct {
	dialer   dialer
	unpooled *http.Transport // uses a new connection each time

	mu     sync.Mutex                        // guards pooled
	pooled map[time.Duration]*http.Transport // by how long they keep an idle connection
}

func newAtMostOnceTransport(d dialer) *atMostOnceTransport {
	t := &atMostOnceTransport{dialer: d, unpooled: newHTTP1Transport(d, 0), pooled: map[time.Duration]*http.Transport{}}
	t.unpooled.DisableKeepAlives = true
	return t
}

// transportForIdleTimeout returns the transport that keeps unused connections for so long.
func (t *atMostOnceTransport) transportForIdleTimeout(idle time.Duration) *http.Transport {
	if idle < 0 {
		return t.unpooled
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pooled[idle] == nil {
		t.pooled[idle] = newHTTP1Transport(t.dialer, idle)
	}
	return t.pooled[idle]
}

func newHTTP1Transport(d dialer, idle time.Duration) *http.Transport {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	return &http.Transport{
		DialContext:         d.dialTCP,
		DialTLSContext:      d.dialTLS,
		ReadBufferSize:      readBufferSize,
		TLSNextProto:        map[string]func(string, *tls.Conn) http.RoundTripper{},
		Protocols:           protocols,
		MaxIdleConnsPerHost: 256,
		IdleConnTimeout:     idle,
		DisableCompression:  true, // responses are recorded byte for byte
	}
}

// closeIdle closes unused connections.
func (t *atMostOnceTransport) closeIdle() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, over := range t.pooled {
		over.CloseIdleConnections()
	}
}

// sendAtMostOnce sends a request. If a reused connection was stale and certainly nothing was
// written, it tries a new one.
func (t *atMostOnceTransport) sendAtMostOnce(req *http.Request, idle time.Duration) (*http.Response, error) {
	send := t.sendUnguarded
	if GuardedCallFromContext(req.Context()) != nil {
		send = t.sendGuarded
	}
	res, err := send(t.transportForIdleTimeout(idle), req)
	if IsUnsent(err) && errors.Is(err, errStale) && req.Context().Err() == nil {
		return send(t.unpooled, req)
	}
	return res, err
}

// sendGuarded tries once to send a guarded request.
func (t *atMostOnceTransport) sendGuarded(over *http.Transport, req *http.Request) (*http.Response, error) {
	call := GuardedCallFromContext(req.Context())
	ctx, idle := withIdleTimeout(req.Context(), call.Timeout)
	out := req.WithContext(ctx)
	setNonReplayableBody(out, call.Body)
	res, err := roundTripDetectingUnsent(over, out)
	if err != nil {
		if !IsUnsent(err) && errors.Is(context.Cause(ctx), ErrTimeout) {
			err = ErrTimeout
		}
		idle.stop()
		return nil, err
	}
	idle.reset()
	res.Body = &idleTimeoutBody{ReadCloser: res.Body, ctx: ctx, idle: idle}
	return res, nil
}

// setNonReplayableBody sets the body of a request in a form that cannot be sent twice.
func setNonReplayableBody(out *http.Request, body []byte) {
	out.GetBody = nil
	out.Body = io.NopCloser(bytes.NewReader(body)) // of this type, it goes out in one write with the header
	out.ContentLength = int64(len(body))
	out.TransferEncoding = nil
	if len(body) == 0 {
		setNonReplayableEmptyBody(out)
	}
}

// setNonReplayableEmptyBody sets an empty body that net/http does not recognise as empty. For net/http
// a length of 0 with a body means an unknown length, which it would send in chunks, and
// not every server accepts those. "identity" prevents that. POST, PUT and PATCH should
// have a Content-Length (RFC 9110 section 8.6), so it is set here, in lower case
// because net/http removes the canonical name.
func setNonReplayableEmptyBody(out *http.Request) {
	out.TransferEncoding = []string{"identity"}
	switch out.Method {
	case http.MethodPost, http.MethodPut, http.MethodPatch:
		out.Header = out.Header.Clone()
		out.Header["content-length"] = []string{"0"}
	}
}

// idleTimeoutBody is the body of a response. The upstream has not timed out as long as data
// arrives. The time that the reader needs to pass the data on does not count.
type idleTimeoutBody struct {
	io.ReadCloser
	ctx  context.Context
	idle *idleTimer
}

func (b *idleTimeoutBody) Read(p []byte) (int, error) {
	b.idle.reset()
	n, err := b.ReadCloser.Read(p)
	b.idle.pause()
	if err != nil && err != io.EOF {
		if errors.Is(context.Cause(b.ctx), ErrTimeout) {
			err = ErrTimeout
		}
		if call := GuardedCallFromContext(b.ctx); call != nil {
			call.Failed = err
		}
	}
	return n, err
}

func (b *idleTimeoutBody) Close() error {
	b.idle.stop()
	return b.ReadCloser.Close()
}

// sendUnguarded sends a request that passes through. It is streamed, and its context is the
// caller's. net/http must not repeat it either if it is not safe.
func (t *atMostOnceTransport) sendUnguarded(over *http.Transport, req *http.Request) (*http.Response, error) {
	bodiless := req.Body == nil || req.Body == http.NoBody
	if len(req.Header["Upgrade"]) > 0 || IsSafeMethod(req.Method) && !bodiless {
		over = t.unpooled
	}
	out, body := req.WithContext(req.Context()), &reusableIfUnreadBody{body: req.Body}
	if req.ContentLength > 0 {
		// The transport reads once more behind the last byte. If the response has begun by then, the
		// server has closed the body, and that read's error would cut the response off.
		body.body = io.LimitReader(req.Body, req.ContentLength)
	}
	switch {
	case !bodiless:
		out.GetBody, out.Body = nil, body
	case !IsSafeMethod(req.Method):
		setNonReplayableBody(out, nil)
	}
	res, err := roundTripDetectingUnsent(over, out)
	if IsUnsent(err) && !body.reclaimIfUnread() {
		err = errors.Unwrap(err) // another try would lack the start of the body
	}
	return res, err
}

// IsSafeMethod reports whether a method is defined to have no effect (RFC 9110 section 9.2.1).
func IsSafeMethod(method string) bool {
	switch method {
	case http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace:
		return true
	}
	return false
}

// reusableIfUnreadBody lends a body to one try, and hides its type. The proxy closes the body.
type reusableIfUnreadBody struct {
	body   io.Reader
	decide sync.Once // by the first of Read and reclaimIfUnread
	read   bool
}

func (b *reusableIfUnreadBody) Read(p []byte) (int, error) {
	if b.decide.Do(func() { b.read = true }); !b.read {
		return 0, http.ErrBodyReadAfterClose
	}
	return b.body.Read(p)
}

func (b *reusableIfUnreadBody) Close() error { return nil }

// reclaimIfUnread reports whether the body is unread. If so, this try will never read it.
func (b *reusableIfUnreadBody) reclaimIfUnread() bool {
	b.decide.Do(func() {})
	return !b.read
}

// GuardedCall is a guarded request on its way to the upstream: what the transport
// sends, and what it finds out.
type GuardedCall struct {
	Body    []byte
	Timeout time.Duration
	Proxied bool  // the response shows that a proxy is in front of the service; set like Failed
	Failed  error // why there is no complete response; set only by the handler's goroutine
}

// ErrTimeout is the cause of a context that ended because the upstream was too slow.
var ErrTimeout = errors.New("the upstream did not respond in time")

type guardedCallContextKey struct{}

// WithGuardedCall marks the requests that have the returned context as guarded.
func WithGuardedCall(ctx context.Context, c *GuardedCall) context.Context {
	return context.WithValue(ctx, guardedCallContextKey{}, c)
}

// GuardedCallFromContext returns the GuardedCall of a guarded request's context, or nil.
func GuardedCallFromContext(ctx context.Context) *GuardedCall {
	call, _ := ctx.Value(guardedCallContextKey{}).(*GuardedCall)
	return call
}

// idleTimer cancels a context with ErrTimeout unless it is reset in time.
type idleTimer struct {
	timer *time.Timer
	limit time.Duration
	end   context.CancelCauseFunc
}

func withIdleTimeout(ctx context.Context, limit time.Duration) (context.Context, *idleTimer) {
	ctx, cancel := context.WithCancelCause(ctx)
	t := &idleTimer{limit: limit, end: cancel}
	t.timer = time.AfterFunc(limit, func() { cancel(ErrTimeout) })
	return ctx, t
}

func (t *idleTimer) reset() { t.timer.Reset(t.limit) }
func (t *idleTimer) pause() { t.timer.Stop() }

func (t *idleTimer) stop() {
	t.timer.Stop()
	t.end(nil)
}
