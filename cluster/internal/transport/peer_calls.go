package transport

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/onced/onced/cluster/peerpb"
)

// ErrNotSent is wrapped by the error of a call that certainly never reached the
// other node's handler. After any other error it may have, so a repeated call can
// run twice.
var ErrNotSent = errors.New("not sent")

// quietAfter is how long a connection may be silent before it is suspected.
const quietAfter = 500 * time.Millisecond

// Call sends req to the node at addr and waits for the reply. All calls to addr
// share one connection. ctx limits the whole call. There is no back-off: a call to
// a node that is down fails as soon as the network reports it.
func (n *Network) Call(ctx context.Context, addr string, req *peerpb.Request) (*peerpb.Response, error) {
	link := n.connSlotForAddress(addr)
	for try := 0; ; try++ {
		pc, err := link.getOrDial(ctx)
		if err != nil {
			return nil, fmt.Errorf("cluster: %w: %s: %w", ErrNotSent, addr, err)
		}
		resp, err := pc.roundTrip(ctx, req)
		if err == nil {
			return resp, nil
		}
		if try == 0 && errors.Is(err, ErrNotSent) && ctx.Err() == nil && n.ctx.Err() == nil {
			continue // the shared connection has just ended
		}
		return nil, fmt.Errorf("cluster: %s: %w", addr, err)
	}
}

// Handshake asks the node at addr who it is, over a connection of its own.
func (n *Network) Handshake(ctx context.Context, addr string) (*peerpb.HelloReply, error) {
	c, reply, err := n.dialAndExchangeHello(ctx, ConnPeer, addr)
	if err != nil {
		return nil, err
	}
	_ = c.Close()
	return reply, nil
}

// PeerRunID returns the run id that the node at addr has last reported, or 0.
func (n *Network) PeerRunID(addr string) uint64 { return n.connSlotForAddress(addr).run.Load() }

// SetPeerRunID records the run id that the node at addr has reported.
func (n *Network) SetPeerRunID(addr string, run uint64) { n.connSlotForAddress(addr).run.Store(run) }

func (n *Network) connSlotForAddress(addr string) *sharedPeerConnSlot {
	n.linksMu.Lock()
	defer n.linksMu.Unlock()
	l := n.links[addr]
	if l == nil {
		l = &sharedPeerConnSlot{n: n, addr: addr}
		n.links[addr] = l
	}
	return l
}

// sharedPeerConnSlot holds the shared connection to one address.
type sharedPeerConnSlot struct {
	n    *Network
	addr string
	run  atomic.Uint64 // the run id that the node there last reported

	linkMu  sync.Mutex // guards conn and dialing
	conn    *outboundPeerConn
	dialing *dialAttempt
}

// dialAttempt is one dial, shared by all who wait for it.
type dialAttempt struct {
	done chan struct{} // closed when conn or err is set
	conn *outboundPeerConn
	err  error
}

func (s *sharedPeerConnSlot) getOrDial(ctx context.Context) (*outboundPeerConn, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	s.linkMu.Lock()
	if c := s.conn; c != nil && !c.isClosed() {
		s.linkMu.Unlock()
		return c, nil
	}
	a := s.dialing
	if a == nil {
		a = &dialAttempt{done: make(chan struct{})}
		if !s.n.startGoroutine(func() { s.dial(a) }) {
			s.linkMu.Unlock()
			return nil, errors.New("this node is closing")
		}
		s.dialing = a
	}
	s.linkMu.Unlock()

	select {
	case <-a.done:
		return a.conn, a.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (s *sharedPeerConnSlot) dial(a *dialAttempt) {
	c, err := s.n.dialAndVerifyMember(s.n.ctx, ConnPeer, s.addr)
	if err == nil {
		a.conn = newOutboundPeerConn(s, c)
	}
	s.linkMu.Lock()
	defer s.linkMu.Unlock()
	a.err, s.conn, s.dialing = err, a.conn, nil
	close(a.done)
}

// stopReusingConn makes later calls dial again. Calls under way on pc may still succeed.
func (s *sharedPeerConnSlot) stopReusingConn(pc *outboundPeerConn) {
	s.linkMu.Lock()
	defer s.linkMu.Unlock()
	if s.conn == pc {
		s.conn = nil
	}
}

// outboundPeerConn is one connection that carries many concurrent calls, matched by id.
type outboundPeerConn struct {
	link *sharedPeerConnSlot
	conn *trackedConn
	out  chan []byte // to the writer; a frame that it takes is written, or the connection fails

	lastID   atomic.Uint64
	lastRead atomic.Int64 // when something last arrived, in ns since born
	born     time.Time

	gone     chan struct{} // closed when the connection has ended
	goneOnce sync.Once
	goneErr  error // set before gone is closed

	pendingMu sync.Mutex // guards the two below
	pending   map[uint64]chan *peerpb.Response
	retired   bool
}

func newOutboundPeerConn(l *sharedPeerConnSlot, c *trackedConn) *outboundPeerConn {
	p := &outboundPeerConn{
		link: l, conn: c, out: make(chan []byte), born: time.Now(),
		gone: make(chan struct{}), pending: map[uint64]chan *peerpb.Response{},
	}
	if !l.n.startGoroutine(p.readLoop) || !l.n.startGoroutine(p.writeLoop) {
		p.closeWithError(errors.New("this node is closing"))
	}
	return p
}

func (p *outboundPeerConn) isClosed() bool { return isClosed(p.gone) }

// closeWithError closes the connection and fails all calls that wait on it. The spare raft connections end too:
// the other machine may have been reverted to a snapshot, which only a new handshake shows.
func (p *outboundPeerConn) closeWithError(err error) {
	p.goneOnce.Do(func() {
		p.goneErr = err
		close(p.gone)
		_ = p.conn.Close()
		p.link.n.spares.closeAll(p.link.addr)
	})
}

func (p *outboundPeerConn) roundTrip(ctx context.Context, req *peerpb.Request) (*peerpb.Response, error) {
	id := p.lastID.Add(1)
	frame, err := AppendFrame(nil, &peerpb.Request{Id: id, Body: req.GetBody()}, MaxFrame)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNotSent, err)
	}

	response := make(chan *peerpb.Response, 1)
	p.pendingMu.Lock()
	p.pending[id] = response
	p.pendingMu.Unlock()
	defer p.removePendingCall(id)

	sent := time.Since(p.born)
	select {
	case p.out <- frame:
	case <-p.gone:
		return nil, fmt.Errorf("%w: %w", ErrNotSent, p.goneErr)
	case <-ctx.Done():
		p.retireIfSilent(sent)
		return nil, fmt.Errorf("%w: %w", ErrNotSent, ctx.Err())
	}

	select {
	case resp := <-response:
		return resp, nil
	case <-p.gone:
		select {
		case resp := <-response: // it was the last thing that arrived
			return resp, nil
		default:
			return nil, fmt.Errorf("the connection ended before a response: %w", p.goneErr)
		}
	case <-ctx.Done():
		p.retireIfSilent(sent)
		return nil, fmt.Errorf("no response: %w", ctx.Err())
	}
}

// retireIfSilent retires a connection on which nothing has arrived since a call that was
// given up. The connection may be stuck although the other node can be reached.
func (p *outboundPeerConn) retireIfSilent(sent time.Duration) {
	if time.Duration(p.lastRead.Load()) >= sent || time.Since(p.born)-sent < quietAfter {
		return
	}
	p.link.stopReusingConn(p)
	p.pendingMu.Lock()
	p.retired = true
	p.pendingMu.Unlock()
}

func (p *outboundPeerConn) removePendingCall(id uint64) {
	p.pendingMu.Lock()
	delete(p.pending, id)
	over := p.retired && len(p.pending) == 0
	p.pendingMu.Unlock()
	if over {
		p.closeWithError(errors.New("it was silent for too long"))
	}
}

func (p *outboundPeerConn) readLoop() {
	r := bufio.NewReader(p.conn)
	for {
		resp := &peerpb.Response{}
		if err := ReadFrame(r, resp, MaxFrame); err != nil {
			p.closeWithError(err)
			return
		}
		p.lastRead.Store(int64(time.Since(p.born)))
		p.pendingMu.Lock()
		response := p.pending[resp.Id]
		delete(p.pending, resp.Id) // nobody waits for a second reply
		p.pendingMu.Unlock()
		if response != nil {
			response <- resp
		}
	}
}

func (p *outboundPeerConn) writeLoop() {
	w := bufio.NewWriterSize(p.conn, 64<<10)
	for {
		select {
		case frame := <-p.out:
			if err := p.writeQueuedFrames(w, frame); err != nil {
				p.closeWithError(err)
				return
			}
		case <-p.gone:
			return
		}
	}
}

// writeQueuedFrames writes frame and everything else that waits.
func (p *outboundPeerConn) writeQueuedFrames(w *bufio.Writer, frame []byte) error {
	_ = p.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	for {
		if _, err := w.Write(frame); err != nil {
			return err
		}
		select {
		case frame = <-p.out:
		default:
			return w.Flush()
		}
	}
}

// bodyTimeout limits how long the body of a request may take, after its length has
// arrived.
const bodyTimeout = 10 * time.Second

// servePeer serves the requests on one accepted connection of the kind ConnPeer until it ends.
func (n *Network) servePeer(c *trackedConn, from string) {
	ctx, cancel := context.WithCancel(n.ctx)
	defer cancel()
	s := &inboundPeerConn{n: n, conn: c, from: from}
	defer c.Close()
	if err := s.serveRequests(ctx); err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) {
		n.log.Debug("peer connection ended", "from", from, "error", err)
	}
}

// inboundPeerConn is one accepted connection of the kind ConnPeer.
type inboundPeerConn struct {
	n    *Network
	conn *trackedConn
	from string

	writeMu sync.Mutex // guards writes to conn
}

func (c *inboundPeerConn) serveRequests(ctx context.Context) error {
	r := bufio.NewReader(c.conn)
	for {
		size, err := readFrameLen(r, MaxFrame)
		if err != nil {
			return err
		}
		_ = c.conn.SetReadDeadline(time.Now().Add(bodyTimeout))
		req := &peerpb.Request{}
		if err := readFrameBody(r, size, req); err != nil {
			return err
		}
		_ = c.conn.SetReadDeadline(time.Time{})

		select {
		case c.n.served <- struct{}{}:
		default:
			c.writeResponse(req.Id, NewRefusalResponse(peerpb.Refusal_OVERLOADED, "too many requests from other nodes"))
			continue
		}
		if !c.n.startGoroutine(func() {
			defer func() { <-c.n.served }()
			c.writeResponse(req.Id, c.handleRequest(ctx, req))
		}) {
			<-c.n.served
			return net.ErrClosed
		}
	}
}

func (c *inboundPeerConn) handleRequest(ctx context.Context, req *peerpb.Request) *peerpb.Response {
	if req.GetBody() == nil {
		return NewRefusalResponse(peerpb.Refusal_REASON_UNSPECIFIED, "this version does not know the request")
	}
	h := c.n.handler.Load()
	if h == nil {
		return NewRefusalResponse(peerpb.Refusal_NOT_READY, "this node is starting")
	}
	if resp := (*h)(ctx, c.from, req); resp != nil {
		return resp
	}
	return NewUnknownResultResponse("the request has no response")
}

// writeResponse sends a reply, or ends the connection: the other node would wait for a
// reply that is only dropped.
func (c *inboundPeerConn) writeResponse(id uint64, resp *peerpb.Response) {
	b, err := AppendFrame(nil, &peerpb.Response{Id: id, Body: resp.GetBody()}, MaxFrame)
	if err != nil {
		b, err = AppendFrame(nil, &peerpb.Response{
			Id:   id,
			Body: NewUnknownResultResponse("the response is too large").Body,
		}, MaxFrame)
	}
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	if err == nil {
		_ = c.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
		_, err = c.conn.Write(b)
	}
	if err != nil {
		_ = c.conn.Close()
	}
}

// NewRefusalResponse returns the reply to a request that has certainly done nothing.
func NewRefusalResponse(reason peerpb.Refusal_Reason, detail string) *peerpb.Response {
	return &peerpb.Response{Body: &peerpb.Response_Refusal{Refusal: &peerpb.Refusal{Reason: reason, Detail: detail}}}
}

// NewUnknownResultResponse returns the reply to a request that may have been applied.
func NewUnknownResultResponse(detail string) *peerpb.Response {
	return &peerpb.Response{Body: &peerpb.Response_Unknown{Unknown: &peerpb.Unknown{Detail: detail}}}
}
