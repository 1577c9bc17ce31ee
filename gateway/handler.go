package gateway

import (
	"bytes"
	"context"
	"io"
	"maps"
	"net/http"
	"runtime/debug"
	"sync/atomic"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway/internal/upstream"
)

// handling is one call of a guarded handler.
type handling struct {
	attempt client.Attempt
	mark    string       // see guardHeader
	action  atomic.Int64 // set by SetAction
	ended   chan struct{}
	thrown  any // the value that the handler panicked with; valid once ended is closed
}

type handlingKey struct{}

func handlingOf(ctx context.Context) *handling {
	h, _ := ctx.Value(handlingKey{}).(*handling)
	return h
}

// AttemptOf returns the attempt that a handler behind Guard.Middleware executes. ctx is
// the context of its request. ok is false if the request is not guarded.
func AttemptOf(ctx context.Context) (a client.Attempt, ok bool) {
	if h := handlingOf(ctx); h != nil {
		return h.attempt, true
	}
	return a, false
}

// SetAction lets a handler behind Guard.Middleware say what happens to its key, whatever
// status it answers with: Release if the effect certainly has not started, Fail if it
// has failed for good. Call it before the answer is written. It does not count if the
// handler panics, and does nothing if the request is not guarded.
func SetAction(ctx context.Context, a Action) {
	if a < Commit || a > Uncertain {
		a = Uncertain
	}
	if h := handlingOf(ctx); h != nil {
		h.action.Store(int64(a))
	}
}

// serve calls the next handler, and returns when its answer is complete. A handler that
// has flushed its whole answer may work on; its context then outlasts the claim.
func (u *run) serve(claimed context.Context) {
	h := u.handling
	if !u.rec.middleware { // the proxy ends with its answer
		u.handle(u.handed(claimed))
		u.thrown = h.thrown
		return
	}
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(claimed))
	defer context.AfterFunc(claimed, func() { cancel(context.Cause(claimed)) })()
	r := u.handed(ctx)
	h.ended = make(chan struct{})
	go func() {
		defer close(h.ended)
		defer cancel(nil)
		u.handle(r)
	}()
	select {
	case <-h.ended:
	case <-u.rec.complete:
	}
	if !u.rec.sealed {
		u.thrown = h.thrown
	}
}

// handle calls the next handler, and notes its panic.
func (u *run) handle(r *http.Request) {
	h := u.handling
	h.thrown = http.ErrAbortHandler // remains set after runtime.Goexit
	defer func() {
		if v := recover(); v != nil {
			if h.thrown = v; v != http.ErrAbortHandler {
				u.log().Error("the handler panicked", "rule", u.rule.Name, "panic", v, "stack", string(debug.Stack()))
			}
		}
	}()
	defer u.rec.cancelFlush()
	u.next.ServeHTTP(u.rec, r)
	h.thrown = nil
}

// linger waits for a handler that works on after its answer, and passes on its panic.
func (u *run) linger(w http.ResponseWriter) {
	if !u.rec.sealed {
		return
	}
	_ = http.NewResponseController(w).Flush()
	if <-u.handling.ended; u.handling.thrown != nil {
		panic(u.handling.thrown)
	}
}

// handed returns the request for the next handler, with its body and its own context.
func (u *run) handed(ctx context.Context) *http.Request {
	ctx = context.WithValue(context.WithValue(ctx, ruleKey{}, u.rule), handlingKey{}, u.handling)
	if !u.rec.middleware {
		ctx = upstream.WithCall(ctx, u.flight)
	}
	r := u.request().WithContext(ctx)
	if u.rec.middleware {
		r.Header = u.in.r.Header.Clone()
	} else {
		r.Header = maps.Clone(u.in.r.Header) // the proxy copies the values itself
	}
	// The body has been read completely, so these headers no longer apply.
	for _, name := range []string{"Expect", "Upgrade", "Http2-Settings", "Trailer"} {
		delete(r.Header, name)
	}
	delete(r.Header, guardHeader)
	if !u.ownCorrelation {
		r.Header.Set(correlationHeader, u.call.CorrelationID)
	}
	u.rule.sendEffect(r.Header, &u.handling.attempt)
	passSpan(ctx, r.Header)
	r.Trailer, r.TransferEncoding = nil, nil
	r.Body = io.NopCloser(bytes.NewReader(u.in.body))
	r.ContentLength = int64(len(u.in.body))
	if len(u.in.body) == 0 {
		r.Body = http.NoBody
	}
	// A later caller that gets the replay may not support the encodings that this one
	// accepts, and neither may a soft-fail rule.
	r.Header.Set("Accept-Encoding", "identity")
	return r
}
