package cluster

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand"
	"net"
	"os"
	"sync"
	"time"
)

// simNet is an in-memory network for a testing/synctest bubble. Links can be cut in
// one or both directions, with or without an error, and each message takes a while.
type simNet struct {
	rng     *rand.Rand
	lingers bool     // what was written before Close still arrives, as with TCP
	slow    sync.Map // address -> bytes a second on each connection to it

	mu        sync.Mutex // guards rng and all below
	listeners map[string]*simListener
	cut       map[simLink]bool // from -> to: nothing arrives
	conns     map[*simConn]bool
	blocked   map[simLink]bool // from cannot connect to to
	delay     time.Duration    // the longest, for each message
	dropped   int              // messages that a cut swallowed

	distances    map[simLink]time.Duration // one way
	allDistances time.Duration             // of the links that distances lacks
}

// simPacket is what one write has sent.
type simPacket struct {
	data    []byte
	arrives time.Time
}

// beyondSimJitter is a round trip that the usual delay of messages does not reach, but setRoundTrip does.
const beyondSimJitter = 5 * time.Millisecond

type simLink struct{ from, to string }

func newSimNet(seed int64) *simNet {
	return &simNet{
		rng: rand.New(rand.NewSource(seed)), listeners: map[string]*simListener{},
		cut: map[simLink]bool{}, blocked: map[simLink]bool{}, conns: map[*simConn]bool{}, delay: 2 * time.Millisecond,
		distances: map[simLink]time.Duration{},
	}
}

// setLinkCut cuts or restores the link from one node to another.
func (n *simNet) setLinkCut(from, to string, cut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cut[simLink{from, to}] = cut
}

// setDialBlocked keeps one node from connecting to another, as a firewall does. Connections that
// the other one opens still work.
func (n *simNet) setDialBlocked(from, to string, blocked bool) {
	n.mu.Lock()
	n.blocked[simLink{from, to}] = blocked
	n.mu.Unlock()
	if blocked {
		n.resetConnectionsBetween(from, to)
	}
}

// resetConnectionsBetween breaks all connections between two nodes.
func (n *simNet) resetConnectionsBetween(a, b string) {
	n.mu.Lock()
	var broken []*simConn
	for c := range n.conns {
		if c.from == a && c.to == b || c.from == b && c.to == a {
			broken = append(broken, c)
		}
	}
	n.mu.Unlock()
	for _, c := range broken {
		_ = c.Close()
	}
}

func (n *simNet) isLinkCut(from, to string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.cut[simLink{from, to}]
}

// setRoundTrip puts distance between two nodes. Unlike delay, it holds up no later message.
func (n *simNet) setRoundTrip(a, b string, roundTrip time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.distances[simLink{a, b}], n.distances[simLink{b, a}] = roundTrip/2, roundTrip/2
}

// setAllRoundTrips puts the same distance between all nodes.
func (n *simNet) setAllRoundTrips(roundTrip time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.distances)
	n.allDistances = roundTrip / 2
}

// setLongestDelay sets the random delay of each message.
func (n *simNet) setLongestDelay(d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.delay = d
}

// travelTime returns how long the next message needs for the distance, with up to a tenth of jitter.
func (n *simNet) travelTime(from, to string) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	d := n.distanceOf(simLink{from, to})
	if d == 0 {
		return 0
	}
	return d + time.Duration(n.rng.Int63n(int64(d/10)+1))
}

// distanceOf needs n.mu.
func (n *simNet) distanceOf(link simLink) time.Duration {
	if d, ok := n.distances[link]; ok {
		return d
	}
	return n.allDistances
}

func (n *simNet) randomDelay() time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return time.Duration(n.rng.Int63n(int64(n.delay) + 1))
}

type simListener struct {
	net  *simNet
	addr string
	in   chan net.Conn
	done chan struct{}
	once sync.Once
}

func (n *simNet) listen(addr string) *simListener {
	l := &simListener{net: n, addr: addr, in: make(chan net.Conn, 64), done: make(chan struct{})}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listeners[addr] = l
	return l
}

func (l *simListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.in:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

func (l *simListener) Close() error {
	l.once.Do(func() {
		close(l.done)
		l.closeBacklog()
		l.net.mu.Lock()
		defer l.net.mu.Unlock()
		if l.net.listeners[l.addr] == l {
			delete(l.net.listeners, l.addr)
		}
	})
	return nil
}

// closeBacklog ends the connections that nobody has accepted, as the kernel does.
func (l *simListener) closeBacklog() {
	for {
		select {
		case c := <-l.in:
			_ = c.Close()
		default:
			return
		}
	}
}

func (l *simListener) Addr() net.Addr { return simAddr(l.addr) }

// dialerFrom returns the dialler of one node.
func (n *simNet) dialerFrom(from string) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, to string) (net.Conn, error) {
		select {
		case <-time.After(n.randomDelay() + n.travelTime(from, to) + n.travelTime(to, from)):
		case <-ctx.Done():
			return nil, ctx.Err()
		}

		n.mu.Lock()
		blocked := n.blocked[simLink{from, to}]
		n.mu.Unlock()
		if blocked || n.isLinkCut(from, to) || n.isLinkCut(to, from) {
			<-ctx.Done() // the SYN or SYN-ACK is lost
			return nil, ctx.Err()
		}

		n.mu.Lock()
		l := n.listeners[to]
		n.mu.Unlock()
		if l == nil {
			return nil, errors.New("connection refused")
		}

		a, b := n.newConnPair(from, to)
		select {
		case l.in <- b:
			select {
			case <-l.done: // since it was looked up
				l.closeBacklog()
			default:
			}
			return a, nil
		case <-l.done:
		default:
		}
		_ = a.Close()
		_ = b.Close()
		return nil, errors.New("connection refused")
	}
}

// simConn is one end of a connection. deliverWrites carries what is written. It delays it,
// or drops it while the link is cut.
type simConn struct {
	net      *simNet
	from, to string
	peer     *simConn
	out      chan simPacket // to deliverWrites
	in       chan []byte    // from the other end's deliverWrites
	done     chan struct{}
	ended    chan struct{} // nothing more arrives at the other end
	once     sync.Once

	mu       sync.Mutex
	rest     []byte
	deadline *simDeadline
	writeBy  *simDeadline
}

func (n *simNet) newConnPair(from, to string) (*simConn, *simConn) {
	mk := func(from, to string) *simConn {
		return &simConn{
			net: n, from: from, to: to, out: make(chan simPacket, 256), in: make(chan []byte, 256),
			done: make(chan struct{}), ended: make(chan struct{}), deadline: newSimDeadline(), writeBy: newSimDeadline(),
		}
	}
	a, b := mk(from, to), mk(to, from)
	a.peer, b.peer = b, a
	n.mu.Lock()
	n.conns[a], n.conns[b] = true, true
	n.mu.Unlock()
	go a.deliverWrites()
	go b.deliverWrites()
	return a, b
}

func (c *simConn) deliverWrites() {
	for {
		select {
		case packet := <-c.out:
			b := packet.data
			time.Sleep(max(0, time.Until(packet.arrives)) + c.net.randomDelay())
			if rate, ok := c.net.slow.Load(c.to); ok {
				time.Sleep(time.Duration(len(b)) * time.Second / time.Duration(rate.(int)))
			}

			if c.net.isLinkCut(c.from, c.to) {
				// A stream has no holes: lost data breaks it later.
				c.net.mu.Lock()
				c.net.dropped++
				c.net.mu.Unlock()
				for c.net.isLinkCut(c.from, c.to) {
					select {
					case <-time.After(50 * time.Millisecond): // sent again by TCP
					case <-c.ended:
						return
					}
				}
			}

			select {
			case c.peer.in <- b:
			case <-c.peer.done:
				return
			case <-c.ended:
				return
			}
		case <-c.ended:
			return
		}
	}
}

func (c *simConn) Read(b []byte) (int, error) {
	c.mu.Lock()
	if len(c.rest) > 0 {
		n := copy(b, c.rest)
		c.rest = c.rest[n:]
		c.mu.Unlock()
		return n, nil
	}
	c.mu.Unlock()

	select {
	case got := <-c.in:
		n := copy(b, got)
		c.mu.Lock()
		c.rest = got[n:]
		c.mu.Unlock()
		return n, nil
	case <-c.done:
		return 0, net.ErrClosed
	case <-c.peer.ended:
		select {
		case got := <-c.in:
			n := copy(b, got)
			c.mu.Lock()
			c.rest = got[n:]
			c.mu.Unlock()
			return n, nil
		default:
		}
		return 0, io.EOF
	case <-c.deadline.expiredChan():
		return 0, os.ErrDeadlineExceeded
	}
}

func (c *simConn) Write(b []byte) (int, error) {
	select {
	case c.out <- simPacket{bytes.Clone(b), time.Now().Add(c.net.travelTime(c.from, c.to))}:
		return len(b), nil
	case <-c.done:
		return 0, net.ErrClosed
	case <-c.peer.done:
		return 0, io.ErrClosedPipe
	case <-c.writeBy.expiredChan():
		return 0, os.ErrDeadlineExceeded
	}
}

func (c *simConn) Close() error {
	c.once.Do(func() {
		close(c.done)
		c.net.mu.Lock()
		defer c.net.mu.Unlock()
		delete(c.net.conns, c)
		if c.net.lingers {
			underWay := time.Duration(len(c.out)+2)*c.net.delay + 2*c.net.distanceOf(simLink{c.from, c.to})
			time.AfterFunc(underWay, func() { close(c.ended) })
		} else {
			close(c.ended)
		}
	})
	return nil
}

func (c *simConn) LocalAddr() net.Addr { return simAddr(c.from) }

func (c *simConn) RemoteAddr() net.Addr { return simAddr(c.to) }

func (c *simConn) SetDeadline(t time.Time) error {
	c.deadline.set(t)
	c.writeBy.set(t)
	return nil
}

func (c *simConn) SetReadDeadline(t time.Time) error { c.deadline.set(t); return nil }

func (c *simConn) SetWriteDeadline(t time.Time) error { c.writeBy.set(t); return nil }

// simDeadline is a channel that is closed when a deadline passes.
type simDeadline struct {
	mu    sync.Mutex
	timer *time.Timer
	ch    chan struct{}
}

func newSimDeadline() *simDeadline { return &simDeadline{ch: make(chan struct{})} }

func (d *simDeadline) expiredChan() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.ch
}

func (d *simDeadline) set(t time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.timer != nil {
		d.timer.Stop()
		d.timer = nil
	}

	select {
	case <-d.ch:
		d.ch = make(chan struct{})
	default:
	}
	if t.IsZero() {
		return
	}

	ch := d.ch
	if wait := time.Until(t); wait > 0 {
		d.timer = time.AfterFunc(wait, func() {
			d.mu.Lock()
			defer d.mu.Unlock()
			if d.ch == ch {
				select {
				case <-ch:
				default:
					close(ch)
				}
			}
		})
		return
	}
	close(ch)
}

// simAddr is host:port in the simulation.
type simAddr string

func (simAddr) Network() string { return "tcp" }

func (a simAddr) String() string { return string(a) }
