package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/cluster/internal/identity"
	"github.com/onced/onced/cluster/internal/raftlogger"
	"github.com/onced/onced/cluster/internal/rollback"
	"github.com/onced/onced/cluster/internal/transport"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/lab/testio"
)

// handshakeOnlyNode is a node without raft and state machine: identity and network only.
type handshakeOnlyNode struct {
	id         *identity.Store
	handshakes *handshakeHandler
	net        *transport.Network
	cfg        Config
}

// newHandshakeOnlyNodes returns nodes n1, n2 and so on, which know each other.
func newHandshakeOnlyNodes(t *testing.T, count int, initialised bool) []*handshakeOnlyNode {
	t.Helper()
	nodes := make([]*handshakeOnlyNode, count)
	var members []Member
	instances := map[string]string{}
	for i := range nodes {
		l := listenOnReservedPort(t)
		id := fmt.Sprintf("n%d", i+1)
		members = append(members, Member{ID: id, Address: l.Addr().String()})
		instances[id] = "instance-" + id
		nodes[i] = &handshakeOnlyNode{cfg: Config{NodeID: id, Listener: l, PeerAdvertise: l.Addr().String(), OnHalt: func(*HaltError) {}}}
		nodes[i].cfg.dial = dialerForListener(l)
	}

	for i, n := range nodes {
		n.cfg.Members = members
		var err error
		if n.cfg, err = n.cfg.validateWithDefaults(); err != nil {
			t.Fatal(err)
		}
		n.id = mustOpenIdentity(t, "", n.cfg.NodeID)
		err = n.id.Update(func(id *identity.Identity) {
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
		t.Cleanup(n.net.Close)
	}
	return nodes
}

func (n *handshakeOnlyNode) open() {
	n.handshakes = &handshakeHandler{cfg: n.cfg, id: n.id}
	n.net = transport.Open(n.cfg.transportConfig(), stubFollower{n.handshakes}, n.cfg.Logger, raftlogger.New(n.cfg.Logger))
}

func (n *handshakeOnlyNode) addr() string { return n.cfg.PeerAdvertise }

// stubFollower is a transport.Node that never leads, and drops nobody.
type stubFollower struct{ *handshakeHandler }

func (stubFollower) Refuses(string) string { return "" }

func (stubFollower) LeadsAt(uint64, raft.ServerID, raft.ServerAddress) bool { return false }

func (stubFollower) DiskStalls() bool { return false }

func (stubFollower) OverlapDistance() time.Duration { return 0 }

func (stubFollower) AppendLatency(raft.ServerID) time.Duration { return 0 }

func (stubFollower) Term() uint64 { return 0 }

var pingRequest = &peerpb.Request{Body: &peerpb.Request_Ping{Ping: &peerpb.Ping{}}}

// grantVotes plays a voter.
func grantVotes(tr raft.Transport, stop <-chan struct{}) {
	for {
		select {
		case rpc := <-tr.Consumer():
			rpc.Respond(&raft.RequestVoteResponse{Granted: true}, nil)
		case <-stop:
			return
		}
	}
}

// A node with a wiped disk can neither start nor accept a raft connection.
func TestRaftRefusesWipedForeignOrUninitialisedPeers(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, testRaftRefusesWipedForeignOrUninitialisedPeers)
}

func testRaftRefusesWipedForeignOrUninitialisedPeers(t *testing.T) {
	nodes := newHandshakeOnlyNodes(t, 3, true)
	n1, n3 := nodes[0], nodes[2]
	vote := func(from, to *handshakeOnlyNode) error {
		ctx, cancel := nodetest.WithElasticTimeout(t.Context(), 5*time.Second)
		defer cancel()
		stop := make(chan struct{})
		defer close(stop)
		go grantVotes(to.net.RaftTransport(), stop)
		done := make(chan error, 1)
		go func() {
			done <- from.net.RaftTransport().RequestVote(raft.ServerID(to.cfg.NodeID), raft.ServerAddress(to.addr()),
				&raft.RequestVoteRequest{Term: 9}, &raft.RequestVoteResponse{})
		}()
		select {
		case err := <-done:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}

	if err := vote(n3, n1); err != nil {
		t.Fatalf("a member's vote request is refused: %v", err)
	}

	change := func(n *handshakeOnlyNode, f func(*identity.Identity)) {
		t.Helper()
		if err := n.id.Update(f); err != nil {
			t.Fatal(err)
		}
		n.net.RaftTransport().(interface{ CloseStreams() }).CloseStreams() // raft keeps its connections open
	}
	good := n3.id.Get()
	for name, wrong := range map[string]func(*identity.Identity){
		"wiped":         func(id *identity.Identity) { id.Instance = "new" },
		"not started":   func(id *identity.Identity) { id.Initialised = false },
		"other cluster": func(id *identity.Identity) { id.ClusterID = "c2" },
	} {
		if err := n1.id.Update(func(id *identity.Identity) { id.ClusterID = "c1" }); err != nil {
			t.Fatal(err)
		}
		change(n3, wrong)
		if err := vote(n3, n1); err == nil || errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("vote request of a wrong peer (%s): %v, want the connection closed", name, err)
		}
		change(n3, func(id *identity.Identity) { *id = good })
	}
	if err := vote(n3, n1); err != nil {
		t.Fatalf("a member's vote request is refused after its identity was put back: %v", err)
	}

	change(n3, func(id *identity.Identity) { id.Initialised = false })
	if err := vote(n1, n3); err == nil {
		t.Error("a node that is not initialised accepts a vote request")
	}
	change(n3, func(id *identity.Identity) { *id = good })
	// n2's address leads to n3: an answer would count as n2's.
	change(n1, func(id *identity.Identity) {
		id.Members = []Member{{ID: "n1", Address: n1.addr()}, {ID: "n2", Address: n3.addr()}, {ID: "n3", Address: nodes[1].addr()}}
	})
	if err := vote(n1, n3); err == nil {
		t.Error("n3 has answered a vote request that was meant for n2")
	}
}

func TestHandshakeBetweenMembersSucceeds(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, testHandshakeBetweenMembersSucceeds)
}

func testHandshakeBetweenMembersSucceeds(t *testing.T) {
	nodes := newHandshakeOnlyNodes(t, 2, true)
	r, err := nodes[0].net.Handshake(timeoutContext(t), nodes[1].addr())
	if err != nil || r.NodeId != "n2" || r.KnownInstance != "instance-n1" || r.WallUs == 0 || r.Refused != "" {
		t.Fatalf("handshake of two members: %v, %v; want n2 to accept, with its wall clock and n1's instance id",
			r, err)
	}
}

func TestPeerCallsToOrFromANodeWithAWipedDiskAreNotSent(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, testPeerCallsToOrFromANodeWithAWipedDiskAreNotSent)
}

func testPeerCallsToOrFromANodeWithAWipedDiskAreNotSent(t *testing.T) {
	nodes := newHandshakeOnlyNodes(t, 2, true)
	if err := nodes[1].id.Update(func(id *identity.Identity) { id.Instance = "wiped" }); err != nil {
		t.Fatal(err)
	}
	for i, from := range nodes {
		if _, err := from.net.Call(timeoutContext(t), nodes[1-i].addr(), pingRequest); !errors.Is(err, transport.ErrNotSent) {
			t.Errorf("ping from %s while n2 has a wiped disk: %v, want ErrNotSent", from.cfg.NodeID, err)
		}
	}
}

// closeNotifyingConn tells when it is closed.
type closeNotifyingConn struct {
	net.Conn
	closed func()
}

func (c closeNotifyingConn) Close() error {
	c.closed()
	return c.Conn.Close()
}

// twoNodeClusterIdentity is n2 in a cluster of n1 and n2.
func twoNodeClusterIdentity() identity.Identity {
	return identity.Identity{
		NodeID: "n2", Instance: "instance-n2", Initialised: true,
		Members:   []Member{{ID: "n1", Address: "h1:1"}, {ID: "n2", Address: "h2:1"}},
		Instances: map[string]string{"n1": "instance-n1", "n2": "instance-n2"},
	}
}

func helloBytes(t testing.TB, kind byte, change func(*peerpb.Hello)) []byte {
	h := &peerpb.Hello{NodeId: "n1", Instance: "instance-n1", Initialised: true}
	if change != nil {
		change(h)
	}
	b, err := transport.AppendFrame([]byte{kind}, h, transport.MaxHello)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func FuzzPeerConn(f *testing.F) {
	good := helloBytes(f, transport.ConnPeer, nil)
	request, err := transport.AppendFrame(good, proto.Message(&peerpb.Request{Id: 3, Body: pingRequest.Body}), transport.MaxFrame)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(request)
	f.Add(good[:len(good)-1])
	f.Add(helloBytes(f, transport.ConnRaft, nil))
	f.Add([]byte("P\x00\x00\x00\x02\xff\xff"))
	f.Add(append(bytes.Clone(good), 0xff, 0xff, 0xff, 0xff))

	id := identity.InMemory(twoNodeClusterIdentity())
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) > 1<<16 {
			return
		}

		l := testio.NewPipeListener()
		cfg, err := (Config{NodeID: "n2", Listener: l, OnHalt: func(*HaltError) {}}).validateWithDefaults()
		if err != nil {
			t.Fatal(err)
		}
		n := transport.Open(cfg.transportConfig(), stubFollower{&handshakeHandler{cfg: cfg, id: id}},
			cfg.Logger, raftlogger.New(cfg.Logger))
		n.Serve(func(context.Context, string, *peerpb.Request) *peerpb.Response { return nil })

		near, far := net.Pipe()
		ended := make(chan struct{})
		l.Connect(closeNotifyingConn{far, sync.OnceFunc(func() { close(ended) })})
		read := make(chan struct{})
		go func() {
			defer close(read)
			_, _ = io.Copy(io.Discard, near)
		}()

		_, _ = near.Write(b)
		_ = near.Close()
		select {
		case <-ended:
		case <-time.After(nodetest.WaitLimit):
			t.Errorf("after the input %q, the node keeps a connection open that its peer has closed", b)
		}
		nodetest.Receive(t, read)
		n.Close()
	})
}

// By its term, the transport keeps a deposed leader from sending what it has read of the next one's log.
func TestTheTransportKnowsTheTermAndWhomItsNodeLeads(t *testing.T) {
	withNearFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
		other := fc.members[fc.nthFollowerIndex(1)]
		id, address := raft.ServerID(other.ID), raft.ServerAddress(other.Address)
		for i, n := range fc.nodes {
			host := nodeAsTransportHost{node: n}
			if term, leads := host.Term(), host.LeadsAt(fc.leaderTerm, id, address); term != fc.leaderTerm || leads != (i == fc.leader) {
				t.Errorf("%s has the term %d, and leads = %t; want %d and %t", n.ID(), term, leads, fc.leaderTerm, i == fc.leader)
			}
			if host.LeadsAt(fc.leaderTerm-1, id, address) || host.LeadsAt(fc.leaderTerm, "n9", address) || host.LeadsAt(fc.leaderTerm, id, "moved:1") {
				t.Errorf("%s leads in another term, or a node with another id or address; want neither", n.ID())
			}
		}
	})
}

func TestANodeThatWaitsForItsWitnessAcceptsCallsButNoRaft(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		nodes := newHandshakeOnlyNodes(t, 3, true)
		cfg, id := nodes[1].cfg, nodes[1].id
		cfg.WitnessFile = filepath.Join(t.TempDir(), "link")
		failOnAnyError(t, os.Symlink("link", cfg.WitnessFile)) // to itself, so every read fails
		checker := rollback.New(cfg.rollbackConfig(), nodeAsRollbackHost{&Node{}}, id, nil, cfg.Logger)
		failOnAnyError(t, checker.CheckStoredEvidence(t.Context()))
		waiter := &handshakeHandler{cfg: cfg, id: id, rollback: checker}
		hello := nodes[0].handshakes.Hello(nodes[1].addr())
		for _, c := range []struct {
			waits   bool
			kind    byte
			refusal string
		}{
			{true, transport.ConnRaft, "n2 waits for its witness"},
			{true, transport.ConnPeer, ""},
			{false, transport.ConnRaft, ""},
		} {
			if !c.waits {
				failOnAnyError(t, checker.RecordStartEndingWitnessWait())
			}
			if got := waiter.RespondToHello(c.kind, hello).Refused; got != c.refusal {
				t.Errorf("waits %v, connection of kind %d: refusal = %q, want %q", c.waits, c.kind, got, c.refusal)
			}
		}
	})
}

// Only what a member knows of this very disk proves that it was rolled back.
func TestOnlyAMemberThatKnowsItsDiskHaltsANode(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		nodes := newHandshakeOnlyNodes(t, 3, true)
		if err := nodes[1].id.Update(func(id *identity.Identity) { id.ClusterID = "ours" }); err != nil {
			t.Fatal(err)
		}
		var halted bool
		halt := func(string) { halted = true }
		h := &handshakeHandler{cfg: nodes[1].cfg, id: nodes[1].id}
		h.mustHalt.Store(&halt)
		for name, c := range map[string]struct {
			change func(*peerpb.Hello)
			halts  bool
		}{
			"a member":          {func(*peerpb.Hello) {}, true},
			"of another disk":   {func(h *peerpb.Hello) { h.KnownInstance = "an earlier disk" }, false},
			"a foreign cluster": {func(h *peerpb.Hello) { h.ClusterId = "another" }, false},
		} {
			hello := nodes[0].handshakes.Hello(nodes[1].addr())
			hello.KnownIndex, halted = 100, false
			c.change(hello)
			h.RespondToHello(transport.ConnPeer, hello)
			if halted != c.halts {
				t.Errorf("%s: halted = %v, want %v", name, halted, c.halts)
			}
		}
	})
}
