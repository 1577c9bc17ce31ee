package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/internal/health"
	"github.com/onced/onced/cluster/internal/replication"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// blockableLogCluster is three nodes in virtual time. Unlike those of the simulation, they may halt.
type blockableLogCluster struct {
	*testCluster
	net    *simNet
	gates  [3]blockingGate // in front of each log
	leader int
}

func withBlockableLogCluster(t *testing.T, f func(t *testing.T, c *blockableLogCluster)) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		c := &blockableLogCluster{
			testCluster: &testCluster{t: t, nodes: make([]*Node, 3), halts: make(chan *HaltError, 16)},
			net:         lookUpSimNetOfTest(t),
		}
		for _, id := range []string{"n1", "n2", "n3"} {
			c.members = append(c.members, Member{ID: id, Address: id + ":1"})
		}
		c.configure = func(cfg *Config) {
			quickElections(cfg)
			cfg.wrapLogs = func(l raft.LogStore) raft.LogStore { return blockableLogStore{l, &c.gates[cfg.NodeID[1]-'1']} }
		}
		defer func() {
			for i := range c.gates {
				c.gates[i].open()
			}
			c.crashAll()
		}()
		for i, m := range c.members {
			if err := c.openOnListener(i, c.net.listen(m.Address)); err != nil {
				t.Fatal(err)
			}
		}
		c.waitReady()
		c.leader = c.leaderIndex()
		f(t, c)
	})
}

// setIsolated stops all messages to and from a node, as a pause does.
func (c *blockableLogCluster) setIsolated(i int, on bool) {
	for _, m := range c.members {
		c.net.setLinkCut(c.members[i].Address, m.Address, on)
		c.net.setLinkCut(m.Address, c.members[i].Address, on)
	}
}

// startMaxWriteLatencyProbe writes through n until the returned function is called, which returns how
// long the slowest write took, in virtual time.
func startMaxWriteLatencyProbe(n *Node) func() time.Duration {
	var stop atomic.Bool
	longest := make(chan time.Duration)
	go func() {
		var most time.Duration
		for ; !stop.Load(); time.Sleep(20 * time.Millisecond) {
			began := time.Now()
			_, _, _ = n.commitReadBarrier(contextCancelledAfter(defaultCallTimeout), "")
			most = max(most, time.Since(began))
		}
		longest <- most
	}()
	return func() time.Duration { stop.Store(true); return <-longest }
}

func contextCancelledAfter(d time.Duration) context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	time.AfterFunc(d, cancel)
	return ctx
}

func TestALeaderMoveToAnUnhealthyNodeIsRefusedAndBlocksNoWrite(t *testing.T) {
	for name, x := range map[string]struct {
		harm func(c *blockableLogCluster, i int)
		says string
	}{
		"dead":   {func(c *blockableLogCluster, i int) { c.crash(i) }, "does not respond"},
		"paused": {func(c *blockableLogCluster, i int) { c.setIsolated(i, true) }, "does not respond"},
		"behind": {func(c *blockableLogCluster, i int) { c.gates[i].shut() }, "is behind"},
	} {
		t.Run(name, func(t *testing.T) {
			withBlockableLogCluster(t, func(t *testing.T, c *blockableLogCluster) {
				leader, unhealthy, healthy := c.nodes[c.leader], (c.leader+1)%3, c.nodes[(c.leader+2)%3]
				x.harm(c, unhealthy)

				slowest := startMaxWriteLatencyProbe(leader)
				for _, via := range []*Node{leader, healthy, leader} {
					err := via.MoveLeader(t.Context(), fsm.Basis{}, c.members[unhealthy].ID)
					if err == nil || !strings.Contains(err.Error(), c.members[unhealthy].ID+" "+x.says) {
						t.Errorf("moving leadership to an unhealthy node through %s: %v, want a refusal with %q",
							via.ID(), err, x.says)
					}
					if fault, ok := errors.AsType[*idem.Error](err); !ok || fault.Applied != idem.AppliedNo {
						t.Errorf("the refusal through %s is %#v, want applied=no", via.ID(), err)
					}
				}
				if took := slowest(); took > 100*time.Millisecond {
					t.Errorf("a write waited for %v during refused leader moves, want at most 100ms", took)
				}

				if err := leader.MoveLeader(t.Context(), fsm.Basis{}, ""); err != nil || leader.Leader() != healthy.ID() {
					t.Errorf("moving leadership to any node: %v, and %q leads; want the healthy %s",
						err, leader.Leader(), healthy.ID())
				}
			})
		})
	}
}

func TestAStoppingLeaderHandsOverToAReachableNode(t *testing.T) {
	for _, next := range []int{1, 2} {
		t.Run("", func(t *testing.T) {
			withBlockableLogCluster(t, func(t *testing.T, c *blockableLogCluster) {
				leader, healthy := c.nodes[c.leader], c.nodes[(c.leader+3-next)%3]
				c.setIsolated((c.leader+next)%3, true) // no ping has noticed that yet
				slowest := startMaxWriteLatencyProbe(healthy)
				leader.handOverBeforeShutdown(t.Context())
				if took := slowest(); leader.isLeader() || took > 150*time.Millisecond {
					t.Errorf("after the handover of a stopping leader, %q leads, and a write waited for %v; want %s, 150ms",
						healthy.Leader(), took, healthy.ID())
				}
			})
		})
	}
}

// The target stops responding after it has confirmed the entry.
func TestALeaderTransferToASilentNodeTimesOutSoon(t *testing.T) {
	withBlockableLogCluster(t, func(t *testing.T, c *blockableLogCluster) {
		leader, to := c.nodes[c.leader], c.members[(c.leader+1)%3]
		time.Sleep(time.Second)
		c.setIsolated((c.leader+1)%3, true)
		leader.raft.Load().LeadershipTransferToServer(raft.ServerID(to.ID), raft.ServerAddress(to.Address))
		slowest := startMaxWriteLatencyProbe(leader)
		time.Sleep(5 * time.Second)
		if took := slowest(); took > 600*time.Millisecond {
			t.Errorf("a write waited for %v during a transfer to a silent node, want at most 600ms", took)
		}
	})
}

// Two transfers to a paused node, past all checks, leave raft rejecting every entry.
func TestALeaderThatIsStuckInATransferHalts(t *testing.T) {
	withBlockableLogCluster(t, func(t *testing.T, c *blockableLogCluster) {
		leader, to := c.nodes[c.leader], c.members[(c.leader+1)%3]
		// Now the next entry is sent twice, early and by raft, and both calls time out. That
		// keeps raft stuck until the idle leader tries a write.
		c.awaitLogReplicated(leader)
		c.setIsolated((c.leader+1)%3, true)
		reserveAndCommit(t, leader, "before")
		for range 2 {
			time.Sleep(time.Second)
			_ = leader.raft.Load().LeadershipTransferToServer(raft.ServerID(to.ID), raft.ServerAddress(to.Address)).Error()
		}
		select { // nobody calls: the node must notice by itself
		case h := <-c.halts:
			if h.ExitCode != ExitStalled || !strings.Contains(h.Error(), "leadership transfer is stuck") || !leader.isHalted() {
				t.Errorf("halt with exit code %d: %v; want the leader to halt with %d for its stuck transfer",
					h.ExitCode, h, ExitStalled)
			}
		case <-time.After(time.Minute):
			t.Error("the leader that is stuck in a transfer has not halted within a minute")
		}
		c.setIsolated((c.leader+1)%3, false)
		time.Sleep(replication.RedialAtMost) // raft's transfer ends
	})
}

// A node has handed over, and leads again. None of its entries has had a result since.
func TestATransferOfAnEarlierTermDoesNotHaltTheLeader(t *testing.T) {
	withBlockableLogCluster(t, func(t *testing.T, c *blockableLogCluster) {
		leader := c.nodes[c.leader]
		time.Sleep(time.Minute) // the entries of the start are over
		if _, err := leader.commitEmptyEntry(t.Context()); err != nil {
			t.Fatal(err)
		}
		leader.writeProgress.recordIfRejectedByTransfer(leader.raft.Load().CurrentTerm()-1, raft.ErrLeadershipTransferInProgress)
		select {
		case h := <-c.halts:
			t.Errorf("a transfer of an earlier term halted the leader with exit code %d: %v", h.ExitCode, h)
		case <-time.After(health.QuietAtMost):
		}
	})
}

// The node that was asked to move the leader knows who leads then. ("onced leader
// move" ended with "no node leads now", every other time.)
func TestMoveLeaderReturnsOnceTheNewLeaderIsKnown(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, testMoveLeaderReturnsOnceTheNewLeaderIsKnown)
}

func testMoveLeaderReturnsOnceTheNewLeaderIsKnown(t *testing.T) {
	c := startTestCluster(t, 3, "", nil)
	for _, n := range c.nodes {
		to := c.members[(c.leaderIndex()+1)%3].ID
		if err := n.MoveLeader(t.Context(), fsm.Basis{}, to); err != nil {
			t.Fatal(err)
		}
		if leads := n.Leader(); leads != to {
			t.Errorf("after leadership was moved to %s, %s says that %q leads", to, n.ID(), leads)
		}
		c.waitReady()
	}
}

// A follower confirms the entry and begins an election, which deposes the leader. But its requests for votes reach nobody.
func TestALeaderMoveFailsIfItsTargetDoesNotWinTheElection(t *testing.T) {
	for name, x := range map[string]struct {
		asked int
		named bool
	}{
		"the leader is asked": {asked: 0, named: true},
		"a follower is asked": {asked: 1, named: true},
		"no target is named":  {asked: 0},
	} {
		t.Run(name, func(t *testing.T) {
			withFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
				via, mute, to := fc.nodes[fc.nthFollowerIndex(x.asked)], []int{1, 2}, ""
				if x.named {
					mute, to = []int{2}, fc.members[fc.nthFollowerIndex(2)].ID
				}
				for _, k := range mute {
					for i := range fc.nodes {
						fc.blockDialsFromTo(fc.nthFollowerIndex(k), i)
					}
				}

				err := via.MoveLeader(contextCancelledAfter(defaultCallTimeout), fsm.Basis{}, to)
				if err == nil {
					t.Fatalf("moving leadership to %q has succeeded, but %q leads", to, via.Leader())
				}
				// raft's own timeout can come before the leader hears of the election.
				if says := err.Error(); !strings.Contains(says, ": "+via.Leader()+" leads") && !strings.Contains(says, "transfer timeout") {
					t.Errorf("the error %q does not say that %q leads", says, via.Leader())
				}
			})
		})
	}
}

func TestALeaderMoveThatTimesOutIsReportedAsNotAppliedOnlyIfTheLeaderStays(t *testing.T) {
	for name, asked := range map[string]int{"the leader is asked": 0, "a follower is asked": 1} {
		t.Run(name, func(t *testing.T) {
			withFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
				fc.moveApart(20 * time.Millisecond)
				movedAfterAnError := 0
				for timeout := 5 * time.Millisecond; timeout < 250*time.Millisecond; timeout += 10 * time.Millisecond {
					fc.leader = fc.leaderIndex()
					via, to := fc.nodes[fc.nthFollowerIndex(asked)], fc.members[fc.nthFollowerIndex(2)].ID
					err := via.MoveLeader(contextCancelledAfter(timeout), fsm.Basis{}, to)
					time.Sleep(5 * time.Second)

					if fault, failed := errors.AsType[*idem.Error](err); failed && via.Leader() == to {
						movedAfterAnError++
						if fault.Applied != idem.AppliedUnknown {
							t.Errorf("with a timeout of %v, %s leads after the error %q with applied=%s, want unknown", timeout, to, err, fault.Applied)
						}
					}
				}
				if movedAfterAnError == 0 {
					t.Error("no timeout fell into a transfer")
				}
			})
		})
	}
}

// TestAGracefulHandoverIsQuickAndFailsNoCall stops the leader gracefully, in virtual time, while calls arrive
// through the other two nodes. No call fails, and none takes as long as an election
// after a dead leader would.
func TestAGracefulHandoverIsQuickAndFailsNoCall(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	withSimCluster(t, func(t *testing.T, s *simCluster) {
		var worst time.Duration
		var mu sync.Mutex // guards worst
		for round := range nodetest.RaceShortOrLong(1, 2, 5) {
			leader, others := s.leaderAndFollowers()
			ctx, cancel := context.WithCancel(t.Context())
			var clients sync.WaitGroup
			for i := range 8 {
				clients.Add(1)
				go func() {
					defer clients.Done()
					for k := 0; ctx.Err() == nil; k++ {
						began := time.Now()
						call, done := context.WithTimeout(context.Background(), 5*time.Second)
						d, err := others[i%2].node.Propose(call, []*fsm.Command{reserveCmd(fmt.Sprintf("gap-%d-%d-%06d", round, i, k))}, 0)
						done()
						if err != nil || d.Results[0].Outcome != fsm.OutcomeReserved {
							t.Errorf("reserve during the handover: %+v, %v, want reserved", d, err)
						}
						mu.Lock()
						worst = max(worst, time.Since(began))
						mu.Unlock()
					}
				}()
			}

			time.Sleep(time.Second)
			s.stopNode(leader, true)
			time.Sleep(2 * time.Second)
			cancel()
			clients.Wait()
			s.openNode(leader)
			time.Sleep(5 * time.Second)
		}

		t.Logf("the slowest call over the hand-overs took %v", worst)
		if notice := s.nodes[0].node.raftConfig().HeartbeatTimeout; worst >= notice {
			t.Errorf("the slowest call took %v, as long as it takes to notice a lost leader (%v)", worst, notice)
		}
	})
}
