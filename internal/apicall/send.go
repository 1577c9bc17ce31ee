package apicall

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"sync/atomic"
	"time"
)

// lateAnswer is how long a request goes on after its try has timed out. Ending it would close its
// connection, and a node that is late would then get a handshake on top of the retry.
const lateAnswer = 3 * time.Second

// lateRemembered is how long single requests do that after a timeout at their endpoint. It takes a
// goroutine for each, which makes a lone caller about a tenth slower. Batches always do it, and so do
// requests to a crowded node.
const lateRemembered = time.Minute

// send makes one try at e with the timeout limit. deadline is how long the caller waits
// for the whole call.
func (s *Caller) send(ctx context.Context, e *endpoint, r *Request, deadline time.Time, limit time.Duration) (a *Answer, err error) {
	if r.Method != http.MethodGet && e.liveness.isDeposed() {
		return nil, stayed(errDeposed)
	}
	if s.Connections > 0 {
		if limit, err = e.takeSlot(ctx, r, s.Connections, limit); err != nil {
			return nil, err
		}
	}
	header := http.Header{"Accept": {"application/json"}, "User-Agent": {"onced-go"}, "Onced-Timeout": {nodeTimeout(limit - r.Wait).String()}}
	if r.Claims {
		s.ShowSpan(ctx, header)
		r.sentUntil(s.logTime.stamp(header, deadline))
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if r.Wait == 0 && limit > suspectAfter {
		var stop func()
		ctx, stop = s.untilDeposed(ctx, e)
		defer stop()
	}
	switch last := e.timedOut.Load(); {
	case s.Connections == 0: // the connections are those of the program's own transport
		a, err = s.exchange(ctx, s.http, e.base, s.Token.get(s.Log), header, r)
	case r.batch || e.liveness.isCrowded() || last != nil && time.Since(*last) < lateRemembered:
		a, err = s.outliving(ctx, e, header, *r)
	default:
		a, err = s.direct(ctx, e, header, r)
	}
	if err == nil {
		e.liveness.hear(a)
	}
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		e.timedOut.Store(new(time.Now()))
	}
	return a, err
}

// watched returns the context for a request that ends with ctx. Nothing of the request is sent
// before connected is set.
func watched(ctx context.Context) (_ context.Context, connected *atomic.Bool) {
	connected = new(atomic.Bool)
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }}
	return httptrace.WithClientTrace(context.WithValue(ctx, wantedKey{}, ctx.Done()), trace), connected
}

// direct is exchange for a request that ends with ctx. If that is during the handshake, it says so:
// otherwise all callers whom a node could not let in would keep coming, to give back claims.
func (s *Caller) direct(ctx context.Context, e *endpoint, header http.Header, r *Request) (*Answer, error) {
	defer e.slots[r.kind()].free()
	traced, connected := watched(ctx)
	a, err := s.exchange(traced, s.http, e.base, s.Token.get(s.Log), header, r)
	if err != nil && ctx.Err() != nil && !connected.Load() {
		err = stayed(err)
	}
	return a, err
}

// outliving is exchange for a request that keeps its connection if ctx times out. If ctx is
// cancelled, the connection is closed: so the node sees that the caller has left.
func (s *Caller) outliving(ctx context.Context, e *endpoint, header http.Header, r Request) (*Answer, error) {
	var (
		a   *Answer
		err error
	)
	own, end := context.WithCancel(context.WithoutCancel(ctx))
	traced, connected := watched(own)
	done := make(chan struct{})
	go func() {
		a, err = s.exchange(traced, s.http, e.base, s.Token.get(s.Log), header, &r)
		end()
		e.slots[r.kind()].free()
		close(done)
	}()
	select {
	case <-done:
		return a, err
	case <-ctx.Done():
	}
	cause := context.Cause(ctx)
	if connected.Load() && errors.Is(cause, context.DeadlineExceeded) {
		late, stop := context.WithTimeout(s.background.ctx, lateAnswer)
		context.AfterFunc(late, end)
		context.AfterFunc(own, stop)
	} else {
		end()
		<-done
		if !connected.Load() {
			cause = stayed(cause)
		}
	}
	return nil, &url.Error{Op: r.Method, URL: e.base + r.Path, Err: cause}
}
