package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// B13: while nodes start, replay and elect, a strong read is refused or sees every
// acknowledged write (consul#2644, hashicorp/raft#603).
func TestB13_StrongReadsAreNeverStaleDuringAStart(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inVirtualTime(t, testB13_StrongReadsAreNeverStaleDuringAStart)
}

func testB13_StrongReadsAreNeverStaleDuringAStart(t *testing.T) {
	c := startTestCluster(t, 3, t.TempDir(), nil)
	const keys = 40
	c.commitKeys("old", keys)
	for i := range c.nodes {
		c.crash(i)
	}

	var readers sync.WaitGroup
	var seen, refusals atomic.Int64
	for i := range c.nodes {
		if err := c.startNode(i); err != nil {
			t.Fatal(err)
		}
		n := c.nodes[i]
		readers.Go(func() {
			for ok := 0; ok < 3; {
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
				_, _, err := n.Read(ctx, fsm.ReadOptions{Strong: true}, func(m *fsm.Machine, _ fsm.Moment) {
					for k := range keys {
						key := fmt.Sprintf("old-%06d", k)
						if r, ok := m.Record("default", key); !ok || r.Status != fsm.Committed {
							t.Errorf("%s: a strong read after the restart misses the committed key %s", n.ID(), key)
						}
					}
				})

				cancel()
				var e *idem.Error
				switch {
				case err == nil:
					ok++
					seen.Add(1)
				case errors.As(err, &e) && e.Code == idem.CodeUnavailable && t.Context().Err() == nil:
					refusals.Add(1)
				default:
					t.Errorf("strong read on the starting %s: %v, want success or unavailable", n.ID(), err)
					return
				}
			}
		})
	}

	readers.Wait()
	t.Logf("%d reads saw all, %d were refused", seen.Load(), refusals.Load())
}

func assertReadFinds(t *testing.T, n *Node, o fsm.ReadOptions, key string) {
	t.Helper()
	found := false
	_, _, err := n.Read(t.Context(), o, func(m *fsm.Machine, _ fsm.Moment) { _, found = m.Record("default", key) })
	if err != nil || !found {
		t.Errorf("read of %s with %+v: found = %t, error = %v; want the record", key, o, found, err)
	}
}

// assertReadUnavailable fails unless a read without a deadline is refused within the default timeout.
func assertReadUnavailable(t *testing.T, n *Node, o fsm.ReadOptions, key string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer time.AfterFunc(2*defaultCallTimeout, cancel).Stop()

	began, found := time.Now(), false
	_, _, err := n.Read(ctx, o, func(m *fsm.Machine, _ fsm.Moment) { _, found = m.Record("default", key) })
	if e, ok := errors.AsType[*idem.Error](err); !ok || e.Code != idem.CodeUnavailable {
		t.Errorf("read of %s with %+v: found = %t, error = %v; want unavailable", key, o, found, err)
	}
	if took := time.Since(began); took > defaultCallTimeout {
		t.Errorf("read of %s without a deadline: took %v, want at most %v", key, took, defaultCallTimeout)
	}
}

func TestADeposedLeaderServesNoStaleRead(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		c := startTestCluster(t, 3, "", nil)
		old := c.leaderIndex()
		deposed, next, third := c.nodes[old], (old+1)%3, (old+2)%3
		c.awaitLogReplicated(deposed)
		cutOff := func(cut bool) {
			for _, other := range []int{next, third} {
				lookUpSimNetOfTest(t).setLinkCut(c.members[old].Address, c.members[other].Address, cut)
				lookUpSimNetOfTest(t).setLinkCut(c.members[other].Address, c.members[old].Address, cut)
			}
		}

		// TimeoutNow starts an election at once, long before the leader misses its followers.
		cutOff(true)
		request := &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}
		if err := c.nodes[third].net.RaftTransport().TimeoutNow(raft.ServerID(c.members[next].ID),
			raft.ServerAddress(c.members[next].Address), request, &raft.TimeoutNowResponse{}); err != nil {
			t.Fatal(err)
		}
		c.eventually("another node leads", c.nodes[next].checkIsEstablishedLeader)
		reserveAndCommit(t, c.nodes[next], "order-0001")
		if err := deposed.checkIsEstablishedLeader(); err != nil {
			t.Fatalf("the former leader before the read: %v, want it to believe that it leads", err)
		}

		strong := fsm.ReadOptions{Strong: true}
		assertReadUnavailable(t, deposed, strong, "order-0001")

		cutOff(false)
		c.awaitSameState()
		c.waitReady()
		assertReadFinds(t, deposed, strong, "order-0001")
	})
}

func TestALaggingFollowerServesNoStaleRead(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		c, gates := startClusterWithLogGates(t)
		leader, follower := c.nodes[c.leaderIndex()], c.nodes[c.followerIndex()]

		gates[follower.ID()].shut()
		_, granted := mustPropose(t, leader, reserveCmd("order-0001"))
		assertReadUnavailable(t, follower, fsm.ReadOptions{Strong: true}, "order-0001")
		assertReadUnavailable(t, follower, fsm.ReadOptions{MinIndex: granted.Index}, "order-0001")

		gates[follower.ID()].open()
		c.awaitSameState()
		assertReadFinds(t, follower, fsm.ReadOptions{MinIndex: granted.Index}, "order-0001")
	})
}

func TestAHaltedNodeServesNoLocalRead(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		n := startTestCluster(t, 1, "", nil).nodes[0]
		reserveAndCommit(t, n, "order-0001")
		assertReadFinds(t, n, fsm.ReadOptions{}, "order-0001")

		n.halt(&HaltError{ExitCode: ExitHalted, Err: errors.New("the state is damaged")})
		assertReadUnavailable(t, n, fsm.ReadOptions{}, "order-0001")
	})
}
