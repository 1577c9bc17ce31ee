package transport

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/lab/testio"
)

// raftConfigWithLongTimeouts has timeouts that outlast the pauses of a busy machine.
// Use startElection to skip the first.
func raftConfigWithLongTimeouts(id string) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(id)
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = nodetest.WaitLimit, nodetest.WaitLimit, nodetest.WaitLimit/2
	c.CommitTimeout = 5 * time.Millisecond
	c.Logger = hclog.NewNullLogger()
	return c
}

func raftConfigurationOf(nodes []*testNode) (c raft.Configuration) {
	for _, m := range nodes {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(m.cfg.NodeID), Address: raft.ServerAddress(m.addr())})
	}
	return c
}

// Three nodes elect a leader over the one port, with pre-vote. They replicate,
// report the advertised address, and close in the order that raft needs.
func TestRaftElectsAndReplicatesOverThePeerPort(t *testing.T) {
	t.Parallel()
	nodes := newTestNodes(t, 3)
	var rafts []*raft.Raft
	var logs []*testio.Buffer
	for _, n := range nodes {
		conf := raftConfigWithLongTimeouts(n.cfg.NodeID)
		buf := &testio.Buffer{}
		conf.Logger = hclog.New(&hclog.LoggerOptions{Output: buf, Level: hclog.Debug})
		logs = append(logs, buf)
		mem := raft.NewInmemStore()
		if err := raft.BootstrapCluster(conf, mem, mem, raft.NewInmemSnapshotStore(),
			n.net.RaftTransport(), raftConfigurationOf(nodes)); err != nil {
			t.Fatal(err)
		}
		r, err := raft.NewRaft(conf, noopFSM{}, mem, mem, raft.NewInmemSnapshotStore(), n.net.RaftTransport())
		if err != nil {
			t.Fatal(err)
		}
		rafts = append(rafts, r)
	}

	startElection(t, rafts[0])
	leader := func() *raft.Raft {
		for _, r := range rafts {
			if r.State() == raft.Leader {
				return r
			}
		}
		return nil
	}
	nodetest.Eventually(t, "a leader is elected", func() bool { return leader() != nil })
	nodetest.Eventually(t, "the leader commits an entry", func() bool {
		l := leader()
		if l == nil {
			return false
		}
		f := l.Apply([]byte("an entry"), time.Second)
		return f.Error() == nil
	})

	for i, r := range rafts {
		nodetest.Eventually(t, "followers hear of the leader", func() bool {
			addr, id := r.LeaderWithID()
			for _, m := range nodes {
				if m.cfg.NodeID == string(id) {
					return m.addr() == string(addr)
				}
			}
			return false
		})
		if got := logs[i].String(); bytes.Contains([]byte(got), []byte("pre-vote is disabled")) {
			t.Error("raft has disabled pre-vote, because the transport does not offer it")
		}
	}

	for i, r := range rafts {
		f := r.Shutdown()
		nodes[i].net.Close()
		done := make(chan error, 1)
		go func() { done <- f.Error() }()
		patience, cancel := nodetest.WithElasticTimeout(t.Context(), 8*time.Second) // the timeout of a raft call is 10 s
		t.Cleanup(cancel)
		select {
		case err := <-done:
			if err != nil {
				t.Error(err)
			}
		case <-patience.Done():
			t.Fatal("raft has not shut down 8 s after its network was closed")
		}
	}
}

// raft#612: with a pipeline, a follower whose disk stalled once is left behind.
func TestRaftTransportRefusesPipelining(t *testing.T) {
	t.Parallel()
	nodes := newTestNodes(t, 2)
	_, err := nodes[0].net.RaftTransport().AppendEntriesPipeline("n2", raft.ServerAddress(nodes[1].addr()))
	if !errors.Is(err, raft.ErrPipelineReplicationNotSupported) {
		t.Fatalf("AppendEntriesPipeline: err = %v, want ErrPipelineReplicationNotSupported", err)
	}
}

// acceptAllRaftRPCs plays the two other voters: it grants every vote and accepts every
// entry.
func acceptAllRaftRPCs(tr raft.Transport, stop <-chan struct{}) {
	for {
		select {
		case rpc := <-tr.Consumer():
			acceptRaftRPC(rpc)
		case <-stop:
			return
		}
	}
}

func acceptRaftRPC(rpc raft.RPC) {
	switch c := rpc.Command.(type) {
	case *raft.RequestVoteRequest:
		rpc.Respond(&raft.RequestVoteResponse{RPCHeader: c.RPCHeader, Term: c.Term, Granted: true}, nil)
	case *raft.RequestPreVoteRequest:
		rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: c.RPCHeader, Term: c.Term, Granted: true}, nil)
	case *raft.AppendEntriesRequest:
		rpc.Respond(&raft.AppendEntriesResponse{
			RPCHeader: c.RPCHeader, Term: c.Term, Success: true,
			LastLog: c.PrevLogEntry + uint64(len(c.Entries)),
		}, nil)
	default:
		rpc.Respond(nil, errors.New("not played"))
	}
}

// hashicorp/raft#695: a leader that learns of a higher term on the heartbeat fast
// path stores the next entry under that term, which it never led. Through our
// transport it never does. With the library's own transport this test fails.
func TestB01_DeposedLeaderStoresNoEntryUnderTheNewTerm(t *testing.T) {
	t.Parallel()
	for round := range 10 {
		if term := termWronglyStoredByDeposedLeader(t); term != 0 {
			t.Fatalf("round %d: a deposed leader stored an entry under term %d, which it never led", round, term)
		}
	}
}

func termWronglyStoredByDeposedLeader(t *testing.T) uint64 {
	nodes := newTestNodes(t, 3)
	stop := make(chan struct{})
	var players sync.WaitGroup
	for _, n := range nodes[1:] {
		players.Go(func() { acceptAllRaftRPCs(n.net.RaftTransport(), stop) })
	}
	defer players.Wait()
	defer close(stop)

	conf, mem := raftConfigWithLongTimeouts("n1"), raft.NewInmemStore()
	if err := raft.BootstrapCluster(conf, mem, mem, raft.NewInmemSnapshotStore(),
		nodes[0].net.RaftTransport(), raftConfigurationOf(nodes)); err != nil {
		t.Fatal(err)
	}
	r, err := raft.NewRaft(conf, noopFSM{}, mem, mem, raft.NewInmemSnapshotStore(), nodes[0].net.RaftTransport())
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		f := r.Shutdown()
		nodes[0].net.Close()
		_ = f.Error()
	}()

	startElection(t, r)
	nodetest.Eventually(t, "n1 leads", func() bool {
		return r.State() == raft.Leader && r.Apply([]byte("first"), time.Second).Error() == nil
	})

	term := r.CurrentTerm()
	heartbeat := &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: 3, ID: []byte("n2"), Addr: []byte(nodes[1].addr())},
		Term:      term + 1,
	}
	var resp raft.AppendEntriesResponse
	if err := nodes[1].net.RaftTransport().AppendEntries("n1", raft.ServerAddress(nodes[0].addr()), heartbeat, &resp); err != nil {
		t.Fatal(err)
	}

	_ = r.Apply([]byte("from the deposed leader"), time.Second).Error()
	last, _ := mem.LastIndex()
	for i := uint64(1); i <= last; i++ {
		var l raft.Log
		if mem.GetLog(i, &l) == nil && l.Term == term+1 {
			return l.Term
		}
	}
	return 0
}

// A call reaches a node that has restarted since the last call, although all
// connections that raft has kept are broken. Without the second try, an election
// after a rolling restart took one more timeout, about once in fifty (seen in
// TestAGracefulHandoverIsQuickAndFailsNoCall), and raft counted failures of a follower that was running. A
// reset in the middle of a reply is wrapped by the codec, and errors.Is does not
// find it (seen here, once in 300 under load).
func TestRaftCallRetriesWhenPooledConnectionsAreStale(t *testing.T) {
	t.Parallel()
	ends := map[string]func(net.Conn) net.Conn{
		"closed": func(c net.Conn) net.Conn { return c },
		"reset":  func(c net.Conn) net.Conn { return eofAsResetConn{c} },
	}
	for name, wrap := range ends {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodes := newTestNodes(t, 2)
			from, to := nodes[0], nodes[1]
			from.net.cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				var d net.Dialer
				c, err := d.DialContext(ctx, "tcp", addr)
				if err != nil {
					return nil, err
				}
				return wrap(c), nil
			}
			stop := make(chan struct{})
			defer close(stop)
			go acceptAllRaftRPCs(to.net.RaftTransport(), stop)

			tr, target := from.net.RaftTransport(), raft.ServerAddress(to.addr())
			header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}
			calls := map[string]func() error{
				"vote": func() error {
					return tr.RequestVote("n2", target, &raft.RequestVoteRequest{RPCHeader: header, Term: 3}, &raft.RequestVoteResponse{})
				},
				"pre-vote": func() error {
					return tr.(raft.WithPreVote).RequestPreVote("n2", target,
						&raft.RequestPreVoteRequest{RPCHeader: header, Term: 3}, &raft.RequestPreVoteResponse{})
				},
				"entries": func() error {
					return tr.AppendEntries("n2", target,
						&raft.AppendEntriesRequest{RPCHeader: header, Term: 3, PrevLogEntry: 1},
						&raft.AppendEntriesResponse{})
				},
			}

			for what, call := range calls {
				fillConnectionPool(t, from, to, call)
				to.reopenNetwork(t)
				go acceptAllRaftRPCs(to.net.RaftTransport(), stop)
				if err := call(); err != nil {
					t.Errorf("%s request to a restarted node: %v, want a retry on a new connection", what, err)
				}
			}
		})
	}
}

// fillConnectionPool makes calls until the transport of from keeps as many connections
// to the other node as it can. Only concurrent calls have one each.
func fillConnectionPool(t *testing.T, from, to *testNode, call func() error) {
	t.Helper()
	for patience := contextWithTestTimeout(t); ; {
		var calling sync.WaitGroup
		for range 2 * keptConnections {
			calling.Go(func() {
				if err := call(); err != nil {
					t.Error(err)
				}
			})
		}
		calling.Wait()
		if to.net.acceptedConnCount() >= keptConnections || t.Failed() {
			return
		}
		if patience.Err() != nil {
			t.Fatalf("%s keeps %d connections to %s, want %d",
				from.cfg.NodeID, to.net.acceptedConnCount(), to.cfg.NodeID, keptConnections)
		}
	}
}

func (n *Network) acceptedConnCount() int {
	n.connsMu.Lock()
	defer n.connsMu.Unlock()
	return n.accepted
}

// reopenNetwork closes the node's port and opens it again.
func (n *testNode) reopenNetwork(t *testing.T) {
	t.Helper()
	n.net.Close()
	l, err := net.Listen("tcp", n.addr())
	if err != nil {
		t.Fatal(err)
	}
	n.cfg.Listener = l
	n.openNetwork()
	t.Cleanup(n.net.Close)
}

// eofAsResetConn reports the end of the connection as a reset.
type eofAsResetConn struct{ net.Conn }

func (c eofAsResetConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if errors.Is(err, io.EOF) {
		err = &net.OpError{Op: "read", Net: "tcp", Err: os.NewSyscallError("read", syscall.ECONNRESET)}
	}
	return n, err
}
