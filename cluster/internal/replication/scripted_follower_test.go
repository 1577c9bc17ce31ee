package replication

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/internal/lab/linkdelay"
	"github.com/onced/onced/internal/lab/testio"
)

// Network is what the tests use of a transport.Network.
type Network struct {
	*Sender
	RaftTransport func() raft.Transport
	Close         func()
}

// OpenNetwork opens the real transport, so that the tests also cover the Port that it provides. Package transport
// imports this one, so only an external test file can import it: transport_test.go sets this variable.
var OpenNetwork func(id, addr string, node Node, port net.Listener, dial func(context.Context, string) (net.Conn, error)) Network

const transportCallTimeout = 10 * time.Second // its Port.CallTimeout

// replicationLink joins the leader n1 and the follower n2 by pipes, in virtual time.
type replicationLink struct {
	t                *testing.T
	leader, follower *switchableNode

	unreachable atomic.Bool   // dials fail
	appends     chan raft.RPC // what a scripted follower has received, and the test has not yet taken
}

// switchableNode is a node whose disk and leadership the test controls.
type switchableNode struct {
	id  string
	net Network

	stalled, deposed atomic.Bool
	distance         atomic.Int64
	appendLatency    atomic.Int64
	term             atomic.Uint64
}

func (n *switchableNode) addr() string { return n.id + ":1" }

func (n *switchableNode) Term() uint64 { return n.term.Load() }

func (n *switchableNode) OverlapDistance() time.Duration { return time.Duration(n.distance.Load()) }

func (n *switchableNode) AppendLatency(raft.ServerID) time.Duration {
	return time.Duration(n.appendLatency.Load())
}

func (n *switchableNode) DiskStalls() bool { return n.stalled.Load() }

func (n *switchableNode) LeadsAt(uint64, raft.ServerID, raft.ServerAddress) bool {
	return !n.deposed.Load()
}

func newReplicationLink(t *testing.T) *replicationLink {
	port := testio.NewPipeListener()
	leader, follower := &switchableNode{id: "n1"}, &switchableNode{id: "n2"}
	l := &replicationLink{t: t, leader: leader, follower: follower, appends: make(chan raft.RPC, 16)}

	refuse := func(context.Context, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }
	dial := func(_ context.Context, addr string) (net.Conn, error) {
		if l.unreachable.Load() || addr != follower.addr() {
			return nil, syscall.ECONNREFUSED
		}
		near, far := net.Pipe()
		port.Connect(far)
		return bufferWrites(near), nil
	}

	follower.net = OpenNetwork(follower.id, follower.addr(), follower, port, refuse)
	t.Cleanup(follower.net.Close)
	leader.net = OpenNetwork(leader.id, leader.addr(), leader, testio.NewPipeListener(), dial)
	t.Cleanup(leader.net.Close)
	return l
}

// bufferedConn takes writes at once, as a socket does.
type bufferedConn struct {
	net.Conn
	buffer *io.PipeWriter
}

func bufferWrites(c net.Conn) net.Conn {
	from, buffer := io.Pipe()
	go linkdelay.Copy(c, from, 0)
	return bufferedConn{c, buffer}
}

func (c bufferedConn) Write(b []byte) (int, error) { return c.buffer.Write(b) }

func (c bufferedConn) Close() error { return errors.Join(c.buffer.Close(), c.Conn.Close()) }

// withScriptedFollower runs test in virtual time. The follower grants votes and accepts heartbeats.
// Every other append waits for the test's response: see expectAppend.
func withScriptedFollower(t *testing.T, test func(*testing.T, *replicationLink)) {
	synctest.Test(t, func(t *testing.T) {
		l := newReplicationLink(t)
		go func() {
			for {
				select {
				case rpc := <-l.follower.net.RaftTransport().Consumer():
					if a, ok := rpc.Command.(*raft.AppendEntriesRequest); ok && summarizeAppend(a) != (appendSummary{}) {
						l.appends <- rpc
					} else {
						acceptRaftRPC(rpc)
					}
				case <-t.Context().Done():
					return
				}
			}
		}()
		test(t, l)
	})
}

// appendSummary is what an append tells a follower. That of a heartbeat is empty.
type appendSummary struct {
	prev, prevTerm uint64
	entries        int
	commit         uint64
}

func summarizeAppend(a *raft.AppendEntriesRequest) appendSummary {
	return appendSummary{a.PrevLogEntry, a.PrevLogTerm, len(a.Entries), a.LeaderCommitIndex}
}

// expectAppend returns the follower's next call, which must arrive before any time passes.
func (l *replicationLink) expectAppend(when string, want appendSummary) *raft.RPC {
	l.t.Helper()
	synctest.Wait()
	if len(l.appends) == 0 {
		l.t.Fatalf("%s: the follower gets no append, want %+v", when, want)
	}
	rpc := <-l.appends
	if got := summarizeAppend(rpc.Command.(*raft.AppendEntriesRequest)); got != want {
		l.t.Fatalf("%s: the follower gets the append %+v, want %+v", when, got, want)
	}
	return &rpc
}

// nextAppend is expectAppend for a call whose commit index races with the reply before it.
func (l *replicationLink) nextAppend(when string) raft.RPC {
	l.t.Helper()
	synctest.Wait()
	if len(l.appends) == 0 {
		l.t.Fatalf("%s: the follower gets no append", when)
	}
	return <-l.appends
}

// acceptAppend is expectAppend with a success, which the leader has seen when it returns.
func (l *replicationLink) acceptAppend(when string, want appendSummary) {
	l.t.Helper()
	acceptRaftRPC(*l.expectAppend(when, want))
	synctest.Wait()
}

func (l *replicationLink) expectNoAppend(when string) {
	l.t.Helper()
	synctest.Wait()
	if len(l.appends) > 0 {
		rpc := <-l.appends
		l.t.Fatalf("%s: the follower gets the append %+v, want none", when, summarizeAppend(rpc.Command.(*raft.AppendEntriesRequest)))
	}
}

// appendResult is what raft learns from a call.
type appendResult struct {
	failed  bool   // with an error; raft then reads nothing else
	term    uint64 // of the follower
	success bool
	counted int // the entries that count towards the quorum
}

// startAppend makes a call in raft's place. The function that it returns waits for the result.
func (l *replicationLink) startAppend(args raft.AppendEntriesRequest) func() appendResult {
	args.RPCHeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("n1"), Addr: []byte(l.leader.addr())}
	done := make(chan appendResult, 1)
	go func() {
		resp := raft.AppendEntriesResponse{Success: true} // raft reuses the response of its last call
		switch err := l.leader.net.RaftTransport().AppendEntries("n2", raft.ServerAddress(l.follower.addr()), &args, &resp); {
		case err != nil:
			done <- appendResult{failed: true}
		case resp.Success:
			done <- appendResult{term: resp.Term, success: true, counted: len(args.Entries)}
		default:
			done <- appendResult{term: resp.Term}
		}
	}()
	return func() appendResult { return <-done }
}

// startRaft runs raft on n, with entry 1 of term 1 in its log. raft's own timers send only heartbeats.
func (l *replicationLink) startRaft(n *switchableNode, logs raft.LogStore) *raft.Raft {
	l.t.Helper()
	conf, stable, snaps := raftConfigWithLongTimeouts(n.id), raft.NewInmemStore(), raft.NewInmemSnapshotStore()
	var running atomic.Pointer[raft.Raft]
	logs = n.net.NewParallelLogStore(logs, running.Load)
	members := raftConfigurationOf(l.leader, l.follower)
	if err := raft.BootstrapCluster(conf, logs, stable, snaps, n.net.RaftTransport(), members); err != nil {
		l.t.Fatal(err)
	}

	r, err := raft.NewRaft(conf, noopFSM{}, logs, stable, snaps, n.net.RaftTransport())
	if err != nil {
		l.t.Fatal(err)
	}
	running.Store(r)
	l.t.Cleanup(func() {
		stopped := r.Shutdown()
		n.net.Close()
		_ = stopped.Error()
	})
	synctest.Wait()
	return r
}

// electLeader makes n1 the leader of term 2. Entry 2 is committed then, but the follower does not know that.
func (l *replicationLink) electLeader() (*raft.Raft, *holdableLogStore) {
	l.t.Helper()
	disk := &holdableLogStore{LogStore: raft.NewInmemStore(), result: make(chan error), stop: l.t.Context().Done()}
	r := l.startRaft(l.leader, disk)

	disk.holdNextWrite() // or it would race with raft's first call
	startElection(l.t, r)
	l.acceptAppend("after the election", appendSummary{prev: 1, prevTerm: 1})
	disk.finishWrite(nil)
	l.acceptAppend("the term's first entry", appendSummary{prev: 1, prevTerm: 1, entries: 1})
	return r, disk
}

// holdableLogStore is a log whose next write can be held until the test gives it a result.
type holdableLogStore struct {
	raft.LogStore
	hold   atomic.Bool
	result chan error
	stop   <-chan struct{}
}

func (s *holdableLogStore) holdNextWrite() { s.hold.Store(true) }

func (s *holdableLogStore) finishWrite(err error) {
	synctest.Wait()
	s.result <- err
	synctest.Wait()
}

func (s *holdableLogStore) StoreLogs(logs []*raft.Log) error {
	if s.hold.Swap(false) {
		select {
		case err := <-s.result:
			if err != nil {
				return err
			}
		case <-s.stop:
		}
	}
	return s.LogStore.StoreLogs(logs)
}
