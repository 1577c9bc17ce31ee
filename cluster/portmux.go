package cluster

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

	"github.com/onced/onced/cluster/internal/health"
	"github.com/onced/onced/cluster/peerpb"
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

// peerHandler answers a request of the node from. ctx ends with the connection:
// nobody would get the reply.
type peerHandler func(ctx context.Context, from string, req *peerpb.Request) *peerpb.Response

// network is the inter-node port of a node, for raft and peer connections in both
// directions. Connection deadlines use the monotonic clock.
type network struct {
	cfg Config
	id  *identityStore
	log *slog.Logger

	layer    *streamLayer
	trans    safeTransport
	handler  atomic.Pointer[peerHandler]
	leadsAt  atomic.Pointer[leadsAt]
	mustHalt atomic.Pointer[func(why string)] // called when another node has proof that this one must stop
	stalls   *atomic.Int32                    // reads and writes that the disk has not answered in time; nil: none
	served   chan struct{}                    // holds one token for each request under way
	findings *posted[health.Findings]         // nil: no leader is ever dropped
	news     *commitNotifier
	names    peerNames

	silencedAt atomic.Pointer[time.Time] // when this leader last kept silent because of its disk

	ctx    context.Context // ends when the network closes
	cancel context.CancelFunc
	tasks  sync.WaitGroup // grows only through start

	connsMu  sync.Mutex // guards the four below
	conns    map[*trackedConn]struct{}
	accepted int
	limit    int
	closed   bool

	linksMu sync.Mutex // guards the two below
	links   map[string]*peerLink
	places  map[string]string // the address that each other node has announced

	refusedMu sync.Mutex      // guards the two below
	refused   map[string]bool // refusals that were logged since refusedAt
	refusedAt time.Time
}

// leadsAt reports whether this node leads in term, with the server id at address.
type leadsAt func(term uint64, id raft.ServerID, address raft.ServerAddress) bool

// openNetwork starts to accept connections on cfg.Listener, which it owns from then
// on. Until serve is called, requests are refused as NOT_READY.
func openNetwork(cfg Config, id *identityStore, logger *slog.Logger, hlog hclog.Logger) *network {
	n := &network{
		cfg: cfg, id: id, log: logger,
		served: make(chan struct{}, maxServed),
		conns:  map[*trackedConn]struct{}{}, limit: maxAccepted,
		links: map[string]*peerLink{}, places: map[string]string{},
		news: newCommitNotifier(),
	}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.layer = &streamLayer{n: n, conns: make(chan net.Conn), done: make(chan struct{})}
	n.trans = newSafeTransport(n.layer, hlog)
	n.start(n.accept)
	return n
}

// raftTransport returns the transport for raft.
func (n *network) raftTransport() raft.Transport { return n.trans }

// serve sets the handler of requests.
func (n *network) serve(h func(ctx context.Context, from string, req *peerpb.Request) *peerpb.Response) {
	handler := peerHandler(h)
	n.handler.Store(&handler)
}

// close ends all connections, calls and requests, and waits for them. The caller
// must call raft.Shutdown first, and wait for its future only afterwards: raft
// waits for its own calls, and they wait for the other side (R29, R44).
func (n *network) close() {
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

// diskStalls reports whether this node's disk has not answered in time.
func (n *network) diskStalls() bool { return n.stalls != nil && n.stalls.Load() > 0 }

// start runs f on a goroutine that close waits for. It returns false if the network
// is closed.
func (n *network) start(f func()) bool {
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

func (n *network) accept() {
	for {
		c, err := n.cfg.Listener.Accept()
		if err != nil {
			if n.ctx.Err() != nil {
				return
			}
			// For example too many open files: the next one may work.
			n.log.Error("inter-node port does not accept", "error", err)
			if sleep(n.ctx, 50*time.Millisecond) || errors.Is(err, net.ErrClosed) {
				return
			}
			continue
		}
		setUserTimeout(c, ackTimeout)
		t, err := n.track(c, true)
		if err != nil {
			n.sayRefused("connection", c.RemoteAddr().String(), err.Error())
			continue
		}
		if !n.start(func() { n.open(t) }) {
			_ = t.Close()
		}
	}
}

// open handles an accepted connection: the hello first, then what it carries.
func (n *network) open(c *trackedConn) {
	handedOn := false
	defer func() {
		if !handedOn {
			_ = c.Close()
		}
	}()
	remote := c.RemoteAddr().String()
	_ = c.SetDeadline(time.Now().Add(handshakeTimeout))
	kind, who, err := n.begin(c)
	var outsider *outsiderError
	if errors.As(err, &outsider) {
		n.sayRefused("connection", remote, outsider.why)
		turnAway(c, outsider.why)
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
	self := n.id.get()
	reply := answerHandshake(self, kind, hello, n.cfg.Wall(), n.cfg.Version)
	if who != "" && who != hello.NodeId {
		reply = &peerpb.HelloReply{Refused: "the certificate is that of " + who + ", the hello that of " + hello.NodeId}
	} else {
		n.heedSuccessor(hello)
	}
	// The caller may ask for a vote next, before this node has contacted it.
	if reply.Refused == "" && hello.KnownInstance == self.Instance && self.Progress < hello.KnownIndex {
		reply = &peerpb.HelloReply{Refused: wentBack(self.NodeID, hello.KnownIndex, self.Progress).sentence}
		n.heed(reply.Refused)
	}
	if reply.Refused == "" {
		c.keep(hello.NodeId)
		n.linksMu.Lock()
		n.places[hello.NodeId] = hello.Address
		n.linksMu.Unlock()
		// After keep: a drop that comes later closes this connection.
		if kind == connRaft {
			reply.Refused = n.refuses(hello.NodeId)
		}
	}
	b, err := appendFrame(nil, reply, maxFrame)
	if err == nil {
		_, err = c.Write(b)
	}
	if err != nil {
		n.log.Debug("inter-node connection dropped", "remote", remote, "error", err)
		return
	}
	if reply.Refused != "" {
		n.sayRefused("connection", remote, reply.Refused)
		return
	}
	_ = c.SetDeadline(time.Time{})
	if kind == connRaft {
		handedOn = n.layer.deliver(c)
		return
	}
	n.servePeer(c, hello.NodeId)
}

// sayRefused logs a refusal. Refused nodes try again and again, so it logs each
// reason once in a while, and only a limited number of reasons.
func (n *network) sayRefused(what, remote, why string) {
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

// addressOf returns the address that a node has announced, or "".
func (n *network) addressOf(id string) string {
	n.linksMu.Lock()
	defer n.linksMu.Unlock()
	return n.places[id]
}

// dial opens a connection of a kind to addr, says hello and returns the reply,
// which the caller must check. The connection keeps the deadline of ctx, at most
// dialTime from now.
func (n *network) dial(ctx context.Context, kind byte, addr string) (*trackedConn, *peerpb.HelloReply, error) {
	ctx, cancel := context.WithTimeout(ctx, n.dialTime())
	defer cancel()
	defer context.AfterFunc(n.ctx, cancel)()
	c, who, err := n.connect(ctx, addr, n.cfg.TLS != nil)
	if n.cfg.PlaintextToo && isPlaintext(err) {
		c, who, err = n.connect(ctx, addr, false)
	}
	if err != nil {
		return nil, nil, err
	}
	defer context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })()
	reply := &peerpb.HelloReply{}
	hello := newHandshake(n.id.get(), addr, n.cfg.Version)
	hello.Address, hello.Joining = n.cfg.PeerAdvertise, !hello.Initialised && n.cfg.JoinToken != ""
	b, err := appendFrame([]byte{kind}, hello, maxHello)
	if err == nil {
		_, err = c.Write(b)
	}
	if err == nil {
		err = readFrame(c, reply, maxFrame)
	}
	if err == nil && who != "" && reply.NodeId != "" && who != reply.NodeId {
		err = errors.New("the certificate is that of " + who + ", the answer that of " + reply.NodeId)
	}
	if err != nil {
		_ = c.Close()
		return nil, nil, fmt.Errorf("no reply to the hello: %w", err)
	}
	// Read this node's own progress only now, after the reply: more entries may
	// have been confirmed during the handshake.
	if self := n.id.get(); self.Progress < reply.KnownIndex {
		r := wentBack(self.NodeID, reply.KnownIndex, self.Progress)
		reply.Refused, reply.Fatal, reply.Halt = r.sentence, r.fatal, r.halt
	}
	if reply.Halt {
		n.heed(reply.Refused)
	}
	n.heedSuccessor(reply)
	return c, reply, nil
}

// heed stops this node if why, from another node, is not empty.
func (n *network) heed(why string) {
	if halt := n.mustHalt.Load(); why != "" && halt != nil {
		(*halt)(why)
	}
}

// dialMember is dial, but returns an error unless the right node answers and
// accepts.
func (n *network) dialMember(ctx context.Context, kind byte, addr string) (*trackedConn, error) {
	c, reply, err := n.dial(ctx, kind, addr)
	if err != nil {
		return nil, err
	}
	self := n.id.get()
	if r := checkReply(self, self.memberAt(addr), reply); r != nil {
		_ = c.Close()
		return nil, r
	}
	_ = c.SetDeadline(time.Time{})
	return c, nil
}

func (n *network) dialTime() time.Duration {
	if n.cfg.TLS != nil {
		return 2 * dialTimeout
	}
	return dialTimeout
}

// connect opens a connection to addr, with or without TLS.
func (n *network) connect(ctx context.Context, addr string, withTLS bool) (c *trackedConn, who string, err error) {
	raw, err := n.dialAddr(ctx, addr)
	if err != nil {
		return nil, "", err
	}
	setUserTimeout(raw, ackTimeout)
	if c, err = n.track(raw, false); err != nil {
		return nil, "", err
	}
	deadline, _ := ctx.Deadline()
	_ = c.SetDeadline(deadline)
	if withTLS {
		if who, err = n.secure(ctx, c); err != nil {
			_ = c.Close()
			return nil, "", fmt.Errorf("TLS handshake failed: %w", err)
		}
	}
	return c, who, nil
}
