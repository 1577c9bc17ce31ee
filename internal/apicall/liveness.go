package apicall

import (
	"sync"
	"time"
)

// liveness is what the responses of an endpoint have told. Its zero value is ready for use.
type liveness struct {
	mu      sync.Mutex // guards all below
	silent  time.Time  // since then a request waits, and there was no response; zero: none waits
	leads   string     // the node's id, if it led then
	crowded time.Time
	fastest time.Duration // of all responses; 0: none yet
	deposed time.Time
	asking  bool
	asked   time.Time
}

func (l *liveness) hear(a *Answer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.silent, l.leads, l.deposed = time.Time{}, "", time.Time{}
	if took := max(1, time.Since(a.Sent)); l.fastest == 0 || took < l.fastest {
		l.fastest = took
	}
	if leads(a.Header) {
		l.leads = a.Header.Get("Onced-Node")
	}
	if a.crowded() {
		l.crowded = time.Now()
	}
}

// roundTrip returns the shortest time in which the endpoint has responded.
func (l *liveness) roundTrip() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.fastest
}

// expect takes note of a request that should get its response soon. If the node has led, it returns
// when to look at it again; otherwise 0.
func (l *liveness) expect() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if l.silent.IsZero() {
		l.silent = now
	}
	if l.leads == "" {
		return 0
	}
	return max(askAgain, suspectAfter-now.Sub(l.silent))
}

// isCrowded reports whether the node has said so lately.
func (l *liveness) isCrowded() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.crowded.IsZero() && time.Since(l.crowded) < crowdedRemembered
}

// isDeposed reports whether the node has just been replaced.
func (l *liveness) isDeposed() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.deposed.IsZero() && time.Since(l.deposed) < deposedFor
}

// suspect reports whether it is time to ask about the node. If so, the caller must then call told.
// A crowded node is expected to be late, and its clients must not add to the load of the others.
func (l *liveness) suspect() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if l.asking || l.silent.IsZero() || now.Sub(l.silent) < suspectAfter || now.Sub(l.asked) < askAgain/2 || now.Sub(l.crowded) < crowdedRemembered {
		return false
	}
	l.asking = l.leads != ""
	return l.asking
}

// told takes note of the leader that another node has named; "": none.
func (l *liveness) told(leader string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.asking, l.asked = false, time.Now()
	if leader != "" && l.leads != "" && leader != l.leads {
		l.deposed = l.asked
	}
}
