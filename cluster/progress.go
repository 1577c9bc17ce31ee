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
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
)

// Whether this node's writes are decided. A leader that sends heartbeats proves nothing: they
// need no disk, and go on while raft rejects entries. Neither do entries that arrive: nobody
// may be able to reach the leader that sends them. So each node notes since when it has waited
// for a call of its own to be decided through the log, and probes with an empty entry.

const (
	progressEvery = 500 * time.Millisecond
	stalledAfter  = health.Stalled
	// stuckAfter is how long a leader may reject writes for a transfer, beyond the two
	// election timeouts that a transfer can take.
	stuckAfter = 4 * time.Second
)

// progressWatch knows for how long a node has waited for a decision.
type progressWatch struct {
	waitingSince atomic.Pointer[time.Time] // the first proposal since the last decision; nil: none
	proof        atomic.Uint64             // the index of the last decision
	doubted      atomic.Bool               // another voter has asked about the leader
	rejectedIn   atomic.Uint64             // the term in which raft rejected this node's last entry for a transfer, or 0
}

// expect notes that a decision is due.
func (w *progressWatch) expect() {
	if w.waitingSince.Load() == nil {
		now := time.Now()
		w.waitingSince.CompareAndSwap(nil, &now)
	}
}

// doubt asks for a probe.
func (w *progressWatch) doubt() { w.doubted.Store(true) }

// decided notes that a call of this node was answered as of index. known is the index that
// this node had applied when it sent the call. An answer that needed no new entry proves
// nothing: a leader that hangs may still replay from memory.
func (w *progressWatch) decided(index, known uint64) {
	if index <= max(known, w.proof.Load()) {
		return
	}
	w.proof.Store(index)
	w.waitingSince.Store(nil)
}

// appended notes the result of an entry that this node has given to raft in term.
func (w *progressWatch) appended(term uint64, err error) {
	if errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		w.rejectedIn.Store(term)
	} else {
		w.rejectedIn.Store(0)
	}
}

// rejectsForTransfer reports whether this node leads, and raft has rejected its last entry for
// a transfer. An earlier term does not count: beside full disks, no later entry may get a result.
func (n *Node) rejectsForTransfer() bool {
	return n.isLeader() && n.progressWatch.rejectedIn.Load() == n.raft.Load().CurrentTerm()
}

// waited returns for how long a decision has been due, or 0.
func (w *progressWatch) waited() time.Duration {
	if since := w.waitingSince.Load(); since != nil {
		return time.Since(*since)
	}
	return 0
}

// stall describes that writes are not decided, or returns "" if they are.
func (w *progressWatch) stall() string {
	waited := w.waited()
	if waited < stalledAfter {
		return ""
	}
	return fmt.Sprintf("no write has been decided for %v", waited.Round(time.Second))
}

// failedProbe is a probe that a leader has not decided.
type failedProbe struct {
	to    health.Reign
	cause error
}

// watchWrites probes when there is a reason to, and judges the leader by the results. Probes
// overlap, because an earlier one may wait on a connection that is dead.
func (n *Node) watchWrites(ctx context.Context) {
	var probes sync.WaitGroup
	defer probes.Wait()
	var judge health.Judge
	failures := make(chan failedProbe, 2*stalledAfter/progressEvery)
	index, quietSince, looked := n.fsm.index(), time.Now(), time.Now()
	rejections := 0 // counted, not timed: a process that was paused has not been stuck
	for !beat(ctx, progressEvery) {
		if now := n.fsm.index(); now != index {
			index, quietSince, rejections = now, time.Now(), 0
		}
		for range len(failures) {
			f := <-failures
			judge.Failed(f.to, failureOf(f.cause), f.cause)
		}
		passed := min(time.Since(looked), 2*progressEvery) // nor is the leader to blame for a pause
		looked = time.Now()
		n.judgeLeader(ctx, &judge, passed)
		if to := n.reign(); judge.ProbeDue(n.view(), n.doubts(to.Leader), time.Since(quietSince)) {
			judge.Probing(to)
			probes.Go(func() { n.probe(ctx, to, failures) })
		}
		if rejections++; !n.rejectsForTransfer() {
			rejections = 0
		}
		if stuck := time.Duration(rejections) * progressEvery; stuck > 2*n.electionTimeout()+stuckAfter {
			n.halt(&HaltError{ExitCode: ExitStalled, Err: fmt.Errorf(
				"a leadership transfer is stuck and has blocked all writes for %v, so this node stops and another can lead; nothing is lost: start the node again", stuck)})
			return
		}
	}
}

// doubts reports whether the leader is silent, or another voter has asked about it.
func (n *Node) doubts(leader string) bool {
	asked := n.progressWatch.doubted.Swap(false)
	heard, _ := n.peers.last(leader)
	// A leader that was never heard gets the time for one ping.
	silent := leader != "" && (heard.missed || heard.pong == nil && time.Since(n.peers.began) > pingEvery+pingTimeout)
	return asked || silent
}

// probe asks for an empty entry. A follower's probe does not queue behind its calls, so that
// a failure is always the leader's or the link's.
func (n *Node) probe(ctx context.Context, to health.Reign, failures chan<- failedProbe) {
	ctx, cancel := context.WithTimeout(ctx, stalledAfter)
	defer cancel()
	if to.Leader == "" {
		_, _, changed := n.leader.current()
		// The next leader is tried at once, so that this node is ready with it.
		if n.proposeOnce(ctx, nil).fate != committed && n.pause(ctx, progressEvery, changed) && isClosed(changed) {
			n.proposeOnce(ctx, nil)
		}
		return
	}
	n.progressWatch.expect()
	var pinged sync.WaitGroup
	defer pinged.Wait()
	servers := n.servers()
	if i := serverIndex(servers, to.Leader); i >= 0 {
		pinged.Go(func() { n.peers.ping(ctx, servers[i]) }) // for its applied index
	}
	o := n.forward(ctx, &peerpb.Request{Body: &peerpb.Request_Fence{Fence: &peerpb.Fence{BudgetUs: fsm.Micros(stalledAfter)}}})
	if o.fate != committed {
		select {
		case failures <- failedProbe{to, o.err}:
		default:
		}
	}
}
