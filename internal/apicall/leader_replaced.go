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
	suspectAfter        = time.Second // without any response
	leaderCheckInterval = 250 * time.Millisecond
	// deposedFor is how long tries that have queued for the old leader are not sent to it.
	deposedFor = time.Second
)

var errDeposed = errors.New("the node does not respond, and another one leads now")

// contextUntilLeaderReplaced returns a context for a try at e, which ends when e is known to have
// been replaced. The caller must call stop.
func (c *Caller) contextUntilLeaderReplaced(ctx context.Context, e *endpoint) (_ context.Context, stop func()) {
	after := e.liveness.startSilenceClock()
	if after == 0 {
		return ctx, func() {}
	}
	watched, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(after, func() { c.cancelWhenLeaderReplaced(watched, e, cancel) })
	return watched, func() {
		timer.Stop()
		cancel(nil)
	}
}

// cancelWhenLeaderReplaced ends the try of ctx as soon as e is known to have been replaced.
func (c *Caller) cancelWhenLeaderReplaced(ctx context.Context, e *endpoint, cancel context.CancelCauseFunc) {
	for ctx.Err() == nil {
		if other := c.endpoints.anyUsableExcept(e); other != nil && e.liveness.beginSilentLeaderCheck() {
			e.liveness.recordReportedLeader(c.askWhoLeads(ctx, other))
		}
		if e.liveness.isReplacedAsLeader() {
			cancel(errDeposed)
		}
		_ = Pause(ctx, leaderCheckInterval) // the loop checks ctx
	}
}

func (c *Caller) askWhoLeads(ctx context.Context, e *endpoint) string {
	if a := c.pingEndpoint(ctx, e); a != nil {
		return a.Header.Get("Onced-Leader")
	}
	return ""
}

// anyUsableExcept returns an endpoint besides e that calls may use, or nil.
func (s *endpointSet) anyUsableExcept(e *endpoint) *endpoint {
	list, _ := s.inTryOrder(false)
	i := slices.IndexFunc(list, func(o *endpoint) bool { return o != e && !o.unverified.Load() })
	if i < 0 {
		return nil
	}
	return list[i]
}
