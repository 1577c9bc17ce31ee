package apicall

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/cenkalti/backoff/v5"

	"github.com/onced/onced/idem"
)

// minTryTimeout is the shortest timeout of a try, unless the budget is shorter.
const minTryTimeout = 250 * time.Millisecond

// shortTryTimeout is the timeout below which a try that times out says little about its node.
const shortTryTimeout = time.Second

// WithBudget gives ctx a deadline if it has none: the budget plus the time that the node
// may let the call wait.
func (c *Caller) WithBudget(ctx context.Context, wait time.Duration) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return WithLazyTimeout(ctx, c.Budget+wait)
}

// Call sends r until a node decides it, the budget ends, or a retry cannot help. accept reads a 2xx
// response. If it returns an error, the response did not come from a node of onced, and Call tries
// the next endpoint. The error of Call is an *idem.Error or wraps one.
//
// Repeating r is safe after any failure, including broken connections and timeouts: r has an
// attemptId or a token, or needs neither (cancel, reads), and a node responds to the same call in
// the same way.
func (c *Caller) Call(ctx context.Context, r *Request, accept func(*Response) error) error {
	ctx, cancel := c.WithBudget(ctx, r.Wait)
	defer cancel()
	deadline, _ := ctx.Deadline()
	schedule := &retrySchedule{deadline: deadline}
	schedule.list, schedule.leaderFirst = c.endpoints.inTryOrder(r.Method != http.MethodGet)
	tries := &failedTriesSummary{reads: r.Method == http.MethodGet}
	for {
		done, err := c.tryEndpoint(ctx, schedule, r, tries, accept)
		if r.Unsure = tries.maybeApplied; done {
			return err
		}
		if schedule.jitter == nil { // most calls need only one try
			schedule.jitter = c.Jitter()
		}
		if pause := schedule.nextEndpointAndPause(); pause == backoff.Stop || Pause(ctx, pause) != nil {
			return tries.finalError(ctx)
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
func (c *Caller) Jitter() *backoff.ExponentialBackOff {
	return &backoff.ExponentialBackOff{
		InitialInterval: c.FirstPause / 2, MaxInterval: c.LongestPause / 2, Multiplier: 2, RandomizationFactor: 1,
	}
}

// tryEndpoint calls the endpoint whose turn it is. done means that the call is decided: the
// response was accepted, or the call was refused.
func (c *Caller) tryEndpoint(
	ctx context.Context, schedule *retrySchedule, r *Request, tries *failedTriesSummary, accept func(*Response) error,
) (done bool, err error) {
	if err := context.Cause(ctx); err != nil {
		return false, err
	}
	if r.Renew != nil {
		if err := r.Renew(ctx); err != nil {
			return true, err
		}
	}

	e := schedule.list[schedule.pos]
	limit := c.timeoutForTry(time.Until(schedule.deadline), r.Wait, len(schedule.list) > 1 && !e.liveness.isCrowded())
	a, err := c.sendOrEnqueue(ctx, e, r, schedule.deadline, limit)
	tries.maybeApplied, tries.crowded = tries.maybeApplied || r.Unsure, r.crowded
	if err != nil {
		tries.maybeApplied = tries.maybeApplied || !wasNeverSent(err)
		if other := asWrongCluster(err); other != nil {
			tries.wrongCluster = other
			c.warnOfWrongCluster(other)
		}
		// A try that the budget cut short, or that reached nobody, says less than one that
		// reached a node.
		if tries.cause == nil || time.Now().Before(schedule.deadline) && (!wasNeverSent(err) || wasNeverSent(tries.cause)) {
			tries.cause = err
		}

		// If the caller cancelled ctx, the endpoint is not to blame. If the budget has
		// ended it may be: otherwise calls with a short budget would always end at the
		// same silent node. But a call with a very short timeout must not make the other
		// calls leave a node that works.
		hurried := limit < shortTryTimeout && errors.Is(err, context.DeadlineExceeded) && e.hasDecidedCallWithin(shortTryTimeout)
		if !errors.Is(ctx.Err(), context.Canceled) && !errors.Is(err, errQueued) && !hurried {
			if limit >= minTryTimeout {
				c.endpoints.suspendLeaderPreference(e)
				c.endpoints.markUnverified(e)
			}
			c.failOverToNextEndpoint(e, err)
		}
		return false, err
	}

	if a.Status/100 == 2 {
		if err := accept(a); err != nil {
			tries.maybeApplied, tries.cause = true, err
			return c.failOverFromNonNode(e, tries, schedule, err)
		}

		c.preferCurrentEndpoint(schedule)
		if !tries.reads && (!r.Claims || a.Status == http.StatusCreated) { // a replay needs no quorum
			e.recordLastDecisionTime()
		}

		if a.headersHandled {
			return true, nil
		}
		c.Token.promoteCandidateIfAccepted(a.token)
		c.discoverMembersIfDue(e, a)
		if !tries.reads {
			c.searchForLeaderIfDue(e, a.Header)
			c.spreadWritesIfCrowded(e, a)
		}
		return true, nil
	}

	problem, final, cause := classifyErrorResponse(e, a)
	if final {
		c.preferCurrentEndpoint(schedule)
		if problem.Code == idem.CodeUnauthorized && c.Token.reloadAfterRejection(a.token, c.Log) {
			tries.last, tries.cause = problem, cause // there is another token to try
			return false, problem
		}
		if cause != nil {
			return true, &callError{problem, cause}
		}
		return true, problem
	}

	tries.last, tries.cause = problem, cause
	tries.maybeApplied = tries.maybeApplied || problem.Applied != idem.AppliedNo
	if a.late {
		return false, problem
	}

	schedule.delayCurrentEndpoint(problem.RetryAfter)
	if cause != nil && a.Status/100 != 5 && a.Status != http.StatusTooManyRequests {
		return c.failOverFromNonNode(e, tries, schedule, cause)
	}
	if !a.HasNodeID() {
		c.endpoints.suspendLeaderPreference(e)
	}
	c.failOverToNextEndpoint(e, problem)
	return false, problem
}

// timeoutForTry returns the timeout of a try, when left is what remains of the budget. With
// movesOn, half of that is kept for the next node. The caller does not set movesOn for a crowded
// node: an early retry would waste the work of the first try, and load the same cluster with a
// second.
func (c *Caller) timeoutForTry(left, wait time.Duration, movesOn bool) time.Duration {
	left -= wait
	limit := min(c.TryTimeout, left)
	if movesOn {
		limit = min(limit, max(left/2, minTryTimeout))
	}
	return max(limit, time.Millisecond) + wait
}

// preferCurrentEndpoint makes the endpoint that has just responded the preferred one, unless it was
// tried only because writes go there first.
func (c *Caller) preferCurrentEndpoint(schedule *retrySchedule) {
	if !schedule.leaderFirst || schedule.pos > 0 {
		c.endpoints.setPreferred(schedule.list[schedule.pos])
	}
}

// failOverToNextEndpoint makes the next endpoint the preferred one.
func (c *Caller) failOverToNextEndpoint(e *endpoint, why error) {
	c.endpoints.switchAwayFrom(e)
	c.pingUnverifiedEndpoints()
	c.Log.Debug("a node did not decide", "endpoint", e.base, "cause", why)
}

// failOverFromNonNode leaves an endpoint that does not respond like a node. If that is true
// of all endpoints, the configuration is wrong, and retries cannot help.
func (c *Caller) failOverFromNonNode(
	e *endpoint, tries *failedTriesSummary, schedule *retrySchedule, why error,
) (done bool, err error) {
	c.endpoints.suspendLeaderPreference(e)
	c.failOverToNextEndpoint(e, why)
	if tries.nonNodeResponses++; tries.nonNodeResponses >= schedule.countUsableEndpoints() {
		problem := &idem.Error{Code: idem.CodeUnavailable, Detail: NoNode, Applied: idem.AppliedUnknown}
		return true, &callError{problem, why}
	}
	return false, why
}

// retrySchedule decides the order and the timing of the tries of one call: each endpoint once
// without a pause, then a pause and another round. It does not use an endpoint before
// its Retry-After has passed.
type retrySchedule struct {
	list        []*endpoint
	notBefore   []time.Time // for each endpoint in list; see notBeforeTimes
	leaderFirst bool        // list starts with the leader, before the preferred endpoint
	pos         int
	deadline    time.Time
	jitter      *backoff.ExponentialBackOff
}

// countUsableEndpoints returns how many endpoints the call may try now.
func (schedule *retrySchedule) countUsableEndpoints() (n int) {
	for _, e := range schedule.list {
		if !e.unverified.Load() {
			n++
		}
	}
	return n
}

// delayCurrentEndpoint postpones the next try at the current endpoint by d.
func (schedule *retrySchedule) delayCurrentEndpoint(d time.Duration) {
	if d > 0 {
		schedule.notBeforeTimes()[schedule.pos] = time.Now().Add(d)
	}
}

// notBeforeTimes returns notBefore, which is made when the first try has failed.
func (schedule *retrySchedule) notBeforeTimes() []time.Time {
	if schedule.notBefore == nil {
		schedule.notBefore = make([]time.Time, len(schedule.list))
	}
	return schedule.notBefore
}

// nextEndpointAndPause moves to the next endpoint and returns the pause before its try. It
// returns backoff.Stop if the pause would last beyond the deadline.
func (schedule *retrySchedule) nextEndpointAndPause() time.Duration {
	now := time.Now()
	for schedule.pos++; schedule.pos < len(schedule.list); schedule.pos++ {
		if !schedule.notBeforeTimes()[schedule.pos].After(now) && !schedule.list[schedule.pos].unverified.Load() {
			return 0
		}
	}
	schedule.pos = -1
	for i, at := range schedule.notBeforeTimes() { // a configured endpoint is never unverified
		if !schedule.list[i].unverified.Load() && (schedule.pos < 0 || at.Before(schedule.notBefore[schedule.pos])) {
			schedule.pos = i
		}
	}
	// The jitter is added so that clients with the same Retry-After do not all return
	// at once.
	pause := schedule.jitter.NextBackOff() + max(0, schedule.notBefore[schedule.pos].Sub(now))
	if !now.Add(pause).Before(schedule.deadline) {
		return backoff.Stop
	}
	return pause
}
