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
// other node's handler. After any other error it may have (cluster/DESIGN.md,
// trap 0.4).
var ErrNotSent = errors.New("not sent")

// quietAfter is how long a connection may be silent before it is suspected.
const quietAfter = 500 * time.Millisecond

// Call sends req to the node at addr and waits for the reply. All calls to addr
// share one connection. ctx limits the whole call. There is no back-off: a call to
// a node that is down fails as soon as the network reports it.
func (n *Network) Call(ctx context.Context, addr string, req *peerpb.Request) (*peerpb.Response, error) {
	link := n.link(addr)
	for try := 0; ; try++ {
		pc, err := link.get(ctx)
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
	c, reply, err := n.dial(ctx, ConnPeer, addr)
	if err != nil {
		return nil, err
	}
	_ = c.Close()
	return reply, nil
}

// Run returns the run that the node at addr has last named, or 0.
func (n *Network) Run(addr string) uint64 { return n.link(addr).run.Load() }

// NoteRun notes the run that the node at addr has named.
func (n *Network) NoteRun(addr string, run uint64) { n.link(addr).run.Store(run) }

func (n *Network) link(addr string) *peerLink {
	n.linksMu.Lock()
	defer n.linksMu.Unlock()
	l := n.links[addr]
	if l == nil {
		l = &peerLink{n: n, addr: addr}
		n.links[addr] = l
	}
	return l
}

// peerLink holds the shared connection to one address.
type peerLink struct {
	n    *Network
	addr string
	run  atomic.Uint64 // the run that the node there last named

	linkMu  sync.Mutex // guards conn and dialing
	conn    *peerConn
	dialing *dialAttempt
}

// dialAttempt is one dial, shared by all who wait for it.
type dialAttempt struct {
	done chan struct{} // closed when conn or err is set
	conn *peerConn
	err  error
}

func (l *peerLink) get(ctx context.Context) (*peerConn, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	l.linkMu.Lock()
	if c := l.conn; c != nil && !c.isGone() {
		l.linkMu.Unlock()
		return c, nil
	}
	a := l.dialing
	if a == nil {
		a = &dialAttempt{done: make(chan struct{})}
		if !l.n.start(func() { l.dial(a) }) {
			l.linkMu.Unlock()
			return nil, errors.New("this node is closing")
		}
		l.dialing = a
	}
	l.linkMu.Unlock()
	select {
	case <-a.done:
		return a.conn, a.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (l *peerLink) dial(a *dialAttempt) {
	c, err := l.n.dialMember(l.n.ctx, ConnPeer, l.addr)
	if err == nil {
		a.conn = newPeerConn(l, c)
	}
	l.linkMu.Lock()
	defer l.linkMu.Unlock()
	a.err, l.conn, l.dialing = err, a.conn, nil
	close(a.done)
}

// retire makes later calls dial again. Calls under way on pc may still succeed.
func (l *peerLink) retire(pc *peerConn) {
	l.linkMu.Lock()
	defer l.linkMu.Unlock()
	if l.conn == pc {
		l.conn = nil
	}
}

// peerConn is one connection that carries many concurrent calls, matched by id.
type peerConn struct {
	link *peerLink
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

func newPeerConn(l *peerLink, c *trackedConn) *peerConn {
	p := &peerConn{
		link: l, conn: c, out: make(chan []byte), born: time.Now(),
		gone: make(chan struct{}), pending: map[uint64]chan *peerpb.Response{},
	}
	if !l.n.start(p.read) || !l.n.start(p.write) {
		p.end(errors.New("this node is closing"))
	}
	return p
}

func (p *peerConn) isGone() bool { return isClosed(p.gone) }

// end closes the connection and fails all calls that wait on it.
func (p *peerConn) end(err error) {
	p.goneOnce.Do(func() {
		p.goneErr = err
		close(p.gone)
		_ = p.conn.Close()
	})
}

func (p *peerConn) roundTrip(ctx context.Context, req *peerpb.Request) (*peerpb.Response, error) {
	id := p.lastID.Add(1)
	frame, err := AppendFrame(nil, &peerpb.Request{Id: id, Body: req.GetBody()}, MaxFrame)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNotSent, err)
	}
	answer := make(chan *peerpb.Response, 1)
	p.pendingMu.Lock()
	p.pending[id] = answer
	p.pendingMu.Unlock()
	defer p.forget(id)
	sent := time.Since(p.born)
	select {
	case p.out <- frame:
	case <-p.gone:
		return nil, fmt.Errorf("%w: %w", ErrNotSent, p.goneErr)
	case <-ctx.Done():
		p.suspect(sent)
		return nil, fmt.Errorf("%w: %w", ErrNotSent, ctx.Err())
	}
	select {
	case resp := <-answer:
		return resp, nil
	case <-p.gone:
		select {
		case resp := <-answer: // it was the last thing that arrived
			return resp, nil
		default:
			return nil, fmt.Errorf("the connection ended before a response: %w", p.goneErr)
		}
	case <-ctx.Done():
		p.suspect(sent)
		return nil, fmt.Errorf("no response: %w", ctx.Err())
	}
}

// suspect retires a connection on which nothing has arrived since a call that was
// given up. The connection may be stuck although the other node can be reached.
func (p *peerConn) suspect(sent time.Duration) {
	if time.Duration(p.lastRead.Load()) >= sent || time.Since(p.born)-sent < quietAfter {
		return
	}
	p.link.retire(p)
	p.pendingMu.Lock()
	p.retired = true
	p.pendingMu.Unlock()
}

func (p *peerConn) forget(id uint64) {
	p.pendingMu.Lock()
	delete(p.pending, id)
	over := p.retired && len(p.pending) == 0
	p.pendingMu.Unlock()
	if over {
		p.end(errors.New("it was silent for too long"))
	}
}

func (p *peerConn) read() {
	r := bufio.NewReader(p.conn)
	for {
		resp := &peerpb.Response{}
		if err := ReadFrame(r, resp, MaxFrame); err != nil {
			p.end(err)
			return
		}
		p.lastRead.Store(int64(time.Since(p.born)))
		p.pendingMu.Lock()
		answer := p.pending[resp.Id]
		delete(p.pending, resp.Id) // nobody waits for a second reply
		p.pendingMu.Unlock()
		if answer != nil {
			answer <- resp
		}
	}
}

func (p *peerConn) write() {
	w := bufio.NewWriterSize(p.conn, 64<<10)
	for {
		select {
		case frame := <-p.out:
			if err := p.writeOut(w, frame); err != nil {
				p.end(err)
				return
			}
		case <-p.gone:
			return
		}
	}
}

// writeOut writes frame and everything else that waits.
func (p *peerConn) writeOut(w *bufio.Writer, frame []byte) error {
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

// servePeer serves the requests on one accepted P connection until it ends.
func (n *Network) servePeer(c *trackedConn, from string) {
	ctx, cancel := context.WithCancel(n.ctx)
	defer cancel()
	s := &peerSession{n: n, conn: c, from: from}
	defer c.Close()
	if err := s.read(ctx); err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) {
		n.log.Debug("peer connection ended", "from", from, "error", err)
	}
}

// peerSession is one accepted P connection.
type peerSession struct {
	n    *Network
	conn *trackedConn
	from string

	writeMu sync.Mutex // guards writes to conn
}

func (s *peerSession) read(ctx context.Context) error {
	r := bufio.NewReader(s.conn)
	for {
		size, err := readFrameLen(r, MaxFrame)
		if err != nil {
			return err
		}
		_ = s.conn.SetReadDeadline(time.Now().Add(bodyTimeout))
		req := &peerpb.Request{}
		if err := readFrameBody(r, size, req); err != nil {
			return err
		}
		_ = s.conn.SetReadDeadline(time.Time{})
		select {
		case s.n.served <- struct{}{}:
		default:
			s.write(req.Id, RefusalOf(peerpb.Refusal_OVERLOADED, "too many requests from other nodes"))
			continue
		}
		if !s.n.start(func() {
			defer func() { <-s.n.served }()
			s.write(req.Id, s.answer(ctx, req))
		}) {
			<-s.n.served
			return net.ErrClosed
		}
	}
}

func (s *peerSession) answer(ctx context.Context, req *peerpb.Request) *peerpb.Response {
	if req.GetBody() == nil {
		return RefusalOf(peerpb.Refusal_REASON_UNSPECIFIED, "this version does not know the request")
	}
	h := s.n.handler.Load()
	if h == nil {
		return RefusalOf(peerpb.Refusal_NOT_READY, "this node is starting")
	}
	if resp := (*h)(ctx, s.from, req); resp != nil {
		return resp
	}
	return UnknownOf("the request has no response")
}

// write sends a reply, or ends the connection: the other node would wait for a
// reply that is only dropped.
func (s *peerSession) write(id uint64, resp *peerpb.Response) {
	b, err := AppendFrame(nil, &peerpb.Response{Id: id, Body: resp.GetBody()}, MaxFrame)
	if err != nil {
		b, err = AppendFrame(nil, &peerpb.Response{Id: id, Body: UnknownOf("the response is too large").Body}, MaxFrame)
	}
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	if err == nil {
		_ = s.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
		_, err = s.conn.Write(b)
	}
	if err != nil {
		_ = s.conn.Close()
	}
}

// RefusalOf returns the reply to a request that has certainly done nothing.
func RefusalOf(reason peerpb.Refusal_Reason, detail string) *peerpb.Response {
	return &peerpb.Response{Body: &peerpb.Response_Refusal{Refusal: &peerpb.Refusal{Reason: reason, Detail: detail}}}
}

// UnknownOf returns the reply to a request that may have been applied.
func UnknownOf(detail string) *peerpb.Response {
	return &peerpb.Response{Body: &peerpb.Response_Unknown{Unknown: &peerpb.Unknown{Detail: detail}}}
}
