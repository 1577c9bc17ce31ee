package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// breakableNodeNetwork is the network of one node, which a test can cut.
type breakableNodeNetwork struct {
	net.Listener

	mu    sync.Mutex // guards both
	down  bool
	conns []net.Conn
}

func (l *breakableNodeNetwork) trackOrRefuseConn(c net.Conn) (net.Conn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.down {
		c.Close()
		return nil, syscall.ENETUNREACH
	}
	l.conns = append(l.conns, c)
	return c, nil
}

func (l *breakableNodeNetwork) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if c, err = l.trackOrRefuseConn(c); err == nil {
			return c, nil
		}
	}
}

func (l *breakableNodeNetwork) dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := dialerForListener(l.Listener)(ctx, addr)
	if err != nil {
		return nil, err
	}
	return l.trackOrRefuseConn(c)
}

func (l *breakableNodeNetwork) setDown(down bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.down = down; down {
		for _, c := range l.conns {
			c.Close()
		}
		l.conns = nil
	}
}

// B10: one of three nodes is down, and the leader's link goes down and up. Pre-vote
// must not keep the other two from agreeing on a leader (hashicorp/raft#605, #606,
// #609).
func TestB10_TwoNodesElectAfterTheLeadersLinkFlaps(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inVirtualTime(t, testB10_TwoNodesElectAfterTheLeadersLinkFlaps)
}

func testB10_TwoNodesElectAfterTheLeadersLinkFlaps(t *testing.T) {
	links := map[string]*breakableNodeNetwork{}
	var mu sync.Mutex // guards links
	c := startTestCluster(t, 3, "", func(cfg *Config) {
		quickElections(cfg)
		l := &breakableNodeNetwork{Listener: cfg.Listener}
		mu.Lock()
		defer mu.Unlock()
		links[cfg.NodeID] = l
		cfg.Listener, cfg.dial = l, l.dial
	})
	c.crash(c.followerIndex())

	var worst time.Duration
	for i := range 5 {
		leads := c.leaderIndex()
		l := links[c.nodes[leads].ID()]
		l.setDown(true)
		c.eventually("the leader that is cut off has stepped down", func() error {
			if c.nodes[leads].isLeader() {
				return errors.New("it still leads")
			}
			return nil
		})
		l.setDown(false)
		began := time.Now()
		reserveAndCommit(t, c.runningNodes()[i%2], fmt.Sprintf("bounce-%04d", i))
		worst = max(worst, time.Since(began))
	}

	t.Logf("after the link was back, acknowledged within %v at worst", worst.Round(time.Millisecond))
	c.awaitSameState()
}

// B20: leadership that changes faster than a node can follow leaves no goroutine
// behind and no lock held (nomad#6977, vault#8547).
func TestB20_FlappingLeadershipLeaksNoGoroutines(t *testing.T) { // not parallel: it counts goroutines
	c := startTestCluster(t, 3, "", nil)
	reserveAndCommit(t, c.nodes[0], "before-the-flaps")
	before := runtime.NumGoroutine()

	flaps := 0
	for i := range 200 {
		c.eventually("leadership moves", func() error { // not before some node is ready: that would be too fast
			for _, n := range c.nodes {
				if r := n.raft.Load(); r.State() == raft.Leader {
					err := r.LeadershipTransfer().Error()
					if err == nil {
						flaps++
					}
					return err
				}
			}
			return errNoLeader
		})
		if i%40 == 39 {
			reserveAndCommit(t, c.nodes[i%3], fmt.Sprintf("flap-%04d", i))
		}
	}

	c.waitReady()
	reserveAndCommit(t, c.nodes[0], "after-the-flaps")
	c.awaitSameState()
	// Other tests of the package may be ending at the same time, so fewer is fine.
	c.eventually("goroutines are back to where they were", func() error {
		if now := runtime.NumGoroutine(); now > before+20 {
			return fmt.Errorf("%d before, %d after %d flaps", before, now, flaps)
		}
		return nil
	})
	t.Logf("%d flaps", flaps)
}

// TestB04_ALeaderWithAHungDiskIsReplaced blocks the leader's log under load. The others elect
// another leader and go on. Once the disk is back, the node follows and agrees.
// Without the silence of the stuck leader, its heartbeats would block the cluster
// for as long as the disk hangs (hashicorp/raft#503).
func TestB04_ALeaderWithAHungDiskIsReplaced(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inVirtualTime(t, testB04_ALeaderWithAHungDiskIsReplaced)
}

func testB04_ALeaderWithAHungDiskIsReplaced(t *testing.T) {
	gates := map[string]*blockingGate{"n1": {}, "n2": {}, "n3": {}}
	c := startTestCluster(t, 3, t.TempDir(), func(cfg *Config) {
		g := gates[cfg.NodeID]
		cfg.diskStall = 40 * time.Second // the node halts after it, so it must outlast several elections
		cfg.wrapLogs = func(s raft.LogStore) raft.LogStore { return blockableLogStore{s, g} }
	})
	stuck := c.leaderIndex()
	g := gates[c.nodes[stuck].ID()]
	t.Cleanup(g.open)
	reserveAndCommit(t, c.nodes[stuck], "before-the-hang")

	began := time.Now()
	g.shut()
	other := c.nodes[(stuck+1)%3]
	reserveAndCommit(t, other, "during-the-hang") // finds the new leader within its deadline
	t.Logf("acknowledged elsewhere %v after the disk hung", time.Since(began).Round(time.Millisecond))

	g.open()
	c.eventually("the node whose disk hung follows the new leader", func() error {
		if c.nodes[stuck].isLeader() && other.isLeader() {
			return errors.New("two leaders")
		}
		if c.nodes[stuck].Leader() != other.Leader() {
			return errors.New("it has not heard of the new leader")
		}
		return nil
	})
	c.waitReady()
	c.awaitSameState()
	if r, _ := mustPropose(t, c.nodes[stuck], reserveCmd("during-the-hang")); r.Record.Status.String() != "STATUS_COMMITTED" {
		t.Errorf("reserve of a key that was committed while the node's disk hung: %v %s, want a committed record",
			r.Outcome, r.Code)
	}
}
