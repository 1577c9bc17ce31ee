package cluster

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/cluster/internal/maintenance"
	"github.com/onced/onced/idem"
)

func TestAKeyFilterBuildDoesNotYieldOnANodeThatIsBehind(t *testing.T) {
	t.Parallel()
	withSimCluster(t, func(t *testing.T, s *simCluster) {
		leader, others := s.leaderAndFollowers()
		n := others[0].node
		if n.keyFilter.ShouldThrottle(1) {
			t.Error("building the key filter is throttled on a quiet node")
		}
		defer s.startBackgroundWrites(leader.node)()
		s.waitUntil("the follower is busy", n.Busy)
		if !n.keyFilter.ShouldThrottle(1) {
			t.Error("building the key filter is not throttled on a busy node")
		}
		synctest.Wait()
		n.behind.Store(true)
		if n.keyFilter.ShouldThrottle(1) {
			t.Error("building the key filter is throttled on a node that is behind")
		}
	})
}

func TestALowMemoryFollowerIsNotReadyWithoutItsKeyFilter(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		records, limit int64
		fit            bool
	}{{1000, 1 << 20, true}, {100e6, 800 << 20, true}, {1400e6, 4 << 30, false}, {1400e6, 8 << 30, true}, {1400e6, 0, true}} {
		if got := maintenance.TableFiltersFitInMemory(c.records, c.limit); got != c.fit {
			t.Errorf("the filters of %d records fit into %d bytes: %v, want %v", c.records, c.limit, got, c.fit)
		}
	}

	withSimCluster(t, func(t *testing.T, s *simCluster) {
		mustProposeUnrefused(t, s.awaitLeader().node, reserveCmdsForKeyRange(0, 10)...)
		time.Sleep(time.Second)
		for _, x := range s.nodes {
			s.stopNode(x, true)
			x.littleMemory = true
			x.state.scanGate.Store(make(chan struct{}))
			s.reopenStoppedNode(x)
			s.waitUntil(x.id+" has its own node info in the log", x.node.isOwnInfoInLog)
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
