package transport

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/internal/replication"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/internal/handshake"
	"github.com/onced/onced/internal/sleep"
	"github.com/onced/onced/internal/timeouts"
)

const (
	handshakeTimeout = 5 * time.Second // for the first byte and the hello of an accepted connection
	dialTimeout      = time.Second     // for dial and hello of a connection to another node; twice that with TLS
	writeTimeout     = 5 * time.Second // for one message
	ackTimeout       = 2 * time.Second // for the other host to acknowledge data
	maxAccepted      = 1024            // connections from others, of all kinds
	refusalsEvery    = 10 * time.Second
	maxRefusals      = 20   // logged refusals in that time
	maxServed        = 1024 // requests under way, over all connections
)

// peerHandler responds to a request of the node from. ctx ends with the connection: nobody would
// get the reply.
type peerHandler func(ctx context.Context, from string, req *peerpb.Request) *peerpb.Response

// Network is the inter-node port of a node, for raft and peer connections in both
// directions. Connection deadlines use the monotonic clock.
type Network struct {
	*replication.Sender // nil in a Network that only greets

	cfg     Config
	greeter Greeter
	node    Node // nil in a Network that only greets
	log     *slog.Logger

	layer      *raftStreamLayer
	trans      raftTransport
	handler    atomic.Pointer[peerHandler]
	served     chan struct{}     // holds one token for each request under way
	handshakes handshake.Limiter // of TLS handshakes in both directions, so that they leave processors for heartbeats
	dns        dnsCache

	raftHandshakes latestHandshakes // of the raft connections that this node dials
	spares         spareConns

	ctx    context.Context // ends when the network closes
	cancel context.CancelFunc
	tasks  sync.WaitGroup // grows only through startGoroutine

	connsMu  sync.Mutex // guards the four below
	conns    map[*trackedConn]struct{}
	accepted int
	limit    int
	closed   bool

	linksMu   sync.Mutex // guards the two below
	links     map[string]*sharedPeerConnSlot
	addresses map[string]string // the address that each other node has announced

	refusedMu sync.Mutex      // guards the two below
	refused   map[string]bool // refusals that were logged since refusedAt
	refusedAt time.Time
}

// Open starts to accept connections on cfg.Listener, which it owns from then
// on. Until Serve is called, requests are refused as NOT_READY.
func Open(cfg Config, node Node, logger *slog.Logger, hlog hclog.Logger) *Network {
	n := &Network{
		cfg: cfg, greeter: node, node: node, log: logger,
		served: make(chan struct{}, maxServed),
		conns:  map[*trackedConn]struct{}{}, limit: maxAccepted,
		links: map[string]*sharedPeerConnSlot{}, addresses: map[string]string{},
	}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.layer = &raftStreamLayer{n: n, conns: make(chan net.Conn), done: make(chan struct{})}
	n.trans = newRaftTransport(n.layer, hlog)
	n.Sender = replication.NewSender(n.ctx, node, replication.Port{
		Raft: n.trans.NetworkTransport, CallTimeout: raftTimeout,
		AppendWithRetry: n.trans.appendWithRetry, StartGoroutine: n.startGoroutine,
	})
	n.startGoroutine(n.acceptLoop)
	return n
}

// Greet asks the node at addr who it is, for a program that has no port. It needs only the
// settings of cfg that concern TLS.
func Greet(ctx context.Context, cfg Config, greeter Greeter, addr string) (*peerpb.HelloReply, error) {
	n := &Network{cfg: cfg, greeter: greeter, ctx: ctx, conns: map[*trackedConn]struct{}{}}
	return n.Handshake(ctx, addr)
}

// RaftTransport returns the transport for raft.
func (n *Network) RaftTransport() raft.Transport { return n.trans }

// Serve sets the handler of requests.
func (n *Network) Serve(h func(ctx context.Context, from string, req *peerpb.Request) *peerpb.Response) {
	handler := peerHandler(h)
	n.handler.Store(&handler)
}

// Close ends all connections, calls and requests, and waits for them. The caller
// must call raft.Shutdown first, and wait for its future only afterwards: raft
// waits for its own calls, and they wait for the other side.
func (n *Network) Close() {
	n.connsMu.Lock()
	conns := make([]*trackedConn, 0, len(n.conns))
	for c := range n.conns {
		conns = append(conns, c)
	}
	n.closed = true
	n.connsMu.Unlock()
	n.cancel()
	_ = n.cfg.Listener.Close()
	n.trans.CloseStreams()
	_ = n.trans.Close()
	for _, c := range conns {
		_ = c.Close()
	}
	n.tasks.Wait()
}

// startGoroutine runs f on a goroutine that Close waits for. It returns false if the network
// is closed.
func (n *Network) startGoroutine(f func()) bool {
	n.connsMu.Lock()
	defer n.connsMu.Unlock()
	if n.closed {
		return false
	}
	n.tasks.Add(1)
	go func() {
		defer n.tasks.Done()
		f()
	}()
	return true
}

func (n *Network) acceptLoop() {
	for {
		c, err := n.cfg.Listener.Accept()
		if err != nil {
			if n.ctx.Err() != nil || errors.Is(err, net.ErrClosed) { // a node that halts closes its port first
				return
			}
			// For example too many open files: the next one may work.
			n.log.Error("inter-node port does not accept", "error", err)
			if sleep.For(n.ctx, 50*time.Millisecond) != nil {
				return
			}
			continue
		}
		setTCPUserTimeout(c, ackTimeout)
		t, err := n.trackConn(c, true)
		if err != nil {
			n.logRefusedConnThrottled("connection", c.RemoteAddr().String(), err.Error())
			continue
		}
		if !n.startGoroutine(func() { n.handleAcceptedConn(t) }) {
			_ = t.Close()
		}
	}
}

// handleAcceptedConn handles an accepted connection: the hello first, then what it carries.
func (n *Network) handleAcceptedConn(c *trackedConn) {
	handedOn := false
	defer func() {
		if !handedOn {
			_ = c.Close()
		}
	}()

	remote := c.RemoteAddr().String()
	_ = c.SetDeadline(time.Now().Add(handshakeTimeout))
	kind, who, err := n.acceptTLSAndReadConnKind(c)
	var unauthenticated *unauthenticatedPeerError
	if errors.As(err, &unauthenticated) {
		n.logRefusedConnThrottled("connection", remote, unauthenticated.why)
		sendRefusalAndDrain(c, unauthenticated.why)
		return
	}

	var hello *peerpb.Hello
	if err == nil {
		hello, err = readHello(c, kind)
	}
	if err != nil {
		n.log.Debug("inter-node connection dropped", "remote", remote, "error", err)
		return
	}

	var reply *peerpb.HelloReply
	if who != "" && who != hello.NodeId {
		reply = &peerpb.HelloReply{Refused: "the certificate is that of " + who + ", the hello that of " + hello.NodeId}
	} else {
		reply = n.greeter.RespondToHello(kind, hello)
	}
	if reply.Refused == "" {
		c.markAuthenticated(hello.NodeId)
		n.linksMu.Lock()
		n.addresses[hello.NodeId] = hello.Address
		n.linksMu.Unlock()
		// After markAuthenticated: a drop that comes later closes this connection.
		if kind == ConnRaft {
			reply.Refused = n.node.Refuses(hello.NodeId)
		}
	}

	b, err := AppendFrame(nil, reply, MaxFrame)
	if err == nil {
		_, err = c.Write(b)
	}
	if err != nil {
		n.log.Debug("inter-node connection dropped", "remote", remote, "error", err)
		return
	}
	if reply.Refused != "" {
		n.logRefusedConnThrottled("connection", remote, reply.Refused)
		return
	}

	_ = c.SetDeadline(time.Time{})
	if kind == ConnRaft {
		handedOn = n.layer.passConnToRaft(c)
		return
	}
	n.servePeer(c, hello.NodeId)
}

// logRefusedConnThrottled logs a refusal. Refused nodes try again and again, so it logs each
// reason once in a while, and only a limited number of reasons.
func (n *Network) logRefusedConnThrottled(what, remote, why string) {
	n.refusedMu.Lock()
	defer n.refusedMu.Unlock()
	if now := time.Now(); now.Sub(n.refusedAt) > refusalsEvery {
		n.refused, n.refusedAt = map[string]bool{}, now
	}
	if !n.refused[why] && len(n.refused) < maxRefusals {
		n.refused[why] = true
		n.log.Warn("inter-node "+what+" refused", "remote", remote, "reason", why)
	}
}

// AddressOf returns the address that a node has announced, or "".
func (n *Network) AddressOf(id string) string {
	n.linksMu.Lock()
	defer n.linksMu.Unlock()
	return n.addresses[id]
}

// dialAndExchangeHello opens a connection of a kind to addr, says hello and returns the reply,
// which the caller must check. The connection keeps the deadline of ctx, at most
// dialAndHelloTimeout from now.
func (n *Network) dialAndExchangeHello(ctx context.Context, kind byte, addr string) (*trackedConn, *peerpb.HelloReply, error) {
	ctx, cancel := context.WithTimeout(ctx, n.dialAndHelloTimeout())
	defer cancel()
	defer context.AfterFunc(n.ctx, cancel)()

	c, who, err := n.dialWithOptionalTLS(ctx, kind, addr, n.cfg.TLS != nil)
	if n.cfg.PlaintextToo && isPlaintextPeerError(err) {
		c, who, err = n.dialWithOptionalTLS(ctx, kind, addr, false)
	}
	if err != nil {
		return nil, nil, err
	}
	defer context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })()

	reply := &peerpb.HelloReply{}
	b, err := AppendFrame([]byte{kind}, n.greeter.Hello(addr), MaxHello)
	if err == nil {
		_, err = c.Write(b)
	}
	if err == nil {
		err = ReadFrame(c, reply, MaxFrame)
	}
	if err == nil && who != "" && reply.NodeId != "" && who != reply.NodeId {
		err = errors.New("the certificate is that of " + who + ", the answer that of " + reply.NodeId)
	}
	if err != nil {
		_ = c.Close()
		return nil, nil, fmt.Errorf("no reply to the hello: %w", err)
	}

	n.greeter.ObserveHelloReply(reply)
	return c, reply, nil
}

// dialAndVerifyMember is dialAndExchangeHello, but returns an error unless the right node responds and
// accepts.
func (n *Network) dialAndVerifyMember(ctx context.Context, kind byte, addr string) (*trackedConn, error) {
	c, reply, err := n.dialAndExchangeHello(ctx, kind, addr)
	if err != nil {
		return nil, err
	}
	if err := n.greeter.Check(addr, reply); err != nil {
		_ = c.Close()
		return nil, err
	}
	_ = c.SetDeadline(time.Time{})
	return c, nil
}

func (n *Network) dialAndHelloTimeout() time.Duration {
	if n.cfg.TLS != nil {
		return timeouts.Of(2 * dialTimeout)
	}
	return timeouts.Of(dialTimeout)
}

// dialWithOptionalTLS opens a connection to addr, with or without TLS. ctx must end with the handshake.
func (n *Network) dialWithOptionalTLS(ctx context.Context, kind byte, addr string, withTLS bool) (c *trackedConn, who string, err error) {
	raw, err := n.resolveAndDialTCP(ctx, addr)
	if err != nil {
		return nil, "", err
	}
	if kind == ConnRaft {
		n.raftHandshakes.begin(addr, ctx.Done())
	}
	setTCPUserTimeout(raw, ackTimeout)
	if c, err = n.trackConn(raw, false); err != nil {
		return nil, "", err
	}
	deadline, _ := ctx.Deadline()
	_ = c.SetDeadline(deadline)
	if withTLS {
		if who, err = n.startClientTLS(ctx, c); err != nil {
			_ = c.Close()
			return nil, "", fmt.Errorf("TLS handshake failed: %w", err)
		}
	}
	return c, who, nil
}
