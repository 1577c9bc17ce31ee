package apicall

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"
)

// minBatchedTimeout is the timeout below which a call cannot afford to wait for a batch.
const minBatchedTimeout = 5 * linger

// queuedRequest is one try in a batchQueue. It does not refer to its Request, which the next try
// changes.
type queuedRequest struct {
	ctx         context.Context
	op          string
	body        []byte
	claims      bool
	trace       string
	queued      time.Time
	limit       time.Duration
	patience    time.Duration   // how long it stays queued while nothing is decided
	sharedTimer <-chan struct{} // closed when it needs a timer of its own

	queuePosition // in its unsentRequestList

	batch      *inFlightRequest // nil while it waits
	ends       time.Time        // when the try times out; set with batch
	sent       bool             // a node may apply it
	until      time.Time        // the deadline that it was last sent with, in log time; zero: none
	callerLeft bool

	done chan struct{} // gets a value when those below are set
	// sendAlone asks the caller to send the try itself. It may have an incomplete response.
	sendAlone bool
	response  *Response
	err       error
}

func (qr *queuedRequest) size() int { return len(qr.body) + itemOverhead }

// maxQueueWait is the patience of qr, unless that would leave it no time to be sent. Patience follows
// from the first try of a call, and each silent node halves the timeout of the next try.
func (qr *queuedRequest) maxQueueWait() time.Duration { return min(qr.patience, qr.limit/2) }

// timeoutAt returns when the try times out, if e makes no more progress.
func (qr *queuedRequest) timeoutAt(e *endpoint) time.Time {
	if !qr.ends.IsZero() {
		return qr.ends
	}
	return capToContextDeadline(qr.ctx, e.noProgressDeadline(qr.queued, qr.limit))
}

// wakeCaller ends the wait of the caller, which then reads the result in qr. The batch must not touch
// qr afterwards.
func (qr *queuedRequest) wakeCaller() { qr.done <- struct{}{} }

// queuedRequestPool keeps queued requests for reuse. Each Caller has its own, because a channel must not
// move between two tests of testing/synctest.
type queuedRequestPool struct{ spare sync.Pool }

// take returns a request of which only done is set.
func (p *queuedRequestPool) take() *queuedRequest {
	if qr, ok := p.spare.Get().(*queuedRequest); ok {
		return qr
	}
	return &queuedRequest{done: make(chan struct{}, 1)}
}

// recycle may be called only by a caller that wakeCaller has woken. Until then the batch may use qr.
func (p *queuedRequestPool) recycle(qr *queuedRequest) {
	*qr = queuedRequest{done: qr.done}
	p.spare.Put(qr)
}

// sendOrEnqueue makes one try at e: at once with sendOnce, or in a batch with other tries.
func (c *Caller) sendOrEnqueue(
	ctx context.Context, e *endpoint, r *Request, deadline time.Time, limit time.Duration,
) (*Response, error) {
	if r.firstLimit == 0 {
		r.firstLimit = limit - r.Wait
	}
	if !c.Batch || r.Op == "" || len(r.Body) > maxItemBytes || r.firstLimit < minBatchedTimeout {
		return c.sendOnce(ctx, e, r, deadline, limit)
	}

	now, patience := time.Now(), r.firstLimit/4
	e.queues.mu.Lock()
	if now.Before(e.queues.unbatchedUntil) {
		e.queues.mu.Unlock()
		return c.sendOnce(ctx, e, r, deadline, limit)
	}

	e.queues.lightLoad.recordTry(now)
	q := c.batchQueueFor(e, batchQueueKey{strings.TrimSuffix(r.Path, r.Op), r.Op == "extend"})
	switch open := q.canSendImmediately(r.Claims, now); {
	case open && r.Wait == 0:
		f := &inFlightRequest{began: now, patience: patience}
		if r.Claims {
			f.claims = 1
		}
		q.addInFlight(f)
		e.queues.mu.Unlock()
		resp, err := c.sendOnce(ctx, e, r, deadline, limit)
		q.finishInFlight(f, resp, err)
		return resp, err
	case open && !q.longPolling: // a long poll holds no try back: its age says nothing about the cluster
		q.longPolling = true
		e.queues.mu.Unlock()
		defer q.endLongPoll()
		return c.sendOnce(ctx, e, r, deadline, limit)
	}

	qr := c.queuedRequests.take()
	*qr = queuedRequest{
		ctx: ctx, op: r.Op, body: r.Body, claims: r.Claims, trace: r.Trace,
		queued: now, limit: limit - r.Wait, patience: patience, done: qr.done,
	}
	if q.unsentClaimsOrOutcomes(qr.claims).add(qr) || q.timerEnds.IsZero() {
		q.sendDueBatches(now)
	}
	qr.sharedTimer = e.queues.sharedTimerFor(now, qr.limit)
	e.queues.mu.Unlock()

	err := q.awaitResponse(qr, r)
	if err != nil {
		return nil, err
	}
	defer c.queuedRequests.recycle(qr)
	if !qr.sendAlone {
		return qr.response, qr.err
	}

	r.Unsure = r.Unsure || qr.sent
	if err := context.Cause(ctx); err != nil {
		return nil, wrapAsNotSentError(err)
	}
	if r.Renew != nil {
		if err := r.Renew(ctx); err != nil {
			return nil, err
		}
	}

	resp, err := c.sendOnce(ctx, e, r, deadline, time.Until(qr.ends)+r.Wait)
	if err == nil && qr.response != nil && !r.Claims {
		resp.Replayed = qr.response.Replayed // repeating its own try does not make it a replay
	}
	return resp, err
}

// awaitResponse waits until qr is done or its try ends, and removes it from the queue. A batch ends
// only when all of its callers have left.
func (q *batchQueue) awaitResponse(qr *queuedRequest, r *Request) error {
	var err error
	select {
	case <-qr.done:
	case <-doneUntil(qr.ctx, qr.queued.Add(longestSharedTimer)):
		err = context.Cause(qr.ctx)
	case <-qr.sharedTimer:
		err = waitWithMovingDeadline(qr.ctx, qr.done, qr.limit-time.Since(qr.queued), func() time.Time {
			q.e.queues.mu.Lock()
			defer q.e.queues.mu.Unlock()
			return qr.timeoutAt(q.e)
		})
	}

	q.e.queues.mu.Lock()
	defer q.e.queues.mu.Unlock()
	qr.callerLeft = true
	if qr.sent && qr.claims {
		r.recordSentDeadline(qr.until)
	}

	f := qr.batch
	if f == nil {
		q.unsentClaimsOrOutcomes(qr.claims).remove(qr)
		r.markCrowdedIfQueuedLong(q.e, qr.queued, time.Now())
		return wrapNotSentFromQueue(err)
	}

	r.markCrowdedIfQueuedLong(q.e, qr.queued, f.began)
	f.timedOut = f.timedOut || errors.Is(err, context.DeadlineExceeded)
	if f.waitingCallers--; f.waitingCallers == 0 && f.timedOut {
		f.cancel(context.DeadlineExceeded)
	} else if f.waitingCallers == 0 {
		f.cancel(nil)
	}
	if err != nil && !qr.sent {
		return wrapAsNotSentError(err)
	}
	return err
}
