package cluster

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
)

func TestAnIdleClusterDeletesOldLogAndExpiredResponses(t *testing.T) {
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
			x.node.fsm.Read(func(m *fsm.Machine) {
				if m.ResponsesDue(m.Now().Add(time.Hour)) {
					t.Errorf("%s keeps expired responses", x.id)
				}
			})
		}
	})
}

func TestLogIsKeptForAnAbsentMemberUnlessStateOrSpaceIsSmall(t *testing.T) {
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
					s.reopenStoppedNode(x)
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
				s.restartWithFrequentSnapshots(1 << 30)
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
				s.reopenStoppedNode(away)
				s.waitUntil("the returning node has caught up", away.isReady)
				if sent := views.Load() > 0; sent != c.snapshot {
					t.Errorf("the returning node was sent a snapshot: %v, want %v", sent, c.snapshot)
				}
				s.writeUntilLogsTruncated(had + 100)
			})
		})
	}
}
