package apicall

import (
	"context"
	"errors"
	"time"
)

const (
	// slowDecisionsPerConnection is how many slow decisions raise the limit by one. So handshakes stay
	// a small part of the work of a node, even if it is slow for many clients at once.
	slowDecisionsPerConnection = 32
	maxSpareRequests           = 7
	// unusedLimitKept is how long the limit may go unreached before it falls by one. Idle connections last longer.
	unusedLimitKept = time.Minute
	// fastestWriteKept is long, so that an overload is not soon taken for distance.
	fastestWriteKept = 10 * time.Minute
)

// adaptiveInFlightLimit says how many requests of one kind a batch queue may have in flight at an
// endpoint, unless batches are full or tries run out of time. It begins at one, and grows for a
// cluster that is always slow, such as a distant one. It must not grow at once: the handshakes
// would slow an overloaded cluster further. It grows and stays only while it is reached, so a
// stall finds the connections open that it allows.
type adaptiveInFlightLimit struct {
	spare     int       // requests beyond the first
	slow      int       // decisions that held others back, since spare last changed
	reachedAt time.Time // or when spare last fell
}

// adjustAfterResponse updates the limit for a request that got a or err after took. inFlight counts
// the requests of its kind, including itself. wantsMore says whether tries wait that one more could take.
func (l *adaptiveInFlightLimit) adjustAfterResponse(took time.Duration, inFlight int, wantsMore bool, a *Response, err error) {
	l.growOrShrink(slowDecisionsPerConnection, inFlight, wantsMore && took >= linger, a, err)
}

// growOrShrink raises the limit by one after perStep decisions that have held other tries back.
func (l *adaptiveInFlightLimit) growOrShrink(perStep, inFlight int, heldOthers bool, a *Response, err error) {
	now, reached := time.Now(), inFlight > l.spare
	if reached {
		l.reachedAt = now
	}
	switch unused := now.Sub(l.reachedAt); {
	case a == nil && !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, context.Canceled):
		*l = adaptiveInFlightLimit{} // the connections may all be gone
	case unused > unusedLimitKept:
		*l = adaptiveInFlightLimit{spare: max(0, l.spare-int(unused/unusedLimitKept)), reachedAt: now}
	case a == nil || a.isUndecided() || !reached || !heldOthers || l.spare == maxSpareRequests:
	case l.slow+1 < perStep:
		l.slow++
	default:
		l.spare, l.slow = l.spare+1, 0
	}
}

// fastestWrite tells distance from load. A distant cluster is never quick, and takes a request at
// each linger. A loaded one has been quicker, and is better off with fewer and larger requests.
type fastestWrite struct {
	took time.Duration
	at   time.Time // zero: there was none yet
}

func (w *fastestWrite) record(took time.Duration, now time.Time) {
	if took <= w.took || now.Sub(w.at) > fastestWriteKept {
		w.took, w.at = took, now
	}
}

// excessRequests returns how many of those in flight would have ended if every write were as fast.
func (w *fastestWrite) excessRequests(inFlight int) int {
	if w.at.IsZero() {
		return 0
	}
	return max(0, inFlight-1-int(w.took/linger))
}

// hasConnectionsFor reports whether so many requests of each kind can be in flight. Batches with claims and
// outcomes share the slots of those with only outcomes, and one that waited for a slot would be slower than a later one.
func (c *Caller) hasConnectionsFor(requests int) bool {
	return c.Connections == 0 || 2*requests <= c.Connections
}
