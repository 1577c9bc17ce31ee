package cluster

import (
	"context"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// waitUntil lets time pass until ok.
func (s *simCluster) waitUntil(what string, ok func() bool) {
	s.t.Helper()
	for end := time.Now().Add(5 * time.Minute); !ok(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			s.t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func (s *simCluster) awaitLeader() (leader *simNode) {
	s.waitUntil("a node leads", func() bool {
		for _, x := range s.nodes {
			if x.node != nil && x.node.checkIsEstablishedLeader() == nil {
				leader = x
			}
		}
		return leader != nil
	})
	return leader
}

func (s *simCluster) setIsolated(x *simNode, on bool) {
	for _, o := range s.nodes {
		if o != x {
			s.net.setLinkCut(x.id+":1", o.id+":1", on)
			s.net.setLinkCut(o.id+":1", x.id+":1", on)
		}
	}
}

// proposeTick tries to add one entry to the log.
func (n *simNode) proposeTick() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	n.node.proposeOnce(ctx, []*fsm.Command{{Op: fsmpb.Op_OP_TICK}})
}

func (n *simNode) lastLogIndex() uint64 { return n.node.raft.Load().LastIndex() }

// writeUntilLogsTruncated writes until the running nodes have deleted the entries after index.
func (s *simCluster) writeUntilLogsTruncated(index uint64) {
	s.waitUntil("the running nodes have deleted their old log entries", func() bool {
		s.awaitLeader().proposeTick()
		for _, x := range s.nodes {
			if first, _ := x.log.FirstIndex(); x.node != nil && first <= index+1 {
				return false
			}
		}
		return true
	})
}

// crashLeaderAndRejoinBySnapshot makes the leader x crash with an entry that nobody else has, and keeps it away
// until it needs a snapshot. The other faults are too short for that.
func (s *simCluster) crashLeaderAndRejoinBySnapshot(x *simNode) {
	s.setIsolated(x, true)
	x.proposeTick()
	had := x.lastLogIndex()
	s.stopNode(x, false)
	time.Sleep(time.Second) // what it has sent is lost
	s.setIsolated(x, false)
	s.awaitLeader().proposeTick()
	s.checkCommittedLogsMatch()
	s.writeUntilLogsTruncated(had)
	s.reopenStoppedNode(x)
	s.waitUntil(x.id+" has caught up", x.node.caughtUp.Load)
}

// checkCommittedLogsMatch compares the entries that the nodes count as committed. A wrong one does
// harm only when a third node asks for just that entry, which chance hardly brings about.
func (s *simCluster) checkCommittedLogsMatch() {
	for _, x := range s.nodes {
		if x.node == nil || x.node.raft.Load() == nil {
			continue
		}
		applied := x.node.raft.Load().AppliedIndex()
		err := x.log.Walk(func(l *raft.Log) error {
			switch term, seen := s.terms[l.Index]; {
			case l.Index > applied:
			case !seen:
				s.terms[l.Index] = l.Term
			case term != l.Term:
				s.t.Errorf("%s keeps entry %d of term %d, but that of term %d was committed", x.id, l.Index, l.Term, term)
			}
			return nil
		})
		if err != nil {
			s.t.Error(err)
		}
	}
}

// A deposed leader gets a snapshot and leads again. A learner lacks one call's worth of
// entries, of which the last was never committed. checkStateHash notices if it gets that.
func TestAReelectedLeaderNeverSendsItsOldUncommittedEntry(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		s := newSimCluster(t, 1)
		s.learners = 1
		s.start()
		defer s.stopAll()

		x, far := s.awaitLeader(), s.nodes[3]
		time.Sleep(3 * time.Second)
		had := far.lastLogIndex()
		s.stopNode(far, false)
		for x.lastLogIndex() < had+uint64(raft.DefaultConfig().MaxAppendEntries)-1 {
			x.proposeTick()
		}

		uncommitted := x.lastLogIndex() + 1
		x.threshold = 1 << 20 // a snapshot of its own would delete the old entries
		s.crashLeaderAndRejoinBySnapshot(x)
		s.waitUntil(x.id+" leads again", func() bool {
			return s.awaitLeader().node.MoveLeader(t.Context(), fsm.Basis{}, x.id) == nil && s.awaitLeader() == x
		})
		time.Sleep(time.Second) // the former leader gives up its calls

		s.mu.Lock()
		if _, command := s.hashes[uncommitted]; !command {
			s.hashes[uncommitted] = 0 // the next leader's first entry, which no state machine sees
		}
		s.mu.Unlock()
		s.reopenStoppedNode(far)
		s.waitUntil("the learner has caught up", far.node.caughtUp.Load)
	})
}
