package cluster

import (
	"context"
	"time"

	"github.com/onced/onced/cluster/internal/apply"
	"github.com/onced/onced/cluster/internal/proposal"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// reserveAfterInFlightAttempt decides a reserve that may wait for another attempt. While this
// node's memory shows a live claim of the same request by another attempt, the call
// is parked here and costs nothing. After that it is decided like any other
// reserve.
func (n *Node) reserveAfterInFlightAttempt(
	ctx context.Context, basis fsm.Basis, c *fsm.Command, wait time.Duration,
) (d *fsm.Decision, err error) {
	var parked time.Duration
	defer func() {
		if d != nil {
			d.Parked = parked
		}
	}()

	until := time.Now().Add(wait)
	key := c.Key
	var last *fsm.Decision // the last decision of the log, which said that the key is in flight
	for {
		var lease time.Duration // time until the lease of the other claim ends; 0: do not park
		var waiter *apply.KeyWaiter
		if key != "" {
			waiter = n.fsm.KeyWaiters().Register(c.Namespace, key)
			lease = n.remainingLeaseOfOtherHolder(c, key)
		}
		if n.isDraining() {
			until = time.Now()
		}

		if lease == 0 || !time.Now().Before(until) {
			if waiter != nil {
				n.fsm.KeyWaiters().Unregister(waiter)
			}
			d, err := n.replayResponseOrPropose(ctx, basis, c)
			if err != nil || d.Results[0].Code != idem.CodeInFlight || !time.Now().Before(until) {
				return d, err
			}
			last, key = d, d.Results[0].Record.Key
			if !n.waitForApplied(ctx, d.Index) {
				return last, nil
			}
			continue
		}

		began := time.Now()
		t := time.NewTimer(min(until.Sub(began), lease))
		select {
		case <-waiter.C:
		case <-t.C:
		case <-n.draining:
		case <-ctx.Done():
		case <-n.ctx.Done():
		}
		t.Stop()
		parked += time.Since(began)
		n.fsm.KeyWaiters().Unregister(waiter)
		if ctx.Err() != nil || n.ctx.Err() != nil {
			return nil, proposal.NewUnavailableError(proposal.Rejected, errClosing)
		}
	}
}

// Drain announces that the node is about to stop. It is no longer ready, and it responds to parked calls
// at once, so that they can wait on another node. It serves everything else until Close.
func (n *Node) Drain() { n.drainOnce.Do(func() { close(n.draining) }) }

func (n *Node) isDraining() bool { return isClosed(n.draining) }

// replayResponseOrPropose replays c from memory if it can, and otherwise proposes it. The caller's token may have
// been revoked while it waited.
func (n *Node) replayResponseOrPropose(ctx context.Context, basis fsm.Basis, c *fsm.Command) (*fsm.Decision, error) {
	cmds := []*fsm.Command{c}
	if d := n.prefetchAndReplayResponses(cmds, allResponses); d != nil &&
		!n.hasOutdatedCredentialBasis(&proposal.Proposal{Commands: cmds, Basis: basis}) {
		n.localResponses.Add(1)
		return d, nil
	}
	return n.proposeInChunks(ctx, basis, cmds, allResponses)
}

// remainingLeaseOfOtherHolder returns the time until the lease has certainly ended, if this
// node's memory shows that another attempt holds the key for the same request.
// Otherwise it returns the pause before a redrive, or 0.
func (n *Node) remainingLeaseOfOtherHolder(c *fsm.Command, key string) (lease time.Duration) {
	n.fsm.Read(func(m *fsm.Machine) {
		r, ok := m.Record(c.Namespace, key)
		now := n.leases.Read()
		switch {
		case !ok || r.AttemptID == c.AttemptId || r.RequestDigest != c.RequestDigest || r.Operation != c.Operation:
		case m.InFlight(r, now):
			lease = r.LeaseEnd.Sub(now) + time.Millisecond
		default:
			lease = m.RedrivePause(r, c, now)
		}
	})
	return lease
}

// waitForApplied waits until this node has applied index, and reports whether it has.
func (n *Node) waitForApplied(ctx context.Context, index uint64) bool {
	done := make(chan struct{})
	stop := context.AfterFunc(ctx, func() { close(done) })
	defer stop()
	return n.fsm.WaitIndex(done, index)
}
