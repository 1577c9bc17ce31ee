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
	"github.com/onced/onced/gateway/internal/recording"
	"github.com/onced/onced/gateway/internal/upstream"
)

// handlerCall is one call of a guarded handler.
type handlerCall struct {
	attempt    client.Attempt
	mark       string       // see recording.GuardHeader
	action     atomic.Int64 // set by SetAction
	returned   atomic.Bool  // the handler has returned or panicked
	response   *recording.Captured
	ended      chan struct{}
	panicValue any // the value that the handler panicked with; valid once ended is closed
}

type handlerCallContextKey struct{}

func handlerCallFromContext(ctx context.Context) *handlerCall {
	h, _ := ctx.Value(handlerCallContextKey{}).(*handlerCall)
	return h
}

// AttemptOf returns the attempt that a handler behind Guard.Middleware executes. ctx is
// the context of its request. ok is false if the request is not guarded, and once its handler
// has returned: a goroutine that keeps ctx must not send that attempt's effect id for other work.
func AttemptOf(ctx context.Context) (a client.Attempt, ok bool) {
	if h := handlerCallFromContext(ctx); h != nil && !h.returned.Load() {
		return h.attempt, true
	}
	return a, false
}

// SetAction lets a handler behind Guard.Middleware say what happens to its key, whatever
// status it responds with: Release if the effect certainly has not started, Fail if it
// has failed for good. Call it before the response is written. It does not count if the
// handler panics, and does nothing if the request is not guarded. It overrides the header Onced-Action.
func SetAction(ctx context.Context, a Action) {
	if a < Commit || a > Uncertain {
		a = Uncertain
	}
	if h := handlerCallFromContext(ctx); h != nil {
		h.action.Store(int64(a))
	}
}

// runHandlerUntilResponse calls the next handler, and returns when its response is complete. A handler that
// has flushed its whole response may work on; its context then outlasts the claim.
func (run *guardedRequestRun) runHandlerUntilResponse(claimed context.Context) {
	h := run.handlerCall
	if !run.middleware { // the proxy ends with its response
		run.callHandlerAndRecover(run.buildHandlerRequest(claimed))
		run.panicValue = h.panicValue
		return
	}
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(claimed))
	defer context.AfterFunc(claimed, func() { cancel(context.Cause(claimed)) })()
	r := run.buildHandlerRequest(ctx)
	h.ended = make(chan struct{})
	go func() {
		defer close(h.ended)
		defer cancel(nil)
		run.callHandlerAndRecover(r)
	}()
	select {
	case <-h.ended:
	case <-run.recorder.WhenSealed():
	}
	if !run.recorder.IsSealed() {
		run.panicValue = h.panicValue
	}
}

// callHandlerAndRecover calls the next handler, and stores the value of its panic.
func (run *guardedRequestRun) callHandlerAndRecover(r *http.Request) {
	h := run.handlerCall
	h.panicValue = http.ErrAbortHandler // remains set after runtime.Goexit
	defer func() {
		if v := recover(); v != nil {
			if h.panicValue = v; v != http.ErrAbortHandler {
				run.logger().Error("the handler panicked", "rule", run.rule.Name, "panic", v, "stack", string(debug.Stack()))
			}
		}
	}()
	defer run.recorder.CancelDelayedFlush()
	defer h.returned.Store(true)
	run.next.ServeHTTP(run.recorder, r)
	h.panicValue = nil
}

// waitForHandlerToReturn waits for a handler that works on after its response, and passes on its panic.
func (run *guardedRequestRun) waitForHandlerToReturn(w http.ResponseWriter) {
	if !run.recorder.IsSealed() {
		return
	}
	_ = http.NewResponseController(w).Flush()
	if <-run.handlerCall.ended; run.handlerCall.panicValue != nil {
		panic(run.handlerCall.panicValue)
	}
}

// buildHandlerRequest returns the request for the next handler, with its body and its own context.
func (run *guardedRequestRun) buildHandlerRequest(ctx context.Context) *http.Request {
	ctx = context.WithValue(context.WithValue(ctx, ruleContextKey{}, run.rule), handlerCallContextKey{}, run.handlerCall)
	if !run.middleware {
		ctx = upstream.WithGuardedCall(ctx, run.upstreamCall)
	}

	r := run.requestWithRecordedPathSpelling().WithContext(ctx)
	if run.middleware {
		r.Header = run.in.HTTP.Header.Clone()
	} else {
		r.Header = maps.Clone(run.in.HTTP.Header) // the proxy copies the values itself
	}

	// The body has been read completely, so these headers no longer apply.
	for _, name := range []string{"Expect", "Upgrade", "Http2-Settings", "Trailer"} {
		delete(r.Header, name)
	}
	delete(r.Header, recording.GuardHeader)
	if run.rule.ActionHeader { // a service that mirrors headers would let the caller name the outcome
		deleteActionHeader(r.Header)
	}
	if !run.keepsCorrelationHeader {
		r.Header.Set(recording.CorrelationHeader, run.call.CorrelationID)
	}
	run.rule.setEffectIDHeaders(r.Header, &run.handlerCall.attempt)
	injectTraceHeaders(ctx, r.Header)

	r.Trailer, r.TransferEncoding = nil, nil
	r.Body = io.NopCloser(bytes.NewReader(run.in.Body))
	r.ContentLength = int64(len(run.in.Body))
	if len(run.in.Body) == 0 {
		r.Body = http.NoBody
	}

	// A later caller that gets the replay may not support the encodings that this one
	// accepts, and neither may a soft-fail rule.
	r.Header.Set("Accept-Encoding", "identity")
	return r
}
