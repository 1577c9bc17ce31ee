package transport

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/internal/lab/nodetest"
)

func (l *pipeLink) openSpareConns() {
	l.t.Helper()
	for synctest.Wait(); l.leader.net.LacksSpareConn(l.follower.addr()); synctest.Wait() {
		if err := l.leader.net.OpenSpareConn(l.t.Context(), l.follower.addr()); err != nil {
			l.t.Fatal(err)
		}
	}
}

func (l *pipeLink) expectSpareConns(when string, want int) {
	l.t.Helper()
	synctest.Wait()
	if got := l.leader.net.spares.count(l.follower.addr()); got != want {
		l.t.Errorf("%s: %d spare connections, want %d", when, got, want)
	}
}

func TestRaftTakesSpareConnsInsteadOfDialling(t *testing.T) {
	t.Parallel()
	withPipeLink(t, func(t *testing.T, l *pipeLink) {
		l.openSpareConns()
		time.Sleep(time.Hour)
		l.unreachable.Store(true)
		if err := l.leader.net.OpenSpareConn(t.Context(), l.follower.addr()); err == nil {
			t.Error("a spare connection was opened while dials fail, want an error")
		}

		var results []chan bool
		for range spareConnsWanted + 1 {
			succeeded := make(chan bool, 1)
			results = append(results, succeeded)
			go func() {
				args := raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}, Term: 2, PrevLogEntry: 1}
				var resp raft.AppendEntriesResponse
				err := l.leader.net.RaftTransport().AppendEntries("n2", raft.ServerAddress(l.follower.addr()), &args, &resp)
				succeeded <- err == nil && resp.Success
			}()
			synctest.Wait()
		}
		l.acceptRaftCalls()
		for i, succeeded := range results {
			if got, want := nodetest.Receive(t, succeeded), i < spareConnsWanted; got != want {
				t.Errorf("concurrent call %d while dials fail: success = %t, want %t", i+1, got, want)
			}
		}
	})
}

func TestAVoteWithASpareConnWaitsForNoHandshake(t *testing.T) {
	t.Parallel()
	forEachVoteRequest(t, func(t *testing.T, l *pipeLink, request func() error) {
		l.openSpareConns()
		l.slowDownHandshakes(2 * testElectionTimeout)
		go l.leader.net.OpenSpareConn(t.Context(), l.follower.addr())
		synctest.Wait()

		began := time.Now()
		if err := request(); err != nil || time.Since(began) > 0 {
			t.Errorf("the request took %v, with the error %v, want a response at once", time.Since(began), err)
		}
		time.Sleep(time.Second)
	})
}

func TestASpareConnThatTheOtherNodeClosesIsDropped(t *testing.T) {
	t.Parallel()
	withPipeLink(t, func(t *testing.T, l *pipeLink) {
		l.openSpareConns()
		l.follower.net.CloseConnsFrom("n1")
		l.expectSpareConns("after the other node has closed them", 0)
		if open := len(l.leader.net.conns); open > 0 {
			t.Errorf("%d connections are still open, want none", open)
		}
	})
}

// An idle connection can outlive a revert of the other machine to a snapshot with its memory. Only a new
// handshake shows that the node's data is old.
func TestSpareConnsEndWithTheConnectionOfThePings(t *testing.T) {
	t.Parallel()
	withPipeLink(t, func(t *testing.T, l *pipeLink) {
		var pings net.Conn
		dial := l.leader.net.cfg.Dial
		l.leader.net.cfg.Dial = func(ctx context.Context, addr string) (c net.Conn, err error) {
			pings, err = dial(ctx, addr)
			return pings, err
		}
		l.openSpareConns()
		if _, err := l.leader.net.Call(t.Context(), l.follower.addr(), &peerpb.Request{}); err != nil {
			t.Fatal(err)
		}
		l.expectSpareConns("after a ping", spareConnsWanted)

		_ = pings.Close()
		l.expectSpareConns("after the connection of the pings has ended", 0)
		if open := len(l.leader.net.conns); open > 0 {
			t.Errorf("%d connections are still open, want none", open)
		}
	})
}
