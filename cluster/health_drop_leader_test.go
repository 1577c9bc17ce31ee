package cluster

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/cluster/internal/health"
	"github.com/onced/onced/cluster/internal/transport"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
)

func TestALeaderThatNobodyReachesIsDropped(t *testing.T) {
	for _, size := range []int{3, 5} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			inWard(t, size, func(t *testing.T, w *ward) {
				a, b := w.other(1), w.other(2)
				w.closePort(w.lead)
				w.grantsWithin(20*time.Second, a, b)
				w.keepsGranting(2*health.DropFor, a, b)
				w.statusNames(a, w.lead, "")
				w.notReady(w.lead, "leader")
				if size == 3 { // of five, some need not have had a part in it
					w.statusNames(a, w.lead, "was dropped as leader: it accepts no connection")
					w.sawDrop(a, w.members[w.lead].ID+" is dropped as leader")
				}
			})
		})
	}
}

// Nobody calls, and one follower has never been able to catch up.
func TestAnIdleClusterDropsItsLeader(t *testing.T) {
	inWard(t, 3, func(t *testing.T, w *ward) {
		w.closePort(w.lead)
		w.crash(w.other(1))
		w.open(w.other(1))
		time.Sleep(17 * time.Second)
		w.grantsWithin(time.Second, w.other(1), w.other(2))
	})
}

// The leader answers pings and replays, and only one follower has callers.
func TestALeaderThatHangsIsDropped(t *testing.T) {
	inWard(t, 3, func(t *testing.T, w *ward) {
		w.beds[w.lead].hang.shut()
		w.grantsWithin(20*time.Second, w.other(1))
		w.keepsGranting(2*health.DropFor, w.other(1), w.other(2))
		w.statusNames(w.other(1), w.lead, "has been applying one log entry")
		w.notReady(w.lead, readyCheckResponsive)
	})
}

// refuseCalls makes a node refuse all that is forwarded to it.
func refuseCalls(n *Node) {
	n.net.Serve(func(ctx context.Context, from string, req *peerpb.Request) *peerpb.Response {
		if req.GetPropose() != nil || req.GetFence() != nil {
			return transport.NewRefusalResponse(peerpb.Refusal_OVERLOADED, errOverloaded.Error())
		}
		return n.servePeerRequest(ctx, from, req)
	})
}

func TestOverloadExcusesALeaderOnlyWhileItApplies(t *testing.T) {
	inWard(t, 3, func(t *testing.T, w *ward) {
		refuseCalls(w.nodes[w.lead])
		w.claim(w.other(1))
		w.claim(w.other(2))
		w.keepsGranting(3*health.BusyPatience, w.lead)
		w.leaderStayed()
		w.notReady(w.other(1), readyCheckWrites) // although entries arrive
		w.beds[w.lead].hang.shut()
		time.Sleep(15 * time.Second)
		w.grantsWithin(time.Second, w.other(1), w.other(2))
	})
}

func TestOneBrokenLinkDropsNoLeader(t *testing.T) {
	for name, third := range map[string]func(w *ward){
		"the third node works":   func(*ward) {},
		"the third node is down": func(w *ward) { w.crash(w.other(2)) },
		"the third node has a broken link and a full disk": func(w *ward) {
			w.beds[w.other(2)].full.Store(true)
			w.block(w.other(2), w.lead)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWard(t, 3, func(t *testing.T, w *ward) {
				third(w)
				w.block(w.other(1), w.lead)
				w.keepsGranting(2*health.DropFor, w.lead)
				w.leaderStayed()
				w.notReady(w.other(1), readyCheckWrites)
			})
		})
	}
}

func TestStatusNamesAFollowerThatCannotForward(t *testing.T) {
	inWard(t, 3, func(t *testing.T, w *ward) {
		w.block(w.other(1), w.lead)
		w.keepsGranting(2*stalledAfter, w.lead, w.other(2))
		w.statusNames(w.lead, w.other(1), "has had none of its calls decided")
	})
}

func TestTwoOfFiveDropNoLeader(t *testing.T) {
	inWard(t, 5, func(t *testing.T, w *ward) {
		w.block(w.other(1), w.lead)
		w.block(w.other(2), w.lead)
		w.crash(w.other(3))
		w.keepsGranting(health.DropFor, w.lead, w.other(4))
		w.leaderStayed()
	})
}

func TestANodeOfAnEarlierReleaseCountsAsNo(t *testing.T) {
	inWard(t, 3, func(t *testing.T, w *ward) {
		for _, n := range w.nodes {
			n.net.Serve(func(ctx context.Context, from string, req *peerpb.Request) *peerpb.Response {
				if req.GetAccuse() != nil {
					return transport.NewRefusalResponse(peerpb.Refusal_REASON_UNSPECIFIED, "this version does not know the request")
				}
				return n.servePeerRequest(ctx, from, req)
			})
		}
		w.closePort(w.lead)
		w.keepsGranting(health.DropFor, w.lead)
		w.leaderStayed()
		if w.nodes[w.other(1)].facts.findings.get().Complaint == nil {
			t.Error("the follower has no complaint about its unreachable leader, so it never asked to drop it")
		}
	})
}

func TestEquallySlowNodesKeepTheirLeader(t *testing.T) {
	for name, slow := range map[string]func(b *bed){
		"syncs of 150 ms": func(b *bed) { b.sync.Store(int64(150 * time.Millisecond)) },
		"entries of 2 s":  func(b *bed) { b.apply.Store(int64(2 * time.Second)) },
		"entries of 7 s":  func(b *bed) { b.apply.Store(int64(7 * time.Second)) },
	} {
		t.Run(name, func(t *testing.T) {
			inWard(t, 3, func(t *testing.T, w *ward) {
				var callers sync.WaitGroup
				end := time.Now().Add(40 * time.Second)
				for i := range w.nodes {
					slow(&w.beds[i])
					callers.Go(func() {
						for time.Now().Before(end) {
							w.claim(i)
						}
					})
				}
				callers.Wait()
				w.leaderStayed()
			})
		})
	}
}

// electWithBacklog ends the leader while all others need a minute to apply their log, as they may
// after a power failure. Each of them has a caller.
func (w *ward) electWithBacklog() {
	for k := 1; k < len(w.nodes); k++ {
		w.beds[w.other(k)].apply.Store(int64(500 * time.Millisecond))
	}
	for range 120 {
		w.claim(w.lead)
	}
	w.crash(w.lead)
	for w.lead = -1; w.lead < 0; time.Sleep(time.Second) {
		w.lead = slices.IndexFunc(w.nodes, func(n *Node) bool { return n != nil && n.isLeader() })
	}
	w.since = w.nodes[w.lead].raft.Load().CurrentTerm()
	for _, n := range w.up() {
		n.proposeOnce(contextFor(time.Millisecond), nil)
	}
}

func TestALeaderWithTheSameBacklogAsTheOthersStays(t *testing.T) {
	inWard(t, 5, func(t *testing.T, w *ward) {
		w.electWithBacklog()
		time.Sleep(2 * health.BusyPatience)
		w.notReady(w.lead, "leader")
		w.leaderStayed()
	})
}

func TestALeaderThatAloneHasABacklogIsDropped(t *testing.T) {
	inWard(t, 5, func(t *testing.T, w *ward) {
		w.electWithBacklog()
		for k := 1; k < len(w.nodes); k++ {
			w.beds[w.other(k)].apply.Store(0)
		}
		time.Sleep(2 * health.BusyPatience)
		if term, leads := w.nodes[w.lead].ownLeaderTerm(); leads && term == w.since {
			t.Error("the only node with a backlog of entries still leads")
		}
	})
}

func (w *ward) awaitDrop(i int) *health.Complaint {
	w.t.Helper()
	findings := &w.nodes[i].facts.findings
	before := findings.get().LastDrop
	for end := time.Now().Add(time.Minute); findings.get().LastDrop == before; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			w.t.Fatal("the follower has not dropped its faulty leader within a minute")
		}
	}
	return findings.get().LastDrop
}

// The leader's port opens just after the drop, and the other follower dies.
func TestADroppedLeaderIsAcceptedAgainWhenItIsNeeded(t *testing.T) {
	inWard(t, 3, func(t *testing.T, w *ward) {
		a := w.other(1)
		w.closePort(w.lead)
		w.awaitDrop(a)
		w.crash(w.other(2))
		w.nodes[w.lead].proposeOnce(contextFor(time.Second), nil) // with the longer log, only it can be elected
		w.net.setBlocked(w.members[a].Address, w.members[w.lead].Address, false)
		w.grantsWithin(health.DropFor/2, a, w.lead)
	})
}

// Every node refuses forwarded calls, so no leader is better than the last.
func TestDropsThatDoNotHelpBecomeRarer(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	inWard(t, 3, func(t *testing.T, w *ward) {
		for _, n := range w.nodes {
			refuseCalls(n)
		}
		w.claim(w.other(1))
		w.awaitDrop(w.other(1))
		term := w.nodes[0].raft.Load().CurrentTerm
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

func TestAReplayFromMemoryIsNoProof(t *testing.T) {
	inWard(t, 3, func(t *testing.T, w *ward) {
		settled(t, w.nodes[w.lead], "old")
		w.agree()
		n := w.nodes[w.other(1)]
		o := n.proposeOnce(t.Context(), []*fsm.Command{reserveCmd("old")})
		if o.fate != committed || n.writeProgress.pendingDuration() == 0 {
			t.Errorf("forwarded replay: status %v, %v, waiting for a write for %v; want committed, and still waiting",
				o.fate, o.err, n.writeProgress.pendingDuration())
		}
	})
}

// Clients and lease holders work while one leader after the other loses its port.
func TestSimulationWithClosedPorts(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 1)
		s.pace = time.Second
		s.start()
		defer s.end()

		ctx, cancel := context.WithCancel(t.Context())
		var clients sync.WaitGroup
		for i := range int64(10) {
			clients.Go(func() { s.client(ctx, i) })
		}
		clients.Go(func() { s.holder(ctx, 0) })

		for range 3 {
			time.Sleep(3 * time.Second)
			sick := s.awaitLeader()
			for _, x := range s.nodes {
				s.net.setBlocked(x.id+":1", sick.id+":1", true)
			}
			time.Sleep(10 * time.Second)
			if s.awaitLeader() == sick {
				t.Errorf("%s still leads 10 s after its port was closed", sick.id)
			}
			for _, x := range s.nodes {
				s.net.setBlocked(x.id+":1", sick.id+":1", false)
			}
			s.checkLogs()
		}

		time.Sleep(5 * time.Second)
		cancel()
		clients.Wait()
		s.check()
	})
}
