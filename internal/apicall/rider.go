package apicall

import (
	"container/list"
	"context"
	"errors"
	"strings"
	"time"
)

// shortestJoined is the timeout below which a call cannot afford to linger.
const shortestJoined = 5 * linger

// rider is a try in a lane. Tries are joined, not calls: budget, retries and fail-over stay with
// each call. A rider does not refer to its Request, which the next try changes.
type rider struct {
	ctx      context.Context
	op       string
	body     []byte
	claims   bool
	trace    string
	queued   time.Time
	limit    time.Duration
	patience time.Duration   // how long it waits for a request while nothing is decided
	soon     <-chan struct{} // closed when it needs a timer of its own

	place  *list.Element // in its line; nil once it has left that
	flight *flight       // nil while it waits
	ends   time.Time     // set with flight
	sent   bool          // a node may apply it
	until  time.Time     // the deadline that it was last sent with, in log time; zero: none
	gone   bool

	woken bool          // done is closed, and those below no longer change
	done  chan struct{} // closed when those below are set
	// alone asks the caller to send the try itself. It may have an incomplete answer.
	alone  bool
	answer *Answer
	err    error
}

func (x *rider) size() int { return len(x.body) + itemOverhead }

// longestWait is the patience of x, unless that would leave it no time to be sent. Patience follows
// from the first try of a call, and each silent node halves the timeout of the next try.
func (x *rider) longestWait() time.Duration { return min(x.patience, x.limit/2) }

// endsAt returns when the try times out, if e makes no more progress.
func (x *rider) endsAt(e *endpoint) time.Time {
	if !x.ends.IsZero() {
		return x.ends
	}
	return within(x.ctx, e.waitEnds(x.queued, x.limit))
}

// wake ends the try with what x has. It needs the lock of the lanes.
func (x *rider) wake() {
	x.woken = true
	close(x.done)
}

// dispatch is send, in a batch with other tries if there are any.
func (s *Caller) dispatch(ctx context.Context, e *endpoint, r *Request, deadline time.Time, limit time.Duration) (*Answer, error) {
	if r.firstLimit == 0 {
		r.firstLimit = limit - r.Wait
	}
	if !s.Batch || r.Op == "" || len(r.Body) > largestItem || r.firstLimit < shortestJoined {
		return s.send(ctx, e, r, deadline, limit)
	}
	now, patience := time.Now(), r.firstLimit/4
	e.lanes.mu.Lock()
	if now.Before(e.lanes.closed) {
		e.lanes.mu.Unlock()
		return s.send(ctx, e, r, deadline, limit)
	}
	l := s.lane(e, laneID{strings.TrimSuffix(r.Path, r.Op), r.Op == "extend"})
	switch open := l.isOpen(r.Claims, now); {
	case open && r.Wait == 0:
		f := &flight{began: now, patience: patience}
		if r.Claims {
			f.claims = 1
		}
		l.takeOff(f)
		e.lanes.mu.Unlock()
		a, err := s.send(ctx, e, r, deadline, limit)
		l.land(f, a, err)
		return a, err
	case open && !l.parked: // it holds nobody back: its age says nothing about the cluster
		l.parked = true
		e.lanes.mu.Unlock()
		defer l.unpark()
		return s.send(ctx, e, r, deadline, limit)
	}
	x := &rider{
		ctx: ctx, op: r.Op, body: r.Body, claims: r.Claims, trace: r.Trace,
		queued: now, limit: limit - r.Wait, patience: patience, done: make(chan struct{}),
	}
	if l.line(x.claims).add(x) || l.timerEnds.IsZero() {
		l.advance(now)
	}
	x.soon = e.lanes.shortly(now, x.limit)
	e.lanes.mu.Unlock()

	err := l.await(x, r)
	if err != nil {
		return nil, err
	}
	if !x.alone {
		return x.answer, x.err
	}
	r.Unsure = r.Unsure || x.sent
	if err := context.Cause(ctx); err != nil {
		return nil, stayed(err)
	}
	if r.Renew != nil {
		if err := r.Renew(ctx); err != nil {
			return nil, err
		}
	}
	a, err := s.send(ctx, e, r, deadline, time.Until(x.ends)+r.Wait)
	if err == nil && x.answer != nil && !r.Claims {
		a.Replayed = x.answer.Replayed // a repeat of its own does not count
	}
	return a, err
}

// await waits until x is done, or its try ends, and takes it off the lane. A batch ends only
// when all of its callers have left.
func (l *lane) await(x *rider, r *Request) error {
	var err error
	select {
	case <-x.done:
	case <-x.ctx.Done():
		err = context.Cause(x.ctx)
	case <-x.soon:
		err = wait(x.ctx, x.done, x.limit-time.Since(x.queued), func() time.Time {
			l.e.lanes.mu.Lock()
			defer l.e.lanes.mu.Unlock()
			return x.endsAt(l.e)
		})
	}
	l.e.lanes.mu.Lock()
	defer l.e.lanes.mu.Unlock()
	x.gone = true
	if x.sent && x.claims {
		r.sentUntil(x.until)
	}
	f := x.flight
	if f == nil {
		l.line(x.claims).remove(x)
		r.queued(l.e, x.queued, time.Now())
		return stayedInQueue(err)
	}
	r.queued(l.e, x.queued, f.began)
	f.late = f.late || errors.Is(err, context.DeadlineExceeded)
	if f.aboard--; f.aboard == 0 && f.late {
		f.cancel(context.DeadlineExceeded)
	} else if f.aboard == 0 {
		f.cancel(nil)
	}
	if err != nil && !x.sent {
		return stayed(err)
	}
	return err
}
