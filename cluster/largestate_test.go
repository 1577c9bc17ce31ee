package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// proposeAll decides commands that must not be refused.
func proposeAll(t testing.TB, n *Node, cmds ...*fsm.Command) []fsm.Result {
	t.Helper()
	return proposeWithin(t, defaultCallTimeout, n, cmds...)
}

func proposeWithin(t testing.TB, timeout time.Duration, n *Node, cmds ...*fsm.Command) []fsm.Result {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	d, err := n.Propose(ctx, cmds, 0)
	if err != nil {
		t.Fatal(err)
	}
	for i, r := range d.Results {
		if r.Code != "" {
			t.Fatalf("%v is refused with %s (%s), want it accepted", cmds[i].Op, r.Code, r.Detail)
		}
	}
	return d.Results
}

func oldKeyReserveCmds(from, to int) (cmds []*fsm.Command) {
	for i := from; i < to; i++ {
		cmds = append(cmds, reserveCmd(fmt.Sprintf("old-key-%06d", i)))
	}
	return cmds
}

func (s *simCluster) restartAll() {
	for _, x := range s.nodes {
		s.stopNode(x, true)
		s.restartNode(x)
		s.waitUntil(x.id+" is ready", x.isReady)
	}
}

// commitKeysToSlowDisks commits so many keys, and leaves them on disks that need some time for a read.
func (s *simCluster) commitKeysToSlowDisks(keys int, read time.Duration) {
	var commits []*fsm.Command
	for _, r := range proposeAll(s.t, s.awaitLeader().node, oldKeyReserveCmds(0, keys)...) {
		c := commitCmd(r.Record.Key, r.Record.Token)
		c.Response, c.HasResponse = []byte(`{"id":1}`), true
		commits = append(commits, c)
	}
	proposeAll(s.t, s.awaitLeader().node, commits...)
	time.Sleep(time.Second)
	s.restartAll()
	s.awaitLeader()
	for _, x := range s.nodes {
		x.state.delay.Store(int64(read))
		x.state.readsUnderLock.Store(0)
	}
}

func TestOldDuplicatesDoNotStopNewKeys(t *testing.T) {
	t.Parallel()
	withSimCluster(t, func(t *testing.T, s *simCluster) {
		const read = 20 * time.Millisecond
		s.commitKeysToSlowDisks(900, read)
		leader, others := s.leaderAndFollowers()

		for name, duplicates := range map[string]func(){
			"replayed by the leader": func() { leader.node.ReplayEach(oldKeyReserveCmds(0, 300)) },
			"replayed by a follower": func() { proposeAll(t, others[0].node, oldKeyReserveCmds(300, 600)...) },
			"decided by the log":     func() { proposeAll(t, others[1].node, append(oldKeyReserveCmds(600, 900), reserveCmd("new-key-0"))...) },
		} {
			var storm sync.WaitGroup
			storm.Go(duplicates)
			for i := range 60 { // also while every node counts the replays
				began := time.Now()
				reserveAndCommit(t, leader.node, fmt.Sprintf("new-%x-%d", name, i))
				if took := time.Since(began); took > 3*read {
					t.Fatalf("beside duplicates that are %s, a new key took %v, want at most %v", name, took, 3*read)
				}
				time.Sleep(50 * time.Millisecond)
			}
			storm.Wait()
		}

		for _, x := range s.nodes {
			if n := x.state.readsUnderLock.Load(); n > 0 {
				t.Errorf("%s has read from its disk %d times while it held the state machine's lock, want never",
					x.id, n)
			}
		}
	})
}

func TestTheLogIsKeptForAnAbsentMember(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for name, c := range map[string]struct {
		meanwhile func(s *simCluster, away *simNode)
		snapshot  bool
	}{
		"a short absence": {func(*simCluster, *simNode) {}, false},
		"beyond a restart of the others": {func(s *simCluster, away *simNode) {
			for _, x := range s.nodes {
				if x != away {
					s.stopNode(x, true)
					s.restartNode(x)
					s.awaitLeader()
				}
			}
		}, false},
		"a small state": {func(s *simCluster, _ *simNode) {
			for _, x := range s.nodes {
				x.state.bytes.Store(1 << 20)
			}
		}, true},
		"a disk low on space": {func(s *simCluster, _ *simNode) {
			for _, x := range s.nodes {
				x.space.Store(&storage.Space{Free: 1500 << 20, Total: 1 << 40})
			}
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withSimCluster(t, func(t *testing.T, s *simCluster) {
				s.restartWithShortLogs(1 << 30)
				_, others := s.leaderAndFollowers()
				away := others[0]
				had := away.lastLogIndex()
				s.stopNode(away, false)

				write := func() {
					for range 100 {
						s.awaitLeader().proposeTick()
						time.Sleep(200 * time.Millisecond)
					}
				}
				write()
				c.meanwhile(s, away)
				write()

				var views atomic.Int32
				for _, x := range s.nodes {
					if n := x.node; n != nil {
						n.store.ServeSnapshots(func() *fsm.View { views.Add(1); return n.View() })
					}
				}
				s.restartNode(away)
				s.waitUntil("the returning node has caught up", away.isReady)
				if sent := views.Load() > 0; sent != c.snapshot {
					t.Errorf("the returning node was sent a snapshot: %v, want %v", sent, c.snapshot)
				}
				s.writeUntilLogsTruncated(had + 100)
			})
		})
	}
}

// setFreeSpace gives the disk of a node so many bytes.
func (n *simNode) setFreeSpace(bytes uint64) {
	n.space.Store(&storage.Space{Free: bytes, Total: 1 << 30})
	n.log.disk.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: bytes, TotalBytes: 1 << 30})
}

func TestAFullLeaderHandsOverToNodesThatCanCommit(t *testing.T) {
	t.Parallel()
	for name, free := range map[string]uint64{"only their reserve": 70 << 20, "less than twice their reserve": 150 << 20} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withSimCluster(t, func(t *testing.T, s *simCluster) {
				leader, others := s.leaderAndFollowers()
				claim := proposeAll(t, leader.node, reserveCmd("open-key-1"))[0].Record
				leader.setFreeSpace(30 << 20)
				for _, x := range others {
					x.setFreeSpace(free)
				}
				time.Sleep(10 * time.Second)
				proposeAll(t, others[0].node, commitCmd(claim.Key, claim.Token))
			})
		})
	}
}

func TestANamespaceIsDeletedOnFullDisks(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for _, full := range []string{"all nodes", "the followers"} {
		t.Run(full, func(t *testing.T) {
			t.Parallel()
			withSimCluster(t, func(t *testing.T, s *simCluster) {
				leader, others := s.leaderAndFollowers()
				proposeAll(t, leader.node, &fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "reports"})
				claims := proposeAll(t, leader.node, oldKeyReserveCmds(0, 2)...)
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
					if text := refusalReason(t, x.node, commit(1)); !strings.Contains(text, "the disk is full on") {
						t.Errorf("commit at %s: refusal %q, want it to name the full disks", x.id, text)
					}
				}
				proposeAll(t, others[0].node, &fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_DELETE, Namespace: "reports", Force: true})
				if s.awaitLeader() != leader {
					t.Error("the leader has changed, although no other node has more free space")
				}

				for _, x := range s.nodes {
					x.setFreeSpace(10 << 20) // too little even for an election
				}
				time.Sleep(time.Minute)
				for _, x := range s.nodes {
					if text := refusalReason(t, x.node, reserveCmd("new-key-1")); !strings.Contains(text, "the disk is full on") ||
						strings.Contains(text, "leader") {
						t.Errorf("new key at %s: refusal %q, want it to blame the full disks, not a missing leader",
							x.id, text)
					}
				}
				for _, x := range s.nodes {
					x.setFreeSpace(500 << 20)
				}
				time.Sleep(time.Minute)
				proposeAll(t, s.awaitLeader().node, commit(1), reserveCmd("new-key-1"))
			})
		})
	}
}

// refusalReason returns why a command is not decided.
func refusalReason(t *testing.T, n *Node, c *fsm.Command) string {
	d, err := n.Propose(t.Context(), []*fsm.Command{c}, 0)
	if err != nil {
		return err.Error()
	}
	return d.Results[0].Detail
}

func TestANodeWithLittleMemoryWaitsForItsFilter(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		records, limit int64
		fit            bool
	}{{1000, 1 << 20, true}, {100e6, 800 << 20, true}, {1400e6, 4 << 30, false}, {1400e6, 8 << 30, true}, {1400e6, 0, true}} {
		if got := tableFiltersFitInMemory(c.records, c.limit); got != c.fit {
			t.Errorf("the filters of %d records fit into %d bytes: %v, want %v", c.records, c.limit, got, c.fit)
		}
	}

	withSimCluster(t, func(t *testing.T, s *simCluster) {
		proposeAll(t, s.awaitLeader().node, oldKeyReserveCmds(0, 10)...)
		time.Sleep(time.Second)
		for _, x := range s.nodes {
			s.stopNode(x, true)
			x.littleMemory = true
			x.state.scanGate.Store(make(chan struct{}))
			s.restartNode(x)
			s.waitUntil(x.id+" has caught up", x.node.isOwnInfoInLog)
			s.waitUntil(x.id+" has caught up", x.node.isCaughtUp)
		}

		time.Sleep(5 * time.Second)
		leader, others := s.leaderAndFollowers()
		if !leader.isReady() {
			t.Errorf("the leader is not ready while it builds its key filter: %v", leader.node.Ready())
		}
		for _, x := range others {
			failed := slices.DeleteFunc(x.node.Ready(), func(c idem.Check) bool { return c.OK })
			if len(failed) != 1 || !strings.Contains(failed[0].Detail, "0 of 10 records") {
				t.Errorf("follower %s fails the checks %v, want only that of the key filter, at 0 of 10 records",
					x.id, failed)
			}
		}

		reserveAndCommit(t, others[0].node, "new-key-1")
		for _, x := range s.nodes {
			close(x.state.scanGate.Load().(chan struct{}))
			s.waitUntil(x.id+" is ready", x.isReady)
		}
	})
}

// A day of purges, each of which writes 21 MB.
func TestPurgesArePacedByWhatTheyWrite(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		requested     bool
		besides       uint64 // bytes a second
		least, atMost uint64 // GB that purges write
	}{"expiry": {false, 0, 9, 10}, "redactions": {true, 0, 9, 10}, "a busy node": {false, 1e6, 28, 32}} {
		var pace purgeThrottle
		var written, purged uint64
		began := time.Now()
		for now := began; now.Sub(began) < 24*time.Hour; now = now.Add(time.Second) {
			written += c.besides
			if pace.canPurge(now, written, c.requested) {
				written, purged = written+20e6, purged+21e6
				pace.recordPurge(now, now, written, 1e6)
			}
		}
		if gb := purged / 1e9; gb < c.least || gb > c.atMost {
			t.Errorf("%s: purges write %d GB a day, want %d to %d", name, gb, c.least, c.atMost)
		}
	}
	var pace purgeThrottle
	now := time.Now()
	pace.recordPurge(now, now, 100e6, 0)
	if later := now.Add(time.Minute); pace.canPurge(later, 100e6, false) || !pace.canPurge(later, 100e6, true) {
		t.Error("after a large purge, a single redaction must go first, and nothing else")
	}
}
