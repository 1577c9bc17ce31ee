package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// breakableLink is the network of one node, which a test can cut.
type breakableLink struct {
	net.Listener

	mu    sync.Mutex // guards both
	down  bool
	conns []net.Conn
}

func (l *breakableLink) trackConn(c net.Conn) (net.Conn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.down {
		c.Close()
		return nil, syscall.ENETUNREACH
	}
	l.conns = append(l.conns, c)
	return c, nil
}

func (l *breakableLink) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if c, err = l.trackConn(c); err == nil {
			return c, nil
		}
	}
}

func (l *breakableLink) dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := dialerOf(l.Listener)(ctx, addr)
	if err != nil {
		return nil, err
	}
	return l.trackConn(c)
}

func (l *breakableLink) setDown(down bool) {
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
func TestB10_LeadersLinkBouncesWithANodeDown(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inVirtualTime(t, testB10_LeadersLinkBouncesWithANodeDown)
}

func testB10_LeadersLinkBouncesWithANodeDown(t *testing.T) {
	links := map[string]*breakableLink{}
	var mu sync.Mutex // guards links
	c := startTestCluster(t, 3, "", func(cfg *Config) {
		quickElections(cfg)
		l := &breakableLink{Listener: cfg.Listener}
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

// B13: while nodes start, replay and elect, a strong read is refused or sees every
// acknowledged write (consul#2644, hashicorp/raft#603).
func TestB13_StrongReadsWhileStarting(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inVirtualTime(t, testB13_StrongReadsWhileStarting)
}

func testB13_StrongReadsWhileStarting(t *testing.T) {
	c := startTestCluster(t, 3, t.TempDir(), nil)
	const keys = 40
	c.commitKeys("old", keys)
	for i := range c.nodes {
		c.crash(i)
	}

	var readers sync.WaitGroup
	var seen, refusals atomic.Int64
	for i := range c.nodes {
		if err := c.start(i); err != nil {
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

// B20: leadership that changes faster than a node can follow leaves no goroutine
// behind and no lock held (nomad#6977, vault#8547).
func TestB20_LeadershipFlaps(t *testing.T) { // not parallel: it counts goroutines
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
func TestB33_FullDiskOfTheLeader(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inVirtualTime(t, testB33_FullDiskOfTheLeader)
}

func testB33_FullDiskOfTheLeader(t *testing.T) {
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
