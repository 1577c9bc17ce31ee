package cluster

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// keepReservingForDuration makes five claims a second, which a full disk does not take.
func (s *simCluster) keepReservingForDuration(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		mustProposeUnrefused(s.t, s.awaitLeader().node, reserveCmd(fmt.Sprint("order-", time.Now().UnixNano())))
	}
}

// restartWithFrequentSnapshots restarts the nodes with a short log, and a state of so many bytes.
func (s *simCluster) restartWithFrequentSnapshots(stateBytes uint64) {
	for _, x := range s.nodes {
		s.stopNode(x, true)
		x.threshold, x.witnessFile = 20, filepath.Join(s.t.TempDir(), "witness.json")
		x.state.bytes.Store(stateBytes)
		s.reopenStoppedNode(x)
		s.waitUntil(x.id+" is ready", x.isReady)
	}
	time.Sleep(2 * pingEvery)
}

func TestAFollowerWhoseDiskWasFullGetsOnlyWhatItMissed(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	withSimCluster(t, func(t *testing.T, s *simCluster) {
		s.restartWithFrequentSnapshots(1 << 30)
		leader, others := s.leaderAndFollowers()
		var views atomic.Int32
		n := leader.node
		n.store.ServeSnapshots(func() *fsm.View { views.Add(1); return n.View() })
		s.keepReservingForDuration(15 * time.Second)
		others[0].setFreeSpace(10 << 20)
		s.keepReservingForDuration(time.Minute)
		others[0].setFreeSpace(500 << 20)
		missed := leader.lastLogIndex()
		s.waitUntil("the follower whose disk was full has caught up", func() bool { return others[0].lastLogIndex() >= missed })
		if views.Load() > 0 || s.awaitLeader() != leader {
			t.Errorf("the follower whose disk was full got %d snapshots, and %s leads; want none, and %s",
				views.Load(), s.awaitLeader().id, leader.id)
		}
	})
}

// raft is told of a success that did not happen, so it must find no entry to count.
func TestEntriesRefusedByAFullDiskDoNotCountForQuorum(t *testing.T) {
	t.Parallel()
	withSimCluster(t, func(t *testing.T, s *simCluster) {
		leader, others := s.leaderAndFollowers()
		full, n := others[0], leader.node
		// Its pings do not show the full disk, so the leader proposes.
		full.log.disk.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: 10 << 20, TotalBytes: 1 << 30})
		s.stopNode(others[1], false)

		had, committed := full.lastLogIndex(), n.raft.Load().CommitIndex()
		for i := range 3 {
			if d, err := n.Propose(t.Context(), []*fsm.Command{reserveCmd(fmt.Sprint("order-", i))}, 0); err == nil && d.Results[0].Code == "" {
				t.Fatalf("a claim that only one disk has is granted: %+v", d.Results[0])
			}
		}
		if leader.lastLogIndex() <= had || full.lastLogIndex() != had || !n.isLeader() {
			t.Fatalf("the log went from %d to %d on the leader and to %d on the full disk, and %q leads; "+
				"want the same leader, and only its log to grow", had, leader.lastLogIndex(), full.lastLogIndex(), n.Leader())
		}
		if now := n.raft.Load().CommitIndex(); now != committed {
			t.Errorf("the commit index went from %d to %d, although the only follower refused the entries",
				committed, now)
		}

		s.reopenStoppedNode(others[1]) // now entries are committed without the full disk
		s.keepReservingForDuration(10 * time.Second)
		witnessed := n.rollback.Witness().HighestIndexOfNode(full.id, n.id.Get().Instances[full.id])
		if confirmed := n.net.Followers().CommitIndexes()[full.id]; confirmed > had || witnessed > had {
			t.Errorf("the log on the full disk ends at %d, but the leader counts %d as confirmed, and its witness %d",
				had, confirmed, witnessed)
		}
	})
}

func TestNamespaceDeletionFailsIfQuorumNeedsAFullStaleNode(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	withSimCluster(t, func(t *testing.T, s *simCluster) {
		s.restartWithFrequentSnapshots(1 << 10)
		leader, others := s.leaderAndFollowers()
		full, dead := others[0], others[1]
		s.stopNode(full, false)
		s.keepReservingForDuration(30 * time.Second)
		full.setFreeSpace(30 << 20)
		s.reopenStoppedNode(full)
		full.setFreeSpace(30 << 20)
		s.stopNode(dead, false)
		time.Sleep(30 * time.Second)
		deletion := &fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_DELETE, Namespace: "default", Force: true}
		want := "the disk is full on " + full.id + ": free space there; bring back " + dead.id
		if text := proposeAndGetRefusalText(t, leader.node, deletion); !strings.HasSuffix(text, want) {
			t.Errorf("deleting a namespace: refusal %q, want it to end with %q", text, want)
		}
		for _, x := range []*simNode{leader, full} {
			warnings := x.node.Status(t.Context()).Warnings
			if !slices.ContainsFunc(warnings, func(w idem.Warning) bool { return w.Node == full.id && w.Kind == snapshotSpaceWarningKind }) {
				t.Errorf("warnings at %s = %+v, want one that a snapshot does not fit on %s", x.id, warnings, full.id)
			}
		}
	})
}

func TestALeaderWithAFullDiskHandsOverToNodesLowOnSpace(t *testing.T) {
	t.Parallel()
	for name, free := range map[string]uint64{"only their reserve": 70 << 20, "less than twice their reserve": 150 << 20} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withSimCluster(t, func(t *testing.T, s *simCluster) {
				leader, others := s.leaderAndFollowers()
				claim := mustProposeUnrefused(t, leader.node, reserveCmd("open-key-1"))[0].Record
				leader.setFreeSpace(30 << 20)
				for _, x := range others {
					x.setFreeSpace(free)
				}
				time.Sleep(10 * time.Second)
				mustProposeUnrefused(t, others[0].node, commitCmd(claim.Key, claim.Token))
			})
		})
	}
}

func TestFullDisksRefuseWritesButAllowNamespaceDeletion(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for _, full := range []string{"all nodes", "the followers"} {
		t.Run(full, func(t *testing.T) {
			t.Parallel()
			withSimCluster(t, func(t *testing.T, s *simCluster) {
				leader, others := s.leaderAndFollowers()
				mustProposeUnrefused(t, leader.node, &fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "reports"})
				mustProposeUnrefused(t, leader.node, &fsm.Command{Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level})
				claims := mustProposeUnrefused(t, leader.node, reserveCmdsForKeyRange(0, 2)...)
				commit := func(i int) *fsm.Command { return commitCmd(claims[i].Record.Key, claims[i].Record.Token) }
				time.Sleep(time.Second)
				for _, x := range s.nodes {
					if x != leader || full == "all nodes" {
						x.setFreeSpace(30 << 20)
					}
				}
				_, _ = leader.node.Propose(t.Context(), []*fsm.Command{commit(0)}, 0) // before anybody knows
				time.Sleep(2 * pingEvery)
				for _, x := range s.nodes {
					if text := proposeAndGetRefusalText(t, x.node, commit(1)); !strings.Contains(text, "the disk is full on") {
						t.Errorf("commit at %s: refusal %q, want it to name the full disks", x.id, text)
					}
				}
				mustProposeUnrefused(t, others[0].node, &fsm.Command{Op: fsmpb.Op_OP_FORGET, Namespace: "reports", BeforeUs: 1})
				mustProposeUnrefused(t, others[0].node, &fsm.Command{
					Op: fsmpb.Op_OP_NAMESPACE_DELETE, Namespace: "reports", Force: true,
				})
				if s.awaitLeader() != leader {
					t.Error("the leader has changed, although no other node has more free space")
				}

				for _, x := range s.nodes {
					x.setFreeSpace(10 << 20) // too little even for an election
				}
				time.Sleep(time.Minute)
				for _, x := range s.nodes {
					text := proposeAndGetRefusalText(t, x.node, reserveCmd("new-key-1"))
					if !strings.Contains(text, "the disk is full on") ||
						strings.Contains(text, "leader") {
						t.Errorf("new key at %s: refusal %q, want it to blame the full disks, not a missing leader",
							x.id, text)
					}
				}
				for _, x := range s.nodes {
					x.setFreeSpace(500 << 20)
				}
				time.Sleep(time.Minute)
				mustProposeUnrefused(t, s.awaitLeader().node, commit(1), reserveCmd("new-key-1"))
			})
		})
	}
}

// fullDiskLogStore is a log without free space while full is set.
type fullDiskLogStore struct {
	raft.LogStore
	full *atomic.Bool
}

func (d fullDiskLogStore) StoreLogs(logs []*raft.Log) error {
	if d.full.Load() {
		return fmt.Errorf("write the log: %w", syscall.ENOSPC)
	}
	return d.LogStore.StoreLogs(logs)
}

// B33: a leader with a full disk steps down, the others serve, and the node returns
// once there is space (vault#3725, etcd#3068). What it failed to write is never
// reported as done.
func TestB33_ALeaderWithAFullDiskStepsDown(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inVirtualTime(t, testB33_ALeaderWithAFullDiskStepsDown)
}

func testB33_ALeaderWithAFullDiskStepsDown(t *testing.T) {
	full := map[string]*atomic.Bool{"n1": {}, "n2": {}, "n3": {}}
	c := startTestCluster(t, 3, "", func(cfg *Config) {
		on := full[cfg.NodeID]
		cfg.wrapLogs = func(s raft.LogStore) raft.LogStore { return fullDiskLogStore{s, on} }
	})
	was := c.leaderIndex()
	reserveAndCommit(t, c.nodes[was], "room-0001")
	// A follower without the next entry could elect the full node again, any number of times.
	c.awaitLogReplicated(c.nodes[was])
	full[c.nodes[was].ID()].Store(true)
	began := time.Now()
	reserveAndCommit(t, c.nodes[was], "full-0001") // through the next leader
	reserveAndCommit(t, c.nodes[(was+1)%3], "full-0002")
	t.Logf("acknowledged elsewhere %v after the disk was full", time.Since(began).Round(time.Millisecond))
	if now := c.leaderIndex(); now == was {
		t.Error("the node with the full disk leads")
	}
	full[c.nodes[was].ID()].Store(false)
	c.waitReady()
	c.awaitSameState()
	select {
	case h := <-c.halts:
		t.Errorf("a node halted after the leader's disk was full: %v", h)
	default:
	}
}
