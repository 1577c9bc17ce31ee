package apicall

import (
	"context"
	"errors"
	"math"
	"sync"
	"time"
)

const (
	smallestWindow = 2
	largestWindow  = maxFullBatchesInFlight * maxBatchItems

	// A caller's deadline says nothing about the cluster. So the window is at least as patient as a
	// gateway. Nor is a time a sign of congestion if it was quick for another caller in the last quickKept.
	minCongestionThreshold = 375 * time.Millisecond
	quickKept              = 2 * time.Second
)

// congestionWindow limits the claims that each batch queue has in flight while the cluster is
// congested. Without it they would all queue at the leader until their timeouts, and then come
// again through another node. All endpoints share it, as they share the leader. Its zero value sets
// no limit.
type congestionWindow struct {
	mu      sync.Mutex    // guards all below
	claims  int           // 0: no limit
	shrunk  time.Time     // when it last became smaller
	fastest time.Duration // the quickest decision since then, or since it began to limit; 0: none yet
	outage  bool          // the last node that responded knew no leader

	quick   time.Duration // the longest of the recent decisions that were within their own patience
	quickAt time.Time
}

// congestedLatencyThreshold returns how long f may take before that is a sign of congestion.
func (w *congestionWindow) congestedLatencyThreshold(f *inFlightRequest, decided bool, now time.Time) time.Duration {
	if now.Sub(w.quickAt) > quickKept {
		w.quick = 0
	}
	if took := now.Sub(f.began); decided && took <= f.patience && took >= w.quick {
		w.quick, w.quickAt = took, now
	}
	return max(f.patience, minCongestionThreshold, w.quick+w.quick/4)
}

func (w *congestionWindow) isLimiting() bool { return w.remainingClaims(0) < math.MaxInt }

// remainingClaims returns how many more claims may be sent.
func (w *congestionWindow) remainingClaims(underWay int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.claims == 0 {
		return math.MaxInt
	}
	return w.claims - underWay
}

// adjustAfterResponse resizes the window for a request with claims, which got a or err at now.
// underWay counts the claims in flight, including those of f.
//
// The steps are those of TCP. A timeout starts again from the smallest window. A decision that took
// more than half of the timeout halves it. A quick one doubles it in each round trip. A cluster
// that is as slow with a smaller window is not congested, and lets the window grow again.
func (w *congestionWindow) adjustAfterResponse(f *inFlightRequest, underWay int, now time.Time, a *Response, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	undecided := a == nil || a.isUndecided()
	took, patience := now.Sub(f.began), w.congestedLatencyThreshold(f, !undecided, now)
	if !undecided && w.claims > 0 && !f.began.Before(w.shrunk) && (w.fastest == 0 || took < w.fastest) {
		w.fastest = took
	}
	if a != nil {
		w.outage = a.Header.Get("Onced-Leader") == ""
	}

	switch {
	case w.outage: // timeouts at the other nodes are no congestion, and claims that hang must not keep replays out
		w.claims = 0
	case a == nil && !errors.Is(err, context.DeadlineExceeded):
	case f.began.Before(w.shrunk): // it was sent under a larger window
	case undecided && took > patience:
		w.shrink(smallestWindow, now)
	case undecided:
	case took > 2*patience && w.claims == 0: // the next decisions show whether it gets slower
		w.claims, w.fastest = underWay+underWay/4+smallestWindow, took
	case took > 2*patience && took > w.fastest+w.fastest/4:
		w.shrink(underWay/2, now)
	case w.claims == 0:
	case w.claims >= largestWindow:
		w.claims = 0
	case took > patience:
		w.claims += 1 + f.claims/4
	default:
		w.claims += f.claims
	}
}

func (w *congestionWindow) shrink(claims int, now time.Time) {
	w.claims, w.shrunk, w.fastest = max(smallestWindow, claims), now, 0
}
