package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// scriptedSpareConnHost has two voters that always lack a connection.
type scriptedSpareConnHost struct {
	began time.Time
	term  func(second int) uint64
	dial  func(addr string, second int) error
	dials map[string][]int // the seconds in which they began
}

func (h *scriptedSpareConnHost) second() int { return int(time.Since(h.began) / time.Second) }

func (h *scriptedSpareConnHost) termWithLeader() uint64 { return h.term(h.second()) }

func (h *scriptedSpareConnHost) votersLackingSpareConn() []string { return []string{"a", "b"} }

func (h *scriptedSpareConnHost) openSpareConn(_ context.Context, addr string) error {
	h.dials[addr] = append(h.dials[addr], h.second())
	return h.dial(addr, h.second())
}

func TestSpareConnsAreDialledOneAtATimeUnderAStableLeader(t *testing.T) {
	t.Parallel()
	stable := func(int) uint64 { return 7 }
	quick := func(string, int) error { return nil }
	slow := func(string, int) error { time.Sleep(2500 * time.Millisecond); return nil }
	for name, tt := range map[string]struct {
		term    func(second int) uint64
		dial    func(addr string, second int) error
		seconds int
		a, b    []int
	}{
		"a stable leader":       {stable, quick, 5, []int{3, 4, 5}, []int{3, 4, 5}},
		"no leader":             {func(int) uint64 { return 0 }, quick, 10, nil, nil},
		"leaders that change":   {func(second int) uint64 { return uint64(1 + second/2) }, quick, 10, nil, nil},
		"slow handshakes":       {stable, slow, 12, []int{3, 9}, []int{5, 11}},
		"the leader goes later": {func(second int) uint64 { return uint64(max(0, 1-second/5)) }, slow, 12, []int{3}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			if got := runSpareConnDialer(t, tt.term, tt.dial, tt.seconds); !slices.Equal(got["a"], tt.a) || !slices.Equal(got["b"], tt.b) {
				t.Errorf("dials began in the seconds %v, want a:%v b:%v", got, tt.a, tt.b)
			}
		})
	}
}

func TestSpareConnsAreDialledEverMoreRarelyWhileThatFails(t *testing.T) {
	t.Parallel()
	got := runSpareConnDialer(t, func(int) uint64 { return 7 }, func(addr string, second int) error {
		if addr == "b" || second == 185 {
			return nil
		}
		return errors.New("refused")
	}, 190)
	if want := []int{3, 5, 9, 17, 33, 65, 125, 185, 186, 188}; !slices.Equal(got["a"], want) || len(got["b"]) != 188 {
		t.Errorf("the failing voter is dialled in the seconds %v, and the other %d times; want %v and 188", got["a"], len(got["b"]), want)
	}
}

func runSpareConnDialer(t *testing.T, term func(int) uint64, dial func(string, int) error, seconds int) map[string][]int {
	dials := map[string][]int{}
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Duration(seconds)*time.Second+time.Millisecond)
		defer cancel()
		newSpareConnDialer(&scriptedSpareConnHost{time.Now(), term, dial, dials}).run(ctx)
	})
	return dials
}

func TestOnlyVotersKeepSpareConnsAndOnlyToVoters(t *testing.T) {
	withNearFaultyCluster(t, 4, func(t *testing.T, fc *faultyCluster) {
		var hadAll [4][4]bool // the leader uses some up
		for range 15 {
			time.Sleep(spareDialEvery)
			for from, n := range fc.nodes {
				for to, m := range fc.members {
					hadAll[from][to] = hadAll[from][to] || !n.net.LacksSpareConn(m.Address)
				}
			}
		}
		for from, row := range hadAll {
			for to, got := range row {
				if want := from != to && from < 3 && to < 3; got != want {
					t.Errorf("n%d has had all its spare connections to n%d: %t, want %t", from+1, to+1, got, want)
				}
			}
		}
	}, func(cfg *Config) { cfg.Members[3].Learner = true })
}

// lateHelloConn holds back its first write.
type lateHelloConn struct {
	net.Conn
	wait func()
}

func (c lateHelloConn) Write(b []byte) (int, error) {
	c.wait()
	return c.Conn.Write(b)
}

// The handshakes take longer than a leader's lease, so a leader whose heartbeats must dial steps down again.
func TestANewLeaderNeedsNoHandshake(t *testing.T) {
	t.Parallel()
	for run := range 5 {
		t.Run(fmt.Sprint(run), func(t *testing.T) {
			var handshake atomic.Int64
			withNearFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
				time.Sleep(2 * pingEvery)
				handshake.Store(int64(900 * time.Millisecond))
				defer handshake.Store(0)
				fc.crash(fc.leader)

				next := -1
				for began := time.Now(); next < 0 && time.Since(began) < time.Minute; time.Sleep(time.Millisecond) {
					next = slices.IndexFunc(fc.nodes, func(n *Node) bool { return n != nil && n.isLeader() })
				}
				if next < 0 {
					t.Fatal("no node has won an election within a minute")
				}
				fc.leader, fc.leaderTerm = next, fc.nodes[next].raft.Load().CurrentTerm()
				fc.assertGrantsWithin(100*time.Millisecond, next)
				fc.assertKeepsGranting(3*time.Second, next)
				fc.assertLeaderUnchanged()
			}, func(cfg *Config) {
				dial := cfg.dial
				cfg.dial = func(ctx context.Context, addr string) (net.Conn, error) {
					c, err := dial(ctx, addr)
					return lateHelloConn{c, sync.OnceFunc(func() { time.Sleep(time.Duration(handshake.Load())) })}, err
				}
			})
		})
	}
}
