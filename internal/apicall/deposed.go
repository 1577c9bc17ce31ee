package apicall

import (
	"context"
	"errors"
	"slices"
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
