package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/internal/health"
	"github.com/onced/onced/cluster/internal/proposal"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/sleep"
)

// Whether this node's writes are decided. A leader that sends heartbeats proves nothing: they
// need no disk, and go on while raft rejects entries. Neither do entries that arrive: nobody
// may be able to reach the leader that sends them. So each node records since when it has waited
// for a call of its own to be decided through the log, and probes with an empty entry.

const (
	progressEvery = 500 * time.Millisecond
	stalledAfter  = health.Stalled
	// transferStuckAfter is how long a leader may reject writes for a transfer, beyond the two
	// election timeouts that a transfer can take.
	transferStuckAfter = 4 * time.Second
)

// writeProgressTracker knows for how long a node has waited for a decision.
type writeProgressTracker struct {
	waitingSince     atomic.Pointer[time.Time] // the first proposal since the last decision; nil: none
	openProposals    atomic.Int64              // of this node's own calls, without an outcome yet
	lastDecidedIndex atomic.Uint64             // the index of the last decision
	probeRequested   atomic.Bool               // another voter has asked about the leader
	rejectedIn       atomic.Uint64             // the term in which raft rejected this node's last entry for a transfer, or 0
}

// markWritePending records that a decision is due.
func (w *writeProgressTracker) markWritePending() {
	if w.waitingSince.Load() == nil {
		now := time.Now()
		w.waitingSince.CompareAndSwap(nil, &now)
	}
}

func (w *writeProgressTracker) beginProposal() {
	w.openProposals.Add(1)
	w.markWritePending()
}

func (w *writeProgressTracker) endProposal() { w.openProposals.Add(-1) }

// markOpenProposalsPending renews the wait that the decision of an older proposal has cleared.
func (w *writeProgressTracker) markOpenProposalsPending() {
	if w.openProposals.Load() > 0 {
		w.markWritePending()
	}
}

func (w *writeProgressTracker) requestLeaderProbe() { w.probeRequested.Store(true) }

// recordDecidedWrite records that a call of this node got its response as of index. known is the index that
// this node had applied when it sent the call. A response that needed no new entry proves
// nothing: a leader that hangs may still replay from memory.
func (w *writeProgressTracker) recordDecidedWrite(index, known uint64) {
	if index <= max(known, w.lastDecidedIndex.Load()) {
		return
	}
	w.lastDecidedIndex.Store(index)
	w.waitingSince.Store(nil)
}

// recordIfRejectedByTransfer records the result of an entry that this node has given to raft in term.
func (w *writeProgressTracker) recordIfRejectedByTransfer(term uint64, err error) {
	if errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		w.rejectedIn.Store(term)
	} else {
		w.rejectedIn.Store(0)
	}
}

// isBlockedByLeaderTransfer reports whether this node leads, and raft has rejected its last entry for
// a transfer. An earlier term does not count: beside full disks, no later entry may get a result.
func (n *Node) isBlockedByLeaderTransfer() bool {
	return n.isLeader() && n.writeProgress.rejectedIn.Load() == n.raft.Load().CurrentTerm()
}

// pendingDuration returns for how long a decision has been due, or 0.
func (w *writeProgressTracker) pendingDuration() time.Duration {
	if since := w.waitingSince.Load(); since != nil {
		return time.Since(*since)
	}
	return 0
}

// describeStall describes that writes are not decided, or returns "" if they are.
func (w *writeProgressTracker) describeStall() string {
	waited := w.pendingDuration()
	if waited < stalledAfter {
		return ""
	}
	return fmt.Sprintf("no write has been decided for %v", waited.Round(time.Second))
}

// failedLeaderProbe is a probe that a leader has not decided.
type failedLeaderProbe struct {
	to    health.LeaderTerm
	cause error
}

// watchWriteProgress probes when there is a reason to, and judges the leader by the results. Probes
// overlap, because an earlier one may wait on a connection that is dead.
func (n *Node) watchWriteProgress(ctx context.Context) {
	var probes sync.WaitGroup
	defer probes.Wait()
	var judge health.LeaderJudge
	failures := make(chan failedLeaderProbe, 2*stalledAfter/progressEvery)
	index, quietSince, checked := n.fsm.Index(), time.Now(), time.Now()
	rejections := 0 // counted, not timed: a process that was paused has not been stuck

	for !sleep.UntilBoundary(ctx, progressEvery) {
		if now := n.fsm.Index(); now != index {
			index, quietSince, rejections = now, time.Now(), 0
		}
		n.writeProgress.markOpenProposalsPending()
		n.SetWarnings("outcomes", n.lateOutcomes.warnings(n.Leader() != "")...)
		for range len(failures) {
			f := <-failures
			judge.RecordProbeFailure(f.to, classifyLeaderProbeFailure(f.cause), f.cause)
		}

		passed := min(time.Since(checked), 2*progressEvery) // a pause of this process is not the leader's fault
		checked = time.Now()
		n.dropLeaderIfUnhealthy(ctx, &judge, passed)
		to := n.followedLeader()
		if judge.IsProbeDue(n.healthView(), n.isLeaderSilentOrAccused(to.Leader), time.Since(quietSince)) {
			judge.RecordProbeSent(to)
			probes.Go(func() { n.probeLeaderWithEmptyEntry(ctx, to, failures) })
		}

		if rejections++; !n.isBlockedByLeaderTransfer() {
			rejections = 0
		}
		if stuck := time.Duration(rejections) * progressEvery; stuck > 2*n.electionTimeout()+transferStuckAfter {
			n.halt(&HaltError{ExitCode: ExitStalled, Err: fmt.Errorf(
				"a leadership transfer is stuck and has blocked all writes for %v, "+
					"so this node stops and another can lead; nothing is lost: start the node again", stuck)})
			return
		}
	}
}

// isLeaderSilentOrAccused reports whether the leader is silent, or another voter has asked about it.
func (n *Node) isLeaderSilentOrAccused(leader string) bool {
	asked := n.writeProgress.probeRequested.Swap(false)
	last, _ := n.peers.lastPong(leader)
	// A leader that has never responded gets the time for one ping.
	silent := leader != "" && (last.missed || last.pong == nil && time.Since(n.peers.began) > pingEvery+pingTimeout)
	return asked || silent
}

// probeLeaderWithEmptyEntry asks for an empty entry. A follower's probe does not queue behind its calls, so that
// a failure is always the leader's or the link's.
func (n *Node) probeLeaderWithEmptyEntry(ctx context.Context, to health.LeaderTerm, failures chan<- failedLeaderProbe) {
	ctx, cancel := context.WithTimeout(ctx, stalledAfter)
	defer cancel()

	if to.Leader == "" {
		_, _, changed := n.leader.current()
		// The next leader is tried at once, so that this node is ready with it.
		if n.proposeOnce(ctx, nil).Fate != proposal.Committed &&
			n.sleepOrUntilLeaderChange(ctx, progressEvery, changed) && isClosed(changed) {
			n.proposeOnce(ctx, nil)
		}
		return
	}

	n.writeProgress.markWritePending()
	var pinged sync.WaitGroup
	defer pinged.Wait()
	servers := n.raftServers()
	if i := positionOfRaftServer(servers, to.Leader); i >= 0 {
		pinged.Go(func() { n.peers.ping(ctx, servers[i]) }) // for its applied index
	}

	o := n.forwardToLeader(ctx, &peerpb.Request{
		Body: &peerpb.Request_Fence{Fence: &peerpb.Fence{BudgetUs: fsm.Micros(stalledAfter)}},
	})
	if o.Fate != proposal.Committed {
		select {
		case failures <- failedLeaderProbe{to, o.Err}:
		default:
		}
	}
}
