package transport

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

const testElectionTimeout = 200 * time.Millisecond

// forEachVoteRequest runs test in virtual time, for votes and for pre-votes. Its leader is the candidate.
func forEachVoteRequest(t *testing.T, test func(t *testing.T, l *pipeLink, request func() error)) {
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}
	for name, request := range map[string]func(raftTransport, raft.ServerAddress) error{
		"vote": func(tr raftTransport, to raft.ServerAddress) error {
			return tr.RequestVote("n2", to, &raft.RequestVoteRequest{RPCHeader: header}, &raft.RequestVoteResponse{})
		},
		"pre-vote": func(tr raftTransport, to raft.ServerAddress) error {
			return tr.RequestPreVote("n2", to, &raft.RequestPreVoteRequest{RPCHeader: header}, &raft.RequestPreVoteResponse{})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withPipeLink(t, func(t *testing.T, l *pipeLink) {
				l.acceptRaftCalls()
				l.leader.net.cfg.ElectionTimeout = testElectionTimeout
				test(t, l, func() error { return request(l.leader.net.trans, raft.ServerAddress(l.follower.addr())) })
			})
		})
	}
}

// slowHandshakeConn sends its hello only after compute has returned.
type slowHandshakeConn struct {
	net.Conn
	compute func() error
}

func (c slowHandshakeConn) Write(b []byte) (int, error) {
	if err := c.compute(); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}

// slowDownHandshakes makes the leader's handshakes share one processor, on which each needs cost.
func (l *pipeLink) slowDownHandshakes(cost time.Duration) {
	const slice = 10 * time.Millisecond
	var computing atomic.Int64
	dial := l.leader.net.cfg.Dial
	l.leader.net.cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		c, err := dial(ctx, addr)
		return slowHandshakeConn{c, sync.OnceValue(func() error {
			computing.Add(1)
			defer computing.Add(-1)
			for left := cost; left > 0 && ctx.Err() == nil; left -= slice / time.Duration(computing.Load()) {
				time.Sleep(slice)
			}
			return ctx.Err()
		})}, err
	}
}

func TestCandidateGetsAVoteInTimeAlthoughHandshakesOutlastItsRounds(t *testing.T) {
	t.Parallel()
	forEachVoteRequest(t, func(t *testing.T, l *pipeLink, request func() error) {
		l.slowDownHandshakes(l.leader.net.dialAndHelloTimeout() * 7 / 10)
		var requests sync.WaitGroup
		defer requests.Wait()
		var inTime atomic.Bool
		const rounds = 20
		for range rounds {
			began := time.Now()
			requests.Go(func() {
				if request() == nil && time.Since(began) < testElectionTimeout {
					inTime.Store(true)
				}
			})
			time.Sleep(testElectionTimeout + time.Millisecond)
		}
		if !inTime.Load() {
			t.Errorf("none of %d requests got its response within its round", rounds)
		}
	})
}

// The vote follows the pre-vote of its round as soon as other nodes have granted that.
func TestVoteRequestIsSentIfAnEarlierHandshakeEndsWithinItsRound(t *testing.T) {
	t.Parallel()
	forEachVoteRequest(t, func(t *testing.T, l *pipeLink, request func() error) {
		l.slowDownHandshakes(testElectionTimeout / 4)
		var earlier sync.WaitGroup
		defer earlier.Wait()
		earlier.Go(func() { _ = request() })
		time.Sleep(time.Millisecond)
		if err := request(); err != nil {
			t.Error(err)
		}
	})
}

func TestDialIntoACutLinkDelaysNoVoteOnceTheLinkIsBack(t *testing.T) {
	t.Parallel()
	forEachVoteRequest(t, func(t *testing.T, l *pipeLink, request func() error) {
		var back atomic.Bool
		dial := l.leader.net.cfg.Dial
		l.leader.net.cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			if back.Load() {
				return dial(ctx, addr)
			}
			<-ctx.Done()
			return nil, ctx.Err()
		}
		var lost sync.WaitGroup
		defer lost.Wait()
		lost.Go(func() { _ = request() })
		time.Sleep(time.Millisecond)

		back.Store(true)
		began := time.Now()
		if err := request(); err != nil || time.Since(began) > 0 {
			t.Errorf("the request took %v, with the error %v, want a response at once", time.Since(began), err)
		}
	})
}
