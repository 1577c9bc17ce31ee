package apicall

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/onced/onced/idem"
)

// lateResponseGrace is how long a request goes on after its try has timed out. Ending it would close its
// connection, and a node that is late would then get a handshake on top of the retry.
const lateResponseGrace = 3 * time.Second

// timeoutRemembered is how long after a timeout at an endpoint its single requests get
// lateResponseGrace. That takes a goroutine for each, which makes a lone caller about a tenth
// slower. Batches always get it, and so do requests to a crowded node.
const timeoutRemembered = time.Minute

// sendOnce makes one try at e with the timeout limit. deadline is how long the caller waits
// for the whole call.
func (c *Caller) sendOnce(
	ctx context.Context, e *endpoint, r *Request, deadline time.Time, limit time.Duration,
) (a *Response, err error) {
	if r.Method != http.MethodGet && e.liveness.isReplacedAsLeader() {
		return nil, wrapAsNotSentError(errDeposed)
	}
	if c.Connections > 0 {
		if limit, err = e.acquireConnectionSlot(ctx, r, c.Connections, limit); err != nil {
			return nil, err
		}
	}

	header := http.Header{
		"Accept":        {"application/json"},
		"User-Agent":    {"onced-go"},
		"Onced-Timeout": {serverSideDecisionTimeout(limit - r.Wait).String()},
	}
	if r.Claims || r.batch {
		header.Set(idem.DigestVersionHeader, idem.DigestVersion)
	}
	if r.Claims {
		c.ShowSpan(ctx, header)
		r.recordSentDeadline(c.logTime.setDeadlineHeader(header, deadline))
	}

	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if r.Wait == 0 && limit > suspectAfter {
		var stop func()
		ctx, stop = c.contextUntilLeaderReplaced(ctx, e)
		defer stop()
	}

	switch last := e.timedOut.Load(); {
	case c.Connections == 0: // the connections are those of the program's own transport
		a, err = c.exchangeHTTP(ctx, c.http, e.base, c.Token.get(c.Log), header, r)
	case r.batch || e.liveness.isCrowded() || last != nil && time.Since(*last) < timeoutRemembered:
		a, err = c.exchangeKeepingConnOnTimeout(ctx, e, header, *r)
	default:
		a, err = c.exchangeUntilContextEnds(ctx, e, header, r)
	}

	if err == nil {
		e.liveness.observeResponse(a)
	}
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		e.timedOut.Store(new(time.Now()))
	}
	return a, err
}

// withConnectedFlag returns the context for a request that ends with ctx. Nothing of the request is sent
// before connected is set.
func withConnectedFlag(ctx context.Context) (_ context.Context, connected *atomic.Bool) {
	connected = new(atomic.Bool)
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }}
	return httptrace.WithClientTrace(context.WithValue(ctx, requestDoneContextKey{}, ctx.Done()), trace), connected
}

// exchangeUntilContextEnds is exchangeHTTP for a request that ends with ctx. If it ends during the
// handshake, the error says that it was not sent. Otherwise all callers that a node could not let
// in would keep connecting, to abandon their claims.
func (c *Caller) exchangeUntilContextEnds(ctx context.Context, e *endpoint, header http.Header, r *Request) (*Response, error) {
	defer e.slots[r.connectionSlotKind()].release()
	traced, connected := withConnectedFlag(ctx)
	a, err := c.exchangeHTTP(traced, c.http, e.base, c.Token.get(c.Log), header, r)
	if err != nil && ctx.Err() != nil && !connected.Load() {
		err = wrapAsNotSentError(err)
	}
	return a, err
}

// exchangeKeepingConnOnTimeout is exchangeHTTP for a request that keeps its connection if ctx times
// out. If ctx is cancelled, the connection is closed: so the node sees that the caller has left.
func (c *Caller) exchangeKeepingConnOnTimeout(
	ctx context.Context, e *endpoint, header http.Header, r Request,
) (*Response, error) {
	var (
		resp *Response
		err  error
	)
	exchangeCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	traced, connected := withConnectedFlag(exchangeCtx)
	done := make(chan struct{})
	go func() {
		resp, err = c.exchangeHTTP(traced, c.http, e.base, c.Token.get(c.Log), header, &r)
		cancel()
		e.slots[r.connectionSlotKind()].release()
		close(done)
	}()

	select {
	case <-done:
		return resp, err
	case <-ctx.Done():
	}

	cause := context.Cause(ctx)
	if connected.Load() && errors.Is(cause, context.DeadlineExceeded) {
		late, stop := context.WithTimeout(c.goroutineGroup.ctx, lateResponseGrace)
		context.AfterFunc(late, cancel)
		context.AfterFunc(exchangeCtx, stop)
	} else {
		cancel()
		<-done
		if !connected.Load() {
			cause = wrapAsNotSentError(cause)
		}
	}
	return nil, &url.Error{Op: r.Method, URL: e.base + r.Path, Err: cause}
}
