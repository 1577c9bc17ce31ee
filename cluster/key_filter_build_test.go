package cluster

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/idem"
)

func TestAKeyFilterBuildPausesOnlyOnABusyNode(t *testing.T) {
	t.Parallel()
	now := time.Unix(1, 0)
	pace := backgroundScanThrottle{now}
	for i, step := range []struct {
		worked time.Duration
		busy   bool
		want   time.Duration
	}{
		{scanWorkSlice / 2, true, 0},
		{scanWorkSlice / 2, true, scanWorkSlice},
		{scanWorkSlice, true, scanWorkSlice},
		{scanWorkSlice, false, 0},
		{time.Minute, true, 2 * scanWorkSlice},
	} {
		now = now.Add(step.worked)
		got := pace.nextPause(now, step.busy)
		if got != step.want {
			t.Errorf("step %d: the key filter's build pauses for %s, want %s", i, got, step.want)
		}
		now = now.Add(got)
	}
}

func TestAKeyFilterBuildDoesNotYieldOnANodeThatIsBehind(t *testing.T) {
	t.Parallel()
	withSimCluster(t, func(t *testing.T, s *simCluster) {
		leader, others := s.leaderAndFollowers()
		n := others[0].node
		if n.keyFilter.shouldThrottleKeyFilterBuild(1) {
			t.Error("building the key filter is throttled on a quiet node")
		}
		defer s.startBackgroundWrites(leader.node)()
		s.waitUntil("the follower is busy", n.Busy)
		if !n.keyFilter.shouldThrottleKeyFilterBuild(1) {
			t.Error("building the key filter is not throttled on a busy node")
		}
		synctest.Wait()
		n.behind.Store(true)
		if n.keyFilter.shouldThrottleKeyFilterBuild(1) {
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
		if got := tableFiltersFitInMemory(c.records, c.limit); got != c.fit {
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
