package apicall

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/cenkalti/backoff/v5"

	"github.com/onced/onced/idem"
)

// shortestTry is the shortest timeout of a try, unless the budget is shorter.
const shortestTry = 250 * time.Millisecond

// hurriedTry is the timeout below which a try that times out says little about its node.
const hurriedTry = time.Second

// Limited gives ctx a deadline if it has none: the budget plus the time that the node
// may let the call wait.
func (s *Caller) Limited(ctx context.Context, wait time.Duration) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, s.Budget+wait)
}

// Call sends r until a node decides it, the budget ends, or a retry cannot help. accept
// reads a 2xx answer. If it returns an error, the answer did not come from a node of
// onced, and call tries the next endpoint. The error of call is an *idem.Error or wraps
// one.
//
// Repeating r is safe after any failure, including broken connections and timeouts: r
// has an attemptId or a token, or needs neither (cancel, reads), and a node answers the
// same call in the same way.
func (s *Caller) Call(ctx context.Context, r *Request, accept func(*Answer) error) error {
	ctx, cancel := s.Limited(ctx, r.Wait)
	defer cancel()
	deadline, _ := ctx.Deadline()
	p := &pacer{deadline: deadline}
	p.list, p.led = s.endpoints.order(r.Method != http.MethodGet)
	t := &attemptLog{reads: r.Method == http.MethodGet}
	for {
		done, err := s.try(ctx, p, r, t, accept)
		if r.Unsure = t.unknown; done {
			return err
		}
		if p.jitter == nil { // most calls need only one try
			p.jitter = s.Jitter()
		}
		if pause := p.next(); pause == backoff.Stop || Pause(ctx, pause) != nil {
			return t.verdict(ctx)
		}
	}
}

// Pause sleeps for d, or until ctx ends.
func Pause(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return context.Cause(ctx)
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Jitter returns pauses that are random between 0 and a limit that doubles (full
// jitter). The library varies an interval by a factor; with the factor 1 the result is
// between 0 and twice the interval.
func (s *Caller) Jitter() *backoff.ExponentialBackOff {
	return &backoff.ExponentialBackOff{
		InitialInterval: s.FirstPause / 2, MaxInterval: s.LongestPause / 2, Multiplier: 2, RandomizationFactor: 1,
	}
}

// try calls the endpoint whose turn it is. done means that the call is decided: the
// answer was accepted, or the call was refused.
func (s *Caller) try(ctx context.Context, p *pacer, r *Request, t *attemptLog, accept func(*Answer) error) (done bool, err error) {
	if err := context.Cause(ctx); err != nil {
		return false, err
	}
	if r.Renew != nil {
		if err := r.Renew(ctx); err != nil {
			return true, err
		}
	}
	e := p.list[p.pos]
	limit := s.tryLimit(time.Until(p.deadline), r.Wait, len(p.list) > 1 && !e.liveness.isCrowded())
	a, err := s.dispatch(ctx, e, r, p.deadline, limit)
	t.unknown, t.crowded = t.unknown || r.Unsure, r.crowded
	if err != nil {
		t.unknown = t.unknown || !neverSent(err)
		if other := wrongCluster(err); other != nil {
			t.other = other
			s.warnOf(other)
		}
		// A try that the budget cut short, or that reached nobody, says less than one that
		// reached a node.
		if t.cause == nil || time.Now().Before(p.deadline) && (!neverSent(err) || neverSent(t.cause)) {
			t.cause = err
		}
		// If the caller cancelled ctx, the endpoint is not to blame. If the budget has
		// ended it may be: otherwise calls with a short budget would always end at the
		// same silent node. But a hurried call must not drive the others from a node that works.
		hurried := limit < hurriedTry && errors.Is(err, context.DeadlineExceeded) && e.decidedWithin(hurriedTry)
		if !errors.Is(ctx.Err(), context.Canceled) && !errors.Is(err, errQueued) && !hurried {
			if limit >= shortestTry {
				s.endpoints.shun(e)
				s.endpoints.unreachable(e)
			}
			s.leave(e, err)
		}
		return false, err
	}
	if a.Status/100 == 2 {
		if err := accept(a); err != nil {
			t.unknown, t.cause = true, err
			return s.leaveUnexpected(e, t, p, err)
		}
		s.keep(p)
		if !t.reads && (!r.Claims || a.Status == http.StatusCreated) { // a replay needs no quorum
			e.progressed()
		}
		if a.repeats {
			return true, nil
		}
		s.Token.accepted(a.token)
		s.learn(e, a)
		if !t.reads {
			s.follow(e, a.Header)
			s.moveIfCrowded(e, a)
		}
		return true, nil
	}
	problem, final, cause := refusal(e, a)
	if final {
		s.keep(p)
		if problem.Code == idem.CodeUnauthorized && s.Token.refused(a.token, s.Log) {
			t.last, t.cause = problem, cause // there is another token to try
			return false, problem
		}
		if cause != nil {
			return true, &callError{problem, cause}
		}
		return true, problem
	}
	t.last, t.cause = problem, cause
	t.unknown = t.unknown || problem.Applied != idem.AppliedNo
	if a.late {
		return false, problem
	}
	p.after(problem.RetryAfter)
	if cause != nil && a.Status/100 != 5 && a.Status != http.StatusTooManyRequests {
		return s.leaveUnexpected(e, t, p, cause)
	}
	if !a.Named() {
		s.endpoints.shun(e)
	}
	s.leave(e, problem)
	return false, problem
}

// tryLimit returns the timeout of a try, when left is what remains of the budget. With movesOn,
// half of that is kept for the next node. That is not done at a crowded node: an early retry
// would waste the work of the first try, and load the same cluster with a second.
func (s *Caller) tryLimit(left, wait time.Duration, movesOn bool) time.Duration {
	left -= wait
	limit := min(s.TryTimeout, left)
	if movesOn {
		limit = min(limit, max(left/2, shortestTry))
	}
	return max(limit, time.Millisecond) + wait
}

// keep prefers the endpoint that has answered, unless it was asked only because it leads.
func (s *Caller) keep(p *pacer) {
	if !p.led || p.pos > 0 {
		s.endpoints.keep(p.list[p.pos])
	}
}

// leave makes the next endpoint the preferred one.
func (s *Caller) leave(e *endpoint, why error) {
	s.endpoints.leave(e)
	s.prove()
	s.Log.Debug("a node did not decide", "endpoint", e.base, "cause", why)
}

// leaveUnexpected leaves an endpoint that does not answer like a node. If that is true
// of all endpoints, the configuration is wrong, and retries cannot help.
func (s *Caller) leaveUnexpected(e *endpoint, t *attemptLog, p *pacer, why error) (done bool, err error) {
	s.endpoints.shun(e)
	s.leave(e, why)
	if t.strange++; t.strange >= p.usable() {
		problem := &idem.Error{Code: idem.CodeUnavailable, Detail: NoNode, Applied: idem.AppliedUnknown}
		return true, &callError{problem, why}
	}
	return false, why
}

// pacer decides the order and the timing of the tries of one call: each endpoint once
// without a pause, then a pause and another round. It does not use an endpoint before
// its Retry-After has passed.
type pacer struct {
	list      []*endpoint
	notBefore []time.Time // for each endpoint in list; see waits
	led       bool        // list starts with the leader, before the preferred endpoint
	pos       int
	deadline  time.Time
	jitter    *backoff.ExponentialBackOff
}

// usable returns how many endpoints the call may try now.
func (p *pacer) usable() (n int) {
	for _, e := range p.list {
		if !e.unproven.Load() {
			n++
		}
	}
	return n
}

// after postpones the next try at the current endpoint by d.
func (p *pacer) after(d time.Duration) {
	if d > 0 {
		p.waits()[p.pos] = time.Now().Add(d)
	}
}

// waits returns notBefore, which is made when the first try has failed.
func (p *pacer) waits() []time.Time {
	if p.notBefore == nil {
		p.notBefore = make([]time.Time, len(p.list))
	}
	return p.notBefore
}

// next moves to the next endpoint and returns the pause before its try. It
// returns backoff.Stop if the pause would last beyond the deadline.
func (p *pacer) next() time.Duration {
	now := time.Now()
	for p.pos++; p.pos < len(p.list); p.pos++ {
		if !p.waits()[p.pos].After(now) && !p.list[p.pos].unproven.Load() {
			return 0
		}
	}
	p.pos = -1
	for i, at := range p.waits() { // a configured endpoint is never unproven
		if !p.list[i].unproven.Load() && (p.pos < 0 || at.Before(p.notBefore[p.pos])) {
			p.pos = i
		}
	}
	// The jitter is added so that clients with the same Retry-After do not all return
	// at once.
	pause := p.jitter.NextBackOff() + max(0, p.notBefore[p.pos].Sub(now))
	if !now.Add(pause).Before(p.deadline) {
		return backoff.Stop
	}
	return pause
}
