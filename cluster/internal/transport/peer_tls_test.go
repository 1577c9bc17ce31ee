package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/internal/replication"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/lab/testio"
	"github.com/onced/onced/internal/pki"
)

// testCertAuthority signs certificates for the nodes of a test.
type testCertAuthority struct {
	*pki.Authority
	t  *testing.T
	ca []byte
}

func newTestCertAuthority(t *testing.T) *testCertAuthority {
	t.Helper()
	a, ca, err := pki.NewAuthority("c-1", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return &testCertAuthority{a, t, ca.Cert}
}

// forCluster returns the same authority, signing for another cluster.
func (a *testCertAuthority) forCluster(cluster string) *testCertAuthority {
	other := *a.Authority
	other.Cluster = cluster
	return &testCertAuthority{&other, a.t, a.ca}
}

// issueCertificate returns a certificate that was issued at the time made, in the form in
// which a node holds it.
func (a *testCertAuthority) issueCertificate(kind pki.Kind, id string, made time.Time) *pki.Source {
	a.t.Helper()
	pair, err := a.Issue(kind, id, nil, made)
	dir := a.t.TempDir()
	for name, b := range map[string][]byte{"x.crt": pair.Cert, "x.key": pair.Key, "ca.crt": a.ca} {
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name), b, 0o600)
		}
	}
	var s *pki.Source
	if err == nil {
		s, err = pki.Open(pki.Files{Cert: filepath.Join(dir, "x.crt"), CA: filepath.Join(dir, "ca.crt")}, nil, nil)
	}
	if err != nil {
		a.t.Fatal(err)
	}
	return s
}

func (a *testCertAuthority) nodeCertificate(id string) *pki.Source {
	return a.issueCertificate(pki.Node, id, time.Now())
}

// requestVote makes from ask to for its vote, as raft does.
func requestVote(t *testing.T, from, to *testNode) error {
	stop := make(chan struct{})
	defer close(stop)
	go acceptAllRaftRPCs(to.net.RaftTransport(), stop)
	return from.net.RaftTransport().RequestVote(raft.ServerID(to.cfg.NodeID), raft.ServerAddress(to.addr()),
		&raft.RequestVoteRequest{Term: 9}, &raft.RequestVoteResponse{})
}

func TestPeerTLSCarriesCallsAndRaftTraffic(t *testing.T) {
	t.Parallel()
	a := newTestCertAuthority(t)
	nodes := newTestNodesWith(t, 2, func(n *testNode) { n.cfg.TLS = a.nodeCertificate(n.cfg.NodeID) })
	nodes[1].net.Serve(echoFenceNumberHandler)
	if resp, err := nodes[0].net.Call(contextWithTestTimeout(t), nodes[1].addr(), numberedFenceRequest(7)); err != nil ||
		resp.GetDecision().GetTimeUs() != 7 {
		t.Errorf("call over TLS = %v, %v; want response 7", resp, err)
	}
	// raft takes a spare connection by ending a read on it, which TLS must survive.
	if err := nodes[0].net.OpenSpareConn(contextWithTestTimeout(t), nodes[1].addr()); err != nil {
		t.Fatal(err)
	}
	nodetest.Eventually(t, "the connection is kept", func() bool { return nodes[0].net.spares.count(nodes[1].addr()) == 1 })
	if err := requestVote(t, nodes[0], nodes[1]); err != nil || nodes[1].net.acceptedConnCount() != 2 {
		t.Errorf("vote over a spare connection: error = %v, with %d connections in all; want none, and 2", err, nodes[1].net.acceptedConnCount())
	}
	nodes[0].net.connsMu.Lock()
	defer nodes[0].net.connsMu.Unlock()
	for c := range nodes[0].net.conns {
		if _, ok := c.Conn.(*tls.Conn); !ok {
			t.Errorf("a connection between nodes with certificates is a %T, want *tls.Conn", c.Conn)
		}
	}
}

// A caller that is not a node of this cluster is told so and logged once. The rest
// of what it sends is ignored.
func TestPeerTLSRefusesCallersWithoutAValidNodeCert(t *testing.T) {
	t.Parallel()
	a := newTestCertAuthority(t)
	now := time.Now()
	for name, c := range map[string]struct {
		shows *pki.Source // nil: plaintext
		bare  bool        // TLS without a certificate
		want  string
	}{
		"plaintext":           {want: "the caller uses plaintext"},
		"no certificate":      {shows: a.nodeCertificate("n1"), bare: true, want: "no certificate was presented"},
		"a client's":          {shows: a.issueCertificate(pki.Client, "n1", now), want: "n1 is a client"},
		"another authority's": {shows: newTestCertAuthority(t).nodeCertificate("n1"), want: "not signed by a trusted authority"},
		"another cluster's":   {shows: a.forCluster("c-2").nodeCertificate("n1"), want: "n1 is a node of cluster c-2, and this is c-1"},
		"ended":               {shows: a.issueCertificate(pki.Node, "n1", now.Add(-pki.LeafLife-time.Hour)), want: "the certificate of node n1 expired on"},
		"another node's":      {shows: a.nodeCertificate("n3"), want: "the certificate is that of n3, the hello that of n1"},
		"that of n1":          {shows: a.nodeCertificate("n1")},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			log := &testio.Buffer{}
			nodes := newTestNodesWith(t, 2, func(n *testNode) {
				n.cfg.TLS, n.log = a.nodeCertificate(n.cfg.NodeID), slog.New(slog.NewTextHandler(log, nil))
			})

			for _, kind := range []byte{ConnPeer, ConnRaft} {
				reply := exchangeHelloAsN1(t, nodes[1].addr(), kind, c.shows, c.bare)
				if c.want == "" && reply.Refused != "" || !strings.Contains(reply.Refused, c.want) {
					t.Errorf("hello on a connection of kind %c: refusal = %q, want %q", kind, reply.Refused, c.want)
				}
				if name != "another node's" && c.want != "" && reply.NodeId != "" {
					t.Errorf("hello on a connection of kind %c: the refusal reveals the node's id to "+
						"an unauthenticated peer", kind)
				}
			}

			if n := strings.Count(log.String(), "\n"); c.want == "" && n != 0 || c.want != "" && (n != 1 || !strings.Contains(log.String(), c.want)) {
				t.Errorf("the log has %d lines, want one for a refusal (%q) and none otherwise:\n%s", n, c.want, log)
			}
		})
	}
}

// exchangeHelloAsN1 opens a connection as n1 and returns the reply.
func exchangeHelloAsN1(t *testing.T, addr string, kind byte, shows *pki.Source, bare bool) *peerpb.HelloReply {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	if shows != nil {
		config := &tls.Config{InsecureSkipVerify: true}
		if !bare {
			config.Certificates = []tls.Certificate{*shows.Get().Cert}
		}
		c = tls.Client(c, config)
	}

	_ = c.SetDeadline(time.Now().Add(nodetest.WaitLimit))
	hello := encodeHello(t, kind, nil)
	if _, err := c.Write(hello); err != nil {
		t.Fatal(err)
	}
	reply := &peerpb.HelloReply{}
	if err := ReadFrame(c, reply, MaxFrame); err != nil {
		t.Fatalf("reading the response to the hello: %v", err)
	}

	if reply.Refused != "" {
		if _, err := c.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("read after a refused hello: err = %v, want EOF", err)
		}
	}
	return reply
}

// A node checks the certificate of the node that it calls, too.
func TestPeerTLSVerifiesTheCalledNodesCertificate(t *testing.T) {
	t.Parallel()
	a := newTestCertAuthority(t)
	for want, there := range map[string]*pki.Source{
		"not signed by a trusted authority":            newTestCertAuthority(t).nodeCertificate("n2"),
		"is a node of cluster c-2":                     a.forCluster("c-2").nodeCertificate("n2"),
		"that of n3, the answer that of n2":            a.nodeCertificate("n3"),
		"TLS handshake failed: tls: first record does": nil,
	} {
		nodes := newTestNodesWith(t, 2, func(n *testNode) {
			if n.cfg.TLS = a.nodeCertificate(n.cfg.NodeID); n.cfg.NodeID == "n2" {
				n.cfg.TLS = there
			}
		})
		if _, err := nodes[0].net.Call(contextWithTestTimeout(t), nodes[1].addr(),
			numberedFenceRequest(1)); !errors.Is(err, ErrNotSent) || !strings.Contains(err.Error(), want) {
			t.Errorf("call to a node without the right certificate: err = %v, want ErrNotSent with %q", err, want)
		}
		var gone *replication.UnreachableError
		if err := requestVote(t, nodes[0], nodes[1]); !errors.As(err, &gone) || !strings.Contains(err.Error(), want) {
			t.Errorf("vote request to a node without the right certificate: err = %v, want an UnreachableError with %q",
				err, want)
		}
	}
}

// During a change to TLS, a node speaks with those that have it and with those that
// do not.
func TestPeerTLSOptionalModeAlsoSpeaksPlaintext(t *testing.T) {
	t.Parallel()
	a := newTestCertAuthority(t)
	nodes := newTestNodesWith(t, 3, func(n *testNode) {
		if n.cfg.NodeID != "n1" { // n1 has no certificate yet, and n3 is the first to require one
			n.cfg.TLS, n.cfg.PlaintextToo = a.nodeCertificate(n.cfg.NodeID), n.cfg.NodeID == "n2"
		}
	})
	for _, n := range nodes {
		n.net.Serve(echoFenceNumberHandler)
	}

	for _, way := range []struct {
		from, to int
		ok       bool
	}{{0, 1, true}, {1, 0, true}, {1, 2, true}, {2, 1, true}, {0, 2, false}, {2, 0, false}} {
		_, err := nodes[way.from].net.Call(contextWithTestTimeout(t), nodes[way.to].addr(), numberedFenceRequest(1))
		if (err == nil) != way.ok {
			t.Errorf("call from n%d to n%d (n1 has no TLS, n2 allows both, n3 requires it): err = %v, "+
				"want success = %t", way.from+1, way.to+1, err, way.ok)
		}
	}

	// The connection that n1 was refused may still be closing.
	nodetest.Eventually(t, "n2 and n3 speak TLS alone", func() bool {
		nodes[2].net.connsMu.Lock()
		defer nodes[2].net.connsMu.Unlock()
		for c := range nodes[2].net.conns {
			if _, ok := c.Conn.(*tls.Conn); !ok {
				return false
			}
		}
		return len(nodes[2].net.conns) > 0
	})
}

// n1 checks a certificate while it holds a handshake slot, and blocks there until the test lets it go on.
func TestTLSHandshakesQueueAboveTheConcurrencyLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a, goOn := newTestCertAuthority(t), make(chan struct{})
		ports := map[string]*testio.PipeListener{}
		open := func(id string, wall func() time.Time) *Network {
			ports[id] = testio.NewPipeListener()
			n := newNodeOnListener(ports[id], id)
			n.cfg.TLS, n.cfg.Wall = a.nodeCertificate(id), wall
			n.cfg.Dial = func(_ context.Context, addr string) (net.Conn, error) {
				near, far := net.Pipe()
				ports[addr].Connect(far)
				return near, nil
			}
			n.openNetwork()
			t.Cleanup(n.net.Close)
			return n.net
		}

		var checks atomic.Int32
		n1 := open("n1", func() time.Time { checks.Add(1); <-goOn; return time.Now() })
		n2 := open("n2", time.Now)
		dials := runtime.GOMAXPROCS(0) + 1
		results := make(chan error, dials+1)
		greet := func(from *Network, to string) {
			_, err := from.Handshake(t.Context(), to)
			results <- err
		}

		for range dials {
			go greet(n1, "n2")
		}
		synctest.Wait()
		outgoing := int(checks.Load())
		if outgoing == 0 || outgoing == dials {
			t.Errorf("%d of %d TLS handshakes compute at once, want some to run and the others to queue",
				outgoing, dials)
		}

		go greet(n2, "n1")
		synctest.Wait()
		if int(checks.Load()) != outgoing {
			t.Error("an incoming TLS handshake ran while all slots were taken, want it to queue")
		}

		close(goOn)
		for range dials + 1 {
			if err := <-results; err != nil {
				t.Error(err)
			}
		}
	})
}
