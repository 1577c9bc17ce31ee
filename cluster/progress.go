package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Whether the cluster decides writes. A leader that every node can reach proves nothing:
// heartbeats need no disk, and go on while raft rejects entries. So each node notes since
// when it has waited for an entry, and asks for an empty one when the log is quiet.

const (
	progressEvery = 500 * time.Millisecond
	overdueAfter  = 2 * time.Second  // then an empty entry shows whether only one call was unlucky
	stalledAfter  = defaultBudget    // without a decision for so long, a node is not ready
	quietAtMost   = 15 * time.Second // then the leader commits an empty entry
	// stuckAfter is how long a leader may reject writes for a transfer, beyond the two
	// election timeouts that a transfer can take.
	stuckAfter = 4 * time.Second
)

// progressWatch knows for how long a node has waited for a decision.
type progressWatch struct {
	waitingSince atomic.Pointer[time.Time] // the first proposal since the last decision; nil: none
	inTransfer   atomic.Bool               // raft rejected this node's last entry for a leadership transfer
}

// expect notes that a decision is due.
func (w *progressWatch) expect() {
	if w.waitingSince.Load() == nil {
		now := time.Now()
		w.waitingSince.CompareAndSwap(nil, &now)
	}
}

// decided notes that the cluster has decided an entry.
func (w *progressWatch) decided() {
	w.waitingSince.Store(nil)
	w.inTransfer.Store(false)
}

// appended notes the result of an entry that this node has given to raft.
func (w *progressWatch) appended(err error) {
	w.inTransfer.Store(errors.Is(err, raft.ErrLeadershipTransferInProgress))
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

// watchWrites proposes an empty entry while a decision is overdue, and when the log has
// been quiet for long. Followers wait longer than the leader, so that one entry serves all;
// they are needed under a leader that is stuck, or of a version that does not do this.
func (n *Node) watchWrites(ctx context.Context) {
	index, quietSince := n.fsm.index(), time.Now()
	rejections := 0 // counted, not timed: a process that was paused has not been stuck
	for !beat(ctx, progressEvery) {
		if now := n.fsm.index(); now != index {
			index, quietSince, rejections = now, time.Now(), 0
		}
		quiet := quietAtMost
		if !n.isLeader() {
			quiet += stalledAfter
		}
		if n.progressWatch.waited() > overdueAfter || time.Since(quietSince) > quiet {
			probe, cancel := context.WithTimeout(ctx, stalledAfter)
			n.proposeOnce(probe, nil)
			cancel()
		}
		if rejections++; !n.isLeader() || !n.progressWatch.inTransfer.Load() {
			rejections = 0
		}
		if stuck := time.Duration(rejections) * progressEvery; stuck > 2*n.cfg.electionTimeout()+stuckAfter {
			n.halt(&HaltError{ExitCode: ExitStalled, Err: fmt.Errorf(
				"a leadership transfer is stuck and has blocked all writes for %v, so this node stops and another can lead; nothing is lost: start the node again", stuck)})
			return
		}
	}
}
