package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/onced/onced/cluster/internal/apply"
	"github.com/onced/onced/cluster/internal/proposal"
	"github.com/onced/onced/fsm"
)

// Read runs f on the state machine, under its read lock, once the state is as fresh as o demands. f must
// use now to derive the status of records. It must not keep the machine, but may keep records. Read
// returns the index and the log time of the state that f has read. The error is an *idem.Error with
// CodeUnavailable.
//
// A strong read is linearizable: it waits for an entry that entered the log after
// the read began. raft's VerifyLeader is not used. It counts replies that were sent
// before it was called, so a deposed leader could return stale data.
func (n *Node) Read(
	ctx context.Context, o fsm.ReadOptions, f func(m *fsm.Machine, now fsm.Moment),
) (index uint64, at fsm.Time, err error) {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, defaultCallTimeout)
		defer cancel()
	}
	if n.isHalted() {
		return 0, 0, proposal.NewUnavailableError(proposal.Rejected, apply.ErrHalted)
	}

	want := o.MinIndex
	if o.Strong {
		i, t, err := n.commitReadBarrier(ctx, o.Credential)
		if err != nil {
			return 0, 0, err
		}
		want, at = max(want, i), t
	}
	if !n.waitForApplied(ctx, want) {
		return 0, 0, proposal.NewUnavailableError(proposal.Rejected, errors.New("this node has not applied the wanted index yet"))
	}

	n.fsm.Read(func(m *fsm.Machine) {
		index = m.Index()
		if o.Strong {
			at = max(at, m.Now())
		} else {
			at = n.clock.EstimateNow(m.Now())
		}
		lease := m.Moment().Lease
		if !o.Strong {
			lease = n.leases.Read()
		}
		f(m, fsm.Moment{Time: at, Lease: lease})
	})
	return index, at, nil
}

// View returns a frozen view of the state, as of the last entry that this node has
// applied. Use it for reads that Apply cannot wait for. It needs no lock, and only
// one goroutine may use it.
func (n *Node) View() *fsm.View { return n.fsm.View() }

// commitReadBarrier returns the index and log time of an entry that a linearizable read must
// wait for. All strong reads that wait when the entry is made share it.
func (n *Node) commitReadBarrier(ctx context.Context, credential string) (uint64, fsm.Time, error) {
	var cause error
	for pause := 2 * time.Millisecond; ; pause = min(2*pause, 100*time.Millisecond) {
		_, _, changed := n.leader.current()
		o := n.proposeOnceForCaller(ctx, fsm.Basis{Credential: credential}, nil)
		if o.Fate == proposal.Committed {
			return o.Decision.Index, o.Decision.Time, nil
		}
		if ctx.Err() == nil || cause == nil {
			cause = o.Err
		}
		if errors.Is(o.Err, proposal.ErrOverloaded) {
			return 0, 0, proposal.NewOverloadedError()
		}
		if !n.sleepOrUntilLeaderChange(ctx, pauseBeforeProposalRetry(o.Err, pause), changed) {
			break
		}
	}
	// A read changes nothing, so it was certainly not applied.
	return 0, 0, proposal.NewUnavailableError(proposal.Rejected, n.rootCauseOf(cause))
}
