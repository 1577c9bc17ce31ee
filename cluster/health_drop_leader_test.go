package cluster

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/onced/onced/cluster/internal/health"
	"github.com/onced/onced/cluster/internal/proposal"
	"github.com/onced/onced/cluster/internal/transport"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
)

func TestALeaderThatNobodyReachesIsDropped(t *testing.T) {
	for _, size := range []int{3, 5} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			withFaultyCluster(t, size, func(t *testing.T, fc *faultyCluster) {
				a, b := fc.nthFollowerIndex(1), fc.nthFollowerIndex(2)
				fc.blockInboundConnections(fc.leader)
				fc.assertGrantsWithin(20*time.Second, a, b)
				fc.assertKeepsGranting(2*health.DropFor, a, b)
				fc.assertReportedUnhealthy(a, fc.leader, "")
				fc.assertNotReady(fc.leader, "leader")
				if size == 3 { // of five, some need not have had a part in it
					fc.assertReportedUnhealthy(a, fc.leader, "was dropped as leader: it accepts no connection")
					fc.assertLeaderDropEvent(a, fc.members[fc.leader].ID+" is dropped as leader")
				}
			})
		})
	}
}

// Nobody calls, and one follower has never been able to catch up.
func TestAnIdleClusterDropsAnUnreachableLeader(t *testing.T) {
	withFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
		fc.blockInboundConnections(fc.leader)
		fc.crash(fc.nthFollowerIndex(1))
		fc.openNode(fc.nthFollowerIndex(1))
		time.Sleep(17 * time.Second)
		fc.assertGrantsWithin(time.Second, fc.nthFollowerIndex(1), fc.nthFollowerIndex(2))
	})
}

// The leader answers pings and replays, and only one follower has callers.
func TestALeaderThatHangsIsDropped(t *testing.T) {
	withFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
		fc.faults[fc.leader].applyGate.shut()
		fc.assertGrantsWithin(20*time.Second, fc.nthFollowerIndex(1))
		fc.assertKeepsGranting(2*health.DropFor, fc.nthFollowerIndex(1), fc.nthFollowerIndex(2))
		fc.assertReportedUnhealthy(fc.nthFollowerIndex(1), fc.leader, "has been applying one log entry")
		fc.assertNotReady(fc.leader, readyCheckResponsive)
	})
}

// refuseForwardedCalls makes a node refuse all that is forwarded to it.
func refuseForwardedCalls(n *Node) {
	n.net.Serve(func(ctx context.Context, from string, req *peerpb.Request) *peerpb.Response {
		if req.GetPropose() != nil || req.GetFence() != nil {
			return transport.NewRefusalResponse(peerpb.Refusal_OVERLOADED, proposal.ErrOverloaded.Error())
		}
		return n.servePeerRequest(ctx, from, req)
	})
}

func TestAnOverloadedLeaderStaysOnlyWhileItAppliesEntries(t *testing.T) {
	withFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
		refuseForwardedCalls(fc.nodes[fc.leader])
		fc.timedReserveOfNewKey(fc.nthFollowerIndex(1))
		fc.timedReserveOfNewKey(fc.nthFollowerIndex(2))
		fc.assertKeepsGranting(3*health.BusyPatience, fc.leader)
		fc.assertLeaderUnchanged()
		fc.assertNotReady(fc.nthFollowerIndex(1), readyCheckWrites) // although entries arrive
		fc.faults[fc.leader].applyGate.shut()
		time.Sleep(15 * time.Second)
		fc.assertGrantsWithin(time.Second, fc.nthFollowerIndex(1), fc.nthFollowerIndex(2))
	})
}

func TestOneBrokenLinkDropsNoLeader(t *testing.T) {
	for name, third := range map[string]func(fc *faultyCluster){
		"the third node works":   func(*faultyCluster) {},
		"the third node is down": func(fc *faultyCluster) { fc.crash(fc.nthFollowerIndex(2)) },
		"the third node has a broken link and a full disk": func(fc *faultyCluster) {
			fc.faults[fc.nthFollowerIndex(2)].diskFull.Store(true)
			fc.blockDialsFromTo(fc.nthFollowerIndex(2), fc.leader)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
				third(fc)
				fc.blockDialsFromTo(fc.nthFollowerIndex(1), fc.leader)
				fc.assertKeepsGranting(2*health.DropFor, fc.leader)
				fc.assertLeaderUnchanged()
				fc.assertNotReady(fc.nthFollowerIndex(1), readyCheckWrites)
			})
		})
	}
}

func TestStatusNamesAFollowerThatCannotForward(t *testing.T) {
	withFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
		fc.blockDialsFromTo(fc.nthFollowerIndex(1), fc.leader)
		fc.assertKeepsGranting(2*stalledAfter, fc.leader, fc.nthFollowerIndex(2))
		fc.assertReportedUnhealthy(fc.leader, fc.nthFollowerIndex(1), "has had none of its calls decided")
	})
}

func TestAMinorityCannotDropTheLeader(t *testing.T) {
	withFaultyCluster(t, 5, func(t *testing.T, fc *faultyCluster) {
		fc.blockDialsFromTo(fc.nthFollowerIndex(1), fc.leader)
		fc.blockDialsFromTo(fc.nthFollowerIndex(2), fc.leader)
		fc.crash(fc.nthFollowerIndex(3))
		fc.assertKeepsGranting(health.DropFor, fc.leader, fc.nthFollowerIndex(4))
		fc.assertLeaderUnchanged()
	})
}

func TestTheLeaderIsNotDroppedIfPeersAreTooOldToAgree(t *testing.T) {
	withFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
		for _, n := range fc.nodes {
			n.net.Serve(func(ctx context.Context, from string, req *peerpb.Request) *peerpb.Response {
				if req.GetAccuse() != nil {
					return transport.NewRefusalResponse(peerpb.Refusal_REASON_UNSPECIFIED, "this version does not know the request")
				}
				return n.servePeerRequest(ctx, from, req)
			})
		}
		fc.blockInboundConnections(fc.leader)
		fc.assertKeepsGranting(health.DropFor, fc.leader)
		fc.assertLeaderUnchanged()
		if fc.nodes[fc.nthFollowerIndex(1)].facts.findings.Get().Complaint == nil {
			t.Error("the follower has no complaint about its unreachable leader, so it never asked to drop it")
		}
	})
}

func TestEquallySlowNodesKeepTheirLeader(t *testing.T) {
	for name, slow := range map[string]func(nf *nodeFaults){
		"syncs of 150 ms": func(nf *nodeFaults) { nf.syncDelay.Store(int64(150 * time.Millisecond)) },
		"entries of 2 s":  func(nf *nodeFaults) { nf.applyDelay.Store(int64(2 * time.Second)) },
		"entries of 7 s":  func(nf *nodeFaults) { nf.applyDelay.Store(int64(7 * time.Second)) },
	} {
		t.Run(name, func(t *testing.T) {
			withFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
				var callers sync.WaitGroup
				end := time.Now().Add(40 * time.Second)
				for i := range fc.nodes {
					slow(&fc.faults[i])
					callers.Go(func() {
						for time.Now().Before(end) {
							fc.timedReserveOfNewKey(i)
						}
					})
				}
				callers.Wait()
				fc.assertLeaderUnchanged()
			})
		})
	}
}

// failOverWithApplyBacklog ends the leader while all others need a minute to apply their log, as they may
// after a power failure. Each of them has a caller.
func (fc *faultyCluster) failOverWithApplyBacklog() {
	for k := 1; k < len(fc.nodes); k++ {
		fc.faults[fc.nthFollowerIndex(k)].applyDelay.Store(int64(500 * time.Millisecond))
	}
	for range 120 {
		fc.timedReserveOfNewKey(fc.leader)
	}
	fc.crash(fc.leader)
	for fc.leader = -1; fc.leader < 0; time.Sleep(time.Second) {
		fc.leader = slices.IndexFunc(fc.nodes, func(n *Node) bool { return n != nil && n.isLeader() })
	}
	fc.leaderTerm = fc.nodes[fc.leader].raft.Load().CurrentTerm()
	for _, n := range fc.runningNodes() {
		n.proposeOnce(contextCancelledAfter(time.Millisecond), nil)
	}
}

func TestALeaderWithTheSameBacklogAsTheOthersStays(t *testing.T) {
	withFaultyCluster(t, 5, func(t *testing.T, fc *faultyCluster) {
		fc.failOverWithApplyBacklog()
		time.Sleep(2 * health.BusyPatience)
		fc.assertNotReady(fc.leader, "leader")
		fc.assertLeaderUnchanged()
	})
}

func TestALeaderThatAloneHasABacklogIsDropped(t *testing.T) {
	withFaultyCluster(t, 5, func(t *testing.T, fc *faultyCluster) {
		fc.failOverWithApplyBacklog()
		for k := 1; k < len(fc.nodes); k++ {
			fc.faults[fc.nthFollowerIndex(k)].applyDelay.Store(0)
		}
		time.Sleep(2 * health.BusyPatience)
		if term, leads := fc.nodes[fc.leader].ownLeaderTerm(); leads && term == fc.leaderTerm {
			t.Error("the only node with a backlog of entries still leads")
		}
	})
}

func (fc *faultyCluster) awaitLeaderDropped(i int) *health.Complaint {
	fc.t.Helper()
	findings := &fc.nodes[i].facts.findings
	before := findings.Get().LastDrop
	for end := time.Now().Add(time.Minute); findings.Get().LastDrop == before; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			fc.t.Fatal("the follower has not dropped its faulty leader within a minute")
		}
	}
	return findings.Get().LastDrop
}

// The leader's port opens just after the drop, and the other follower dies.
func TestADroppedLeaderIsAcceptedAgainWhenItIsNeeded(t *testing.T) {
	withFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
		a := fc.nthFollowerIndex(1)
		fc.blockInboundConnections(fc.leader)
		fc.awaitLeaderDropped(a)
		fc.crash(fc.nthFollowerIndex(2))
		fc.nodes[fc.leader].proposeOnce(contextCancelledAfter(time.Second), nil) // with the longer log, only it can be elected
		fc.net.setDialBlocked(fc.members[a].Address, fc.members[fc.leader].Address, false)
		fc.assertGrantsWithin(health.DropFor/2, a, fc.leader)
	})
}

// Every node refuses forwarded calls, so no leader is better than the last.
func TestLeaderDropsBackOffWhenTheyDoNotHelp(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	withFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
		fc.quietLog.Store(true) // or the leader would count as overloaded
		for _, n := range fc.nodes {
			refuseForwardedCalls(n)
		}
		fc.timedReserveOfNewKey(fc.nthFollowerIndex(1))
		fc.awaitLeaderDropped(fc.nthFollowerIndex(1))
		term := fc.nodes[0].raft.Load().CurrentTerm
		began := time.Now()
		for seen, since := term(), began; time.Since(since) < 2*health.DropFor; time.Sleep(time.Second) {
			if now := term(); now != seen {
				seen, since = now, time.Now()
			}
			if time.Since(began) > 5*time.Minute {
				t.Fatalf("no leader has stayed for %v up to term %d, want useless drops to become rarer",
					2*health.DropFor, seen)
			}
		}
	})
}

func TestAReplayFromMemoryIsNotCountedAsWriteProgress(t *testing.T) {
	withFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
		reserveAndCommit(t, fc.nodes[fc.leader], "old")
		fc.awaitSameState()
		n := fc.nodes[fc.nthFollowerIndex(1)]
		o := n.proposeOnce(t.Context(), []*fsm.Command{reserveCmd("old")})
		if o.Fate != proposal.Committed || n.writeProgress.pendingDuration() == 0 {
			t.Errorf("forwarded replay: status %v, %v, waiting for a write for %v; want committed, and still waiting",
				o.Fate, o.Err, n.writeProgress.pendingDuration())
		}
	})
}

// Clients and lease holders work while one leader after the other loses its port.
func TestSimulationLosesNothingWhenLeadersPortsClose(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		s := newSimCluster(t, 1)
		s.pace = time.Second
		s.start()
		defer s.stopAll()

		ctx, cancel := context.WithCancel(t.Context())
		var clients sync.WaitGroup
		for i := range int64(10) {
			clients.Go(func() { s.runClient(ctx, i) })
		}
		clients.Go(func() { s.runLeaseExpiryChecker(ctx, 0) })

		for range 3 {
			time.Sleep(3 * time.Second)
			unhealthy := s.awaitLeader()
			for _, x := range s.nodes {
				s.net.setDialBlocked(x.id+":1", unhealthy.id+":1", true)
			}
			time.Sleep(10 * time.Second)
			if s.awaitLeader() == unhealthy {
				t.Errorf("%s still leads 10 s after its port was closed", unhealthy.id)
			}
			for _, x := range s.nodes {
				s.net.setDialBlocked(x.id+":1", unhealthy.id+":1", false)
			}
			s.checkCommittedLogsMatch()
		}

		time.Sleep(5 * time.Second)
		cancel()
		clients.Wait()
		s.checkAcknowledgedOutcomes()
	})
}
