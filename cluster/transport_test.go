package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/nodetest"
)

type lockedBuffer struct {
	mu  sync.Mutex // guards buf
	buf bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}

// noMachine is a state machine that stores nothing.
type noMachine struct{}

func (noMachine) Apply(*raft.Log) any                 { return nil }
func (noMachine) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.New("none") }
func (noMachine) Restore(io.ReadCloser) error         { return nil }

// testNode is a node without raft and state machine: identity and network only.
type testNode struct {
	id  *identityStore
	net *network
	cfg Config
}

// newTestNodes returns nodes n1, n2 and so on, which know each other.
func newTestNodes(t *testing.T, count int, initialised bool) []*testNode {
	t.Helper()
	return newNodesWith(t, count, initialised, func(*Config) {})
}

// newNodesWith is newTestNodes with a function that changes each configuration
// first.
func newNodesWith(t *testing.T, count int, initialised bool, change func(*Config)) []*testNode {
	t.Helper()
	nodes := make([]*testNode, count)
	var members []Member
	instances := map[string]string{}
	for i := range nodes {
		l := listenOnOwnPort(t)
		id := fmt.Sprintf("n%d", i+1)
		members = append(members, Member{ID: id, Address: l.Addr().String()})
		instances[id] = "instance-" + id
		nodes[i] = &testNode{cfg: Config{NodeID: id, Listener: l, PeerAdvertise: l.Addr().String(), OnHalt: func(*HaltError) {}}}
	}
	for i, n := range nodes {
		n.cfg.Members = members
		change(&n.cfg)
		var err error
		if n.cfg, err = n.cfg.validated(); err != nil {
			t.Fatal(err)
		}
		n.id = mustIdentity(t, "", n.cfg.NodeID)
		err = n.id.update(func(id *identity) {
			id.Members, id.Instance, id.Initialised = members, instances[members[i].ID], initialised
			if initialised {
				for k, v := range instances {
					id.Instances[k] = v
				}
			}
		})
		if err != nil {
			t.Fatal(err)
		}
		n.open()
		t.Cleanup(n.net.close)
	}
	return nodes
}

func (n *testNode) open() {
	n.net = openNetwork(n.cfg, n.id, n.cfg.Logger, newHclog(n.cfg.Logger))
}

func (n *testNode) addr() string { return n.cfg.PeerAdvertise }

// steadyRaft has timeouts that outlast the pauses of a busy machine. campaign spares the first.
func steadyRaft(id string) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(id)
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = 4*time.Second, 4*time.Second, 3*time.Second
	c.CommitTimeout = 5 * time.Millisecond
	c.Logger = newHclog(slog.New(slog.DiscardHandler))
	return c
}

func testEntry(t *testing.T, name string) []byte {
	t.Helper()
	b, err := fsm.EncodeEntry(&fsm.Entry{TimeUs: 1, Commands: []*fsm.Command{{Op: fsmpb.Op_OP_COMMIT, Namespace: "ns", Key: name}}})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func servers(nodes []*testNode) (c raft.Configuration) {
	for _, m := range nodes[0].cfg.Members {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(m.ID), Address: raft.ServerAddress(m.Address)})
	}
	return c
}

// Three nodes elect a leader over the one port, with pre-vote. They replicate,
// report the advertised address, and close in the order that raft needs.
func TestRaftOverThePort(t *testing.T) {
	t.Parallel()
	nodes := newTestNodes(t, 3, true)
	var rafts []*raft.Raft
	var logs []*lockedBuffer
	for _, n := range nodes {
		conf := steadyRaft(n.cfg.NodeID)
		buf := &lockedBuffer{}
		conf.Logger = newHclog(slog.New(slog.NewTextHandler(buf, &slog.HandlerOptions{Level: slog.LevelDebug})))
		logs = append(logs, buf)
		mem := raft.NewInmemStore()
		if err := raft.BootstrapCluster(conf, mem, mem, raft.NewInmemSnapshotStore(), n.net.raftTransport(), servers(nodes)); err != nil {
			t.Fatal(err)
		}
		r, err := raft.NewRaft(conf, noMachine{}, mem, mem, raft.NewInmemSnapshotStore(), n.net.raftTransport())
		if err != nil {
			t.Fatal(err)
		}
		rafts = append(rafts, r)
	}
	campaign(t, rafts[0])
	leader := func() *raft.Raft {
		for _, r := range rafts {
			if r.State() == raft.Leader {
				return r
			}
		}
		return nil
	}
	nodetest.Eventually(t, "a leader", func() bool { return leader() != nil })
	nodetest.Eventually(t, "an entry on all three", func() bool {
		l := leader()
		if l == nil {
			return false
		}
		f := l.Apply(testEntry(t, "key-0001"), time.Second)
		return f.Error() == nil
	})
	for i, r := range rafts {
		nodetest.Eventually(t, "followers hear of the leader", func() bool {
			addr, id := r.LeaderWithID()
			for _, m := range nodes[0].cfg.Members {
				if m.ID == string(id) {
					return m.Address == string(addr)
				}
			}
			return false
		})
		if got := logs[i].String(); bytes.Contains([]byte(got), []byte("pre-vote is disabled")) {
			t.Error("the transport hides pre-vote")
		}
	}
	for i, r := range rafts {
		f := r.Shutdown()
		nodes[i].net.close()
		done := make(chan error, 1)
		go func() { done <- f.Error() }()
		select {
		case err := <-done:
			if err != nil {
				t.Error(err)
			}
		case <-time.After(8 * time.Second): // the timeout of a raft call is 10 s
			t.Fatal("raft does not shut down")
		}
	}
}

// raft#612: with a pipeline, a follower whose disk stalled once is left behind.
func TestNoPipeline(t *testing.T) {
	t.Parallel()
	nodes := newTestNodes(t, 2, true)
	_, err := nodes[0].net.raftTransport().AppendEntriesPipeline("n2", raft.ServerAddress(nodes[1].addr()))
	if !errors.Is(err, raft.ErrPipelineReplicationNotSupported) {
		t.Fatal(err)
	}
}

// answerAll plays the two other voters: it grants every vote and accepts every
// entry.
func answerAll(tr raft.Transport, stop <-chan struct{}) {
	for {
		select {
		case rpc := <-tr.Consumer():
			switch c := rpc.Command.(type) {
			case *raft.RequestVoteRequest:
				rpc.Respond(&raft.RequestVoteResponse{RPCHeader: c.RPCHeader, Term: c.Term, Granted: true}, nil)
			case *raft.RequestPreVoteRequest:
				rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: c.RPCHeader, Term: c.Term, Granted: true}, nil)
			case *raft.AppendEntriesRequest:
				rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: c.RPCHeader, Term: c.Term, Success: true, LastLog: c.PrevLogEntry + uint64(len(c.Entries))}, nil)
			default:
				rpc.Respond(nil, errors.New("not played"))
			}
		case <-stop:
			return
		}
	}
}

// hashicorp/raft#695: a leader that learns of a higher term on the heartbeat fast
// path stores the next entry under that term, which it never led. Through our
// transport it never does. With the library's own transport this test fails.
func TestB01_NoEntryUnderAForeignTerm(t *testing.T) {
	t.Parallel()
	for round := range 10 {
		if term := foreignTerm(t); term != 0 {
			t.Fatalf("round %d: an entry was stored under term %d", round, term)
		}
	}
}

func foreignTerm(t *testing.T) uint64 {
	nodes := newTestNodes(t, 3, true)
	stop := make(chan struct{})
	var players sync.WaitGroup
	for _, n := range nodes[1:] {
		players.Go(func() { answerAll(n.net.raftTransport(), stop) })
	}
	defer players.Wait()
	defer close(stop)
	conf, mem := steadyRaft("n1"), raft.NewInmemStore()
	if err := raft.BootstrapCluster(conf, mem, mem, raft.NewInmemSnapshotStore(), nodes[0].net.raftTransport(), servers(nodes)); err != nil {
		t.Fatal(err)
	}
	r, err := raft.NewRaft(conf, noMachine{}, mem, mem, raft.NewInmemSnapshotStore(), nodes[0].net.raftTransport())
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		f := r.Shutdown()
		nodes[0].net.close()
		_ = f.Error()
	}()
	campaign(t, r)
	nodetest.Eventually(t, "n1 leads", func() bool {
		return r.State() == raft.Leader && r.Apply([]byte("first"), time.Second).Error() == nil
	})
	term := r.CurrentTerm()
	heartbeat := &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: 3, ID: []byte("n2"), Addr: []byte(nodes[1].addr())},
		Term:      term + 1,
	}
	var resp raft.AppendEntriesResponse
	if err := nodes[1].net.raftTransport().AppendEntries("n1", raft.ServerAddress(nodes[0].addr()), heartbeat, &resp); err != nil {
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

// A node with a wiped disk can neither start nor accept a raft connection.
func TestRaftRefusesStrangers(t *testing.T) {
	t.Parallel()
	nodes := newTestNodes(t, 3, true)
	n1, n3 := nodes[0], nodes[2]
	vote := func(from, to *testNode) error {
		ctx, cancel := nodetest.Patient(t.Context(), 5*time.Second)
		defer cancel()
		stop := make(chan struct{})
		defer close(stop)
		go answerAll(to.net.raftTransport(), stop)
		done := make(chan error, 1)
		go func() {
			for {
				err := from.net.raftTransport().RequestVote(raft.ServerID(to.cfg.NodeID), raft.ServerAddress(to.addr()),
					&raft.RequestVoteRequest{Term: 9}, &raft.RequestVoteResponse{})
				if late, ok := errors.AsType[net.Error](err); !ok || !late.Timeout() || ctx.Err() != nil { // a slow handshake is no refusal
					done <- err
					return
				}
			}
		}()
		select {
		case err := <-done:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if err := vote(n3, n1); err != nil {
		t.Fatalf("a member is refused: %v", err)
	}
	change := func(n *testNode, f func(*identity)) {
		t.Helper()
		if err := n.id.update(f); err != nil {
			t.Fatal(err)
		}
		n.net.trans.CloseStreams() // raft keeps its connections open
	}
	good := n3.id.get()
	for name, wrong := range map[string]func(*identity){
		"wiped":         func(id *identity) { id.Instance = "new" },
		"not started":   func(id *identity) { id.Initialised = false },
		"other cluster": func(id *identity) { id.ClusterID = "c2" },
	} {
		if err := n1.id.update(func(id *identity) { id.ClusterID = "c1" }); err != nil {
			t.Fatal(err)
		}
		change(n3, wrong)
		if err := vote(n3, n1); err == nil || errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%s: got %v, want the connection closed", name, err)
		}
		change(n3, func(id *identity) { *id = good })
	}
	if err := vote(n3, n1); err != nil {
		t.Fatalf("a member is refused: %v", err)
	}
	change(n3, func(id *identity) { id.Initialised = false })
	if err := vote(n1, n3); err == nil {
		t.Error("a node that has not started hears raft")
	}
	change(n3, func(id *identity) { *id = good })
	// n2's address leads to n3: an answer would count as n2's.
	change(n1, func(id *identity) {
		id.Members = []Member{{ID: "n1", Address: n1.addr()}, {ID: "n2", Address: n3.addr()}, {ID: "n3", Address: nodes[1].addr()}}
	})
	if err := vote(n1, n3); err == nil {
		t.Error("n3 has answered for n2")
	}
}

// A call reaches a node that has restarted since the last call, although all
// connections that raft has kept are broken. Without the second try, an election
// after a rolling restart took one more timeout, about once in fifty (seen in
// TestHandOverGap), and raft counted failures of a follower that was running. A
// reset in the middle of a reply is wrapped by the codec, and errors.Is does not
// find it (seen here, once in 300 under load).
func TestACallPastStaleConnections(t *testing.T) {
	t.Parallel()
	ends := map[string]func(net.Conn) net.Conn{
		"closed": func(c net.Conn) net.Conn { return c },
		"reset":  func(c net.Conn) net.Conn { return resetConn{c} },
	}
	for name, wrap := range ends {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodes := newTestNodes(t, 2, true)
			from, to := nodes[0], nodes[1]
			from.net.cfg.dial = func(ctx context.Context, addr string) (net.Conn, error) {
				var d net.Dialer
				c, err := d.DialContext(ctx, "tcp", addr)
				if err != nil {
					return nil, err
				}
				return wrap(c), nil
			}
			stop := make(chan struct{})
			defer close(stop)
			go answerAll(to.net.raftTransport(), stop)
			tr, target := from.net.raftTransport(), raft.ServerAddress(to.addr())
			header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}
			calls := map[string]func() error{
				"vote": func() error {
					return tr.RequestVote("n2", target, &raft.RequestVoteRequest{RPCHeader: header, Term: 3}, &raft.RequestVoteResponse{})
				},
				"pre-vote": func() error {
					return tr.(raft.WithPreVote).RequestPreVote("n2", target, &raft.RequestPreVoteRequest{RPCHeader: header, Term: 3}, &raft.RequestPreVoteResponse{})
				},
				"entries": func() error {
					return tr.AppendEntries("n2", target, &raft.AppendEntriesRequest{RPCHeader: header, Term: 3, PrevLogEntry: 1}, &raft.AppendEntriesResponse{})
				},
			}
			for what, call := range calls {
				keepConnections(t, from, to, call)
				to.restart(t)
				go answerAll(to.net.raftTransport(), stop)
				if err := call(); err != nil {
					t.Errorf("%s: no answer from a node that is up: %v", what, err)
				}
			}
		})
	}
}

// keepConnections makes calls until the transport of from keeps as many connections
// to the other node as it can. Only concurrent calls have one each.
func keepConnections(t *testing.T, from, to *testNode, call func() error) {
	t.Helper()
	for patience := within(t); ; {
		var calling sync.WaitGroup
		for range 2 * keptConnections {
			calling.Go(func() {
				if err := call(); err != nil {
					t.Error(err)
				}
			})
		}
		calling.Wait()
		if to.net.connections() >= keptConnections || t.Failed() {
			return
		}
		if patience.Err() != nil {
			t.Fatalf("%s keeps %d connections to %s, want %d", from.cfg.NodeID, to.net.connections(), to.cfg.NodeID, keptConnections)
		}
	}
}

func (n *network) connections() int {
	n.connsMu.Lock()
	defer n.connsMu.Unlock()
	return n.accepted
}

// restart closes the node's port and opens it again.
func (n *testNode) restart(t *testing.T) {
	t.Helper()
	n.net.close()
	l, err := net.Listen("tcp", n.addr())
	if err != nil {
		t.Fatal(err)
	}
	n.cfg.Listener = l
	n.open()
	t.Cleanup(n.net.close)
}

// resetConn reports the end of the connection as a reset.
type resetConn struct{ net.Conn }

func (c resetConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if errors.Is(err, io.EOF) {
		err = &net.OpError{Op: "read", Net: "tcp", Err: os.NewSyscallError("read", syscall.ECONNRESET)}
	}
	return n, err
}
