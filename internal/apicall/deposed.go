package apicall

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

// A leader that hangs keeps its connections open, and is replaced after about a second. A shorter
// timeout would send more calls to a cluster that is only slow. So a client whose leader has fallen
// silent asks another node who leads, and ends its tries only if that names a new leader.

const (
	suspectAfter = time.Second // without any response
	askAgain     = 250 * time.Millisecond
	// deposedFor is how long tries that have queued for the old leader are not sent to it.
	deposedFor = time.Second
)

var errDeposed = errors.New("the node does not respond, and another one leads now")

// liveness is what the responses of an endpoint have told. Its zero value is ready for use.
type liveness struct {
	mu      sync.Mutex // guards all below
	silent  time.Time  // since then a request waits, and there was no response; zero: none waits
	leads   string     // the node's id, if it led then
	crowded time.Time
	deposed time.Time
	asking  bool
	asked   time.Time
}

func (l *liveness) hear(a *Answer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.silent, l.leads, l.deposed = time.Time{}, "", time.Time{}
	if leads(a.Header) {
		l.leads = a.Header.Get("Onced-Node")
	}
	if a.crowded() {
		l.crowded = time.Now()
	}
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

// untilDeposed returns a context for a try at e, which ends when e is known to have been replaced.
// The caller must call stop.
func (s *Caller) untilDeposed(ctx context.Context, e *endpoint) (_ context.Context, stop func()) {
	after := e.liveness.expect()
	if after == 0 {
		return ctx, func() {}
	}
	watched, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(after, func() { s.cancelIfDeposed(watched, e, cancel) })
	return watched, func() {
		timer.Stop()
		cancel(nil)
	}
}

// cancelIfDeposed ends the try of ctx as soon as e is known to have been replaced.
func (s *Caller) cancelIfDeposed(ctx context.Context, e *endpoint, cancel context.CancelCauseFunc) {
	for ctx.Err() == nil {
		if other := s.endpoints.other(e); other != nil && e.liveness.suspect() {
			e.liveness.told(s.leaderAt(ctx, other))
		}
		if e.liveness.isDeposed() {
			cancel(errDeposed)
		}
		_ = Pause(ctx, askAgain) // the loop looks at ctx
	}
}

func (s *Caller) leaderAt(ctx context.Context, e *endpoint) string {
	if a := s.probe(ctx, e); a != nil {
		return a.Header.Get("Onced-Leader")
	}
	return ""
}

// other returns an endpoint besides e that calls may use, or nil.
func (s *endpoints) other(e *endpoint) *endpoint {
	list, _ := s.order(false)
	i := slices.IndexFunc(list, func(o *endpoint) bool { return o != e && !o.unproven.Load() })
	if i < 0 {
		return nil
	}
	return list[i]
}
