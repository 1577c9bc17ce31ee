package cluster

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/cluster/internal/transport"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

var largeResponse = bytes.Repeat([]byte{'7'}, 60_000)

// commitLargeResponses adds entries of eight large outcomes each, and returns a duplicate of each key.
func commitLargeResponses(t *testing.T, n *Node, entries int, ttl time.Duration) (duplicates []*fsm.Command) {
	t.Helper()
	var cmds []*fsm.Command
	for i := range 8 * entries {
		key := fmt.Sprintf("large-%06d", i)
		r, _ := mustPropose(t, n, reserveCmd(key))
		c := commitCmd(key, r.Record.Token)
		c.Response, c.TtlUs = largeResponse, fsm.Micros(ttl)
		cmds, duplicates = append(cmds, c), append(duplicates, reserveCmd(key))
	}
	if _, err := n.Propose(t.Context(), cmds, 0); err != nil {
		t.Fatal(err)
	}
	return duplicates
}

func (n *simNode) isReady() bool {
	return !slices.ContainsFunc(n.node.Ready(), func(c idem.Check) bool { return !c.OK })
}

func TestANodeCatchesUpOverASlowLink(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	withSimCluster(t, func(t *testing.T, s *simCluster) {
		leader, others := s.leaderAndFollowers()
		far := others[0]
		s.net.slow.Store(far.id+":1", 200_000)
		commitLargeResponses(t, leader.node, 8, time.Hour)
		s.waitUntil("the node that lags behind a slow link is not ready", func() bool { return !far.isReady() })
		s.waitUntil("the node behind the slow link has caught up and is ready", far.isReady)
	})
}

// A snapshot brings today's state under the index of an older mark.
func TestANodeCountsOnceItHasTheLog(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	withSimCluster(t, func(t *testing.T, s *simCluster) {
		leader, others := s.leaderAndFollowers()
		far := others[0]
		var views atomic.Int32
		leader.node.store.ServeSnapshots(func() *fsm.View { views.Add(1); return leader.node.View() })

		s.stopNode(far, false)
		s.writeUntilLogsTruncated(leader.lastLogIndex() + 64)
		if err := leader.node.raft.Load().Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		commitLargeResponses(t, leader.node, 6, time.Second)
		end := leader.lastLogIndex()
		time.Sleep(2 * transport.RedialAtMost)
		if n := views.Load(); n > 0 {
			t.Errorf("the leader has read its state %d times for a dead node", n)
		}

		s.net.slow.Store(far.id+":1", 200_000)
		s.restartNode(far)
		s.waitUntil("the returning node has the leader's state", func() bool { return far.node.fsm.lastAppliedIndex() >= end })
		st := leader.node.Status(t.Context())
		if x := st.Nodes[slices.Index(s.nodes, far)]; far.isReady() || !x.CatchingUp || x.Lag == 0 || st.Quorum.CanLose != 0 {
			t.Errorf("with the state but not the log: ready %v, %+v, %+v; want it catching up and not counted",
				far.isReady(), x, st.Quorum)
		}

		s.waitUntil("the returning node is ready", far.isReady)
		if q := leader.node.Status(t.Context()).Quorum; far.lastLogIndex() < end || q.CanLose != 1 {
			t.Errorf("the node is ready with %d of %d entries, quorum %+v; want all entries, and one node to spare",
				far.lastLogIndex(), end, q)
		}
	})
}

func TestShortDisksRefuseOnlyNewClaims(t *testing.T) {
	t.Parallel()
	withSimCluster(t, func(t *testing.T, s *simCluster) {
		short := &storage.Space{Free: 90 << 20, Total: 1 << 30}
		first, _ := s.leaderAndFollowers()
		first.space.Store(short)
		time.Sleep(2 * pingEvery)
		leader, others := s.leaderAndFollowers()
		if leader == first {
			t.Fatal("the only node that is low on space still leads")
		}

		reserveAndCommit(t, first.node, "settled-1")
		claim, _ := mustPropose(t, first.node, reserveCmd("claimed-1"))
		for _, full := range [][]*simNode{others, s.nodes} {
			for _, x := range full {
				x.space.Store(short)
			}
			time.Sleep(2 * pingEvery)
			d, err := first.node.Propose(t.Context(), []*fsm.Command{
				reserveCmd("settled-1"), reserveCmd("new-key-1"), commitCmd("claimed-1", claim.Record.Token),
			}, 0)
			if err != nil {
				t.Fatal(err)
			}
			if r := d.Results; r[0].Outcome != fsm.OutcomeReplayed || r[2].Outcome != fsm.OutcomeCommitted ||
				r[1].Code != idem.CodeUnavailable || r[1].Unknown || !strings.Contains(r[1].Detail, first.id) {
				t.Errorf("with %d disks low on space: %+v, want a replay, a refused new claim, and a commit",
					len(full), r)
			}
		}

		for _, x := range s.nodes {
			x.space.Store(nil)
		}
		time.Sleep(2 * pingEvery)
		reserveAndCommit(t, first.node, "new-key-1")
	})
}

func TestAnIdleClusterFreesDiskSpace(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	withSimCluster(t, func(t *testing.T, s *simCluster) {
		leader, _ := s.leaderAndFollowers()
		for _, x := range s.nodes {
			x.space.Store(&storage.Space{Free: 1 << 40, Total: 8 << 20})
		}
		commitLargeResponses(t, leader.node, 6, 30*time.Second)
		end := leader.lastLogIndex()
		time.Sleep(45 * time.Second)
		for _, x := range s.nodes {
			if first, _ := x.log.FirstIndex(); first < end-4 {
				t.Errorf("idle %s keeps the log entries from %d to %d, want them deleted to free space",
					x.id, first, end)
			}
			x.node.fsm.withReadLock(func(m *fsm.Machine) {
				if m.ResponsesDue(m.Now().Add(time.Hour)) {
					t.Errorf("%s keeps expired responses", x.id)
				}
			})
		}
	})
}

func TestALongListReadsFewResponses(t *testing.T) {
	t.Parallel()
	withSimCluster(t, func(t *testing.T, s *simCluster) {
		leader, others := s.leaderAndFollowers()
		duplicates := commitLargeResponses(t, leader.node, 10, time.Hour)
		size := func(d *fsm.Decision, err error) (bytes int) {
			if err != nil {
				t.Fatal(err)
			}
			for _, r := range d.Results {
				bytes += len(r.Record.Response)
			}
			return bytes
		}
		for _, n := range []*Node{leader.node, others[0].node} {
			for _, cmds := range [][]*fsm.Command{duplicates, append(slices.Clip(duplicates), reserveCmd("new-key-1"))} {
				few, all := size(n.ProposeSparingly(t.Context(), cmds)), size(n.Propose(t.Context(), cmds, 0))
				if few > maxDecisionBytes || all != len(duplicates)*len(largeResponse) {
					t.Errorf("%d commands: ProposeSparingly returns %d bytes, Propose %d; want at most %d, and %d",
						len(cmds), few, all, maxDecisionBytes, len(duplicates)*len(largeResponse))
				}
			}
		}
	})
}

func TestTheQueueIsBoundedInBytes(t *testing.T) {
	t.Parallel()
	q, c, held := newFairProposalQueue(maxQueuedCommands), commitCmd("large-1", 1), 0
	c.Response = make([]byte, 256<<10)
	for q.push(newProposal(t.Context(), []*fsm.Command{c})) {
		held += len(c.Response)
	}
	if held != 64<<20 {
		t.Errorf("the queue accepted %d bytes before it refused, want 64 MiB", held)
	}
}
