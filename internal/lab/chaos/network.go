package chaos

import (
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/onced/onced/internal/localcluster"
)

// Network is the network between the nodes. It can cut nodes from each other, while
// clients still reach all of them. Nodes are numbered by their index in Nodes.All.
// A network has one disturbance at a time, and Heal ends it.
type Network interface {
	// Cut blocks everything from one node to another, in this direction.
	Cut(from, to int) error
	// Heal ends every disturbance.
	Heal() error
	// BlockedCount returns how much was blocked since the network began, and the unit.
	BlockedCount() (n int64, unit string, err error)
	// Close removes the network.
	Close() error
}

// errUnsupported means that a network does not support a fault.
var errUnsupported = errors.New("not with this network")

// cutAllLinksOf cuts a node from all others, in both directions.
func cutAllLinksOf(network Network, nodes, node int) error {
	var errs error
	for other := range nodes {
		if other != node {
			errs = errors.Join(errs, network.Cut(node, other), network.Cut(other, node))
		}
	}
	return errs
}

// newLoopbackNodes returns n nodes on 127.0.0.1. They reach each other through addresses
// for newProxyNetwork, which this process can cut without root. dir is for their files.
func newLoopbackNodes(n int, dir string) ([]*Node, error) {
	base, err := localcluster.FreePorts(3 * n)
	if err != nil {
		return nil, err
	}
	address := func(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }
	nodes := make([]*Node, n)
	for i := range n {
		nodes[i] = &Node{
			ID: fmt.Sprintf("n%d", i+1), HTTP: address(base + 3*i), Peer: address(base + 3*i + 1),
			advertise: address(base + 3*i + 2), Dir: filepath.Join(dir, fmt.Sprintf("n%d", i+1)),
		}
	}
	return nodes, nil
}

// helloTimeout is how long a new connection may take to send its hello.
const helloTimeout = 5 * time.Second

// proxyNetwork are in front of the inter-node ports. The first frame of a connection
// says which node it comes from. After that each direction of the connection
// follows the link between the two nodes. A cut link holds its data, as TCP does on
// a network that loses packets, and delivers it after the cut if the connection
// still exists. With TLS between the nodes nobody outside can see who calls, so a
// proxy has the certificates of both.
type proxyNetwork struct {
	nodes     []*Node
	listeners []net.Listener
	linkDelay time.Duration // of every link in each direction, for the whole run; no disturbance
	blocked   atomic.Int64  // bytes that were held or delayed, and connections that were reset
	tasks     sync.WaitGroup

	linksMu sync.Mutex // guards all below
	links   map[[2]int]*proxyLink
	conns   map[net.Conn]nodePair
	closed  bool
}

// nodePair has the indexes of the nodes at both ends of a connection.
type nodePair struct{ from, to int }

// proxyLink is one direction between two nodes.
type proxyLink struct {
	distance time.Duration // on top of linkDelay; it never changes

	cut   bool
	delay time.Duration // of the fault, on top of linkDelay
	open  chan struct{} // closed when a cut ends
}

func newProxyNetwork(nodes []*Node, linkDelay time.Duration) (*proxyNetwork, error) {
	p := &proxyNetwork{nodes: nodes, linkDelay: linkDelay, links: map[[2]int]*proxyLink{}, conns: map[net.Conn]nodePair{}}
	for i, n := range nodes {
		for j, other := range nodes {
			p.links[[2]int{i, j}] = &proxyLink{distance: max(n.distance, other.distance)}
		}
	}
	for i, n := range nodes {
		l, err := net.Listen("tcp", n.advertise)
		if err != nil {
			p.Close()
			return nil, err
		}
		p.listeners = append(p.listeners, l)
		p.tasks.Add(1)
		go p.accept(l, i)
	}
	return p, nil
}

func (p *proxyNetwork) accept(l net.Listener, to int) {
	defer p.tasks.Done()
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		p.tasks.Add(1)
		go func() {
			defer p.tasks.Done()
			p.serveConn(c, to)
		}()
	}
}

// serveConn serves one connection to node to.
func (p *proxyNetwork) serveConn(in net.Conn, to int) {
	defer in.Close()
	if !p.track(in, nodePair{-1, to}) {
		return
	}
	defer p.untrack(in)

	_ = in.SetReadDeadline(time.Now().Add(helloTimeout))
	caller := in
	if c := p.nodes[to].tls; c != nil {
		caller = tls.Server(in, &tls.Config{
			MinVersion:   tls.VersionTLS13,
			Certificates: []tls.Certificate{*c.Get().Cert},
			ClientAuth:   tls.RequestClientCert,
		})
	}
	hello, id, err := readHelloFrom(caller)
	if err != nil {
		return
	}
	_ = in.SetReadDeadline(time.Time{})

	from := -1
	for i, n := range p.nodes {
		if n.ID == id {
			from = i
		}
	}
	if from < 0 || !p.track(in, nodePair{from, to}) {
		return
	}

	// Opening a connection needs both directions, and takes a round trip.
	delay := p.constantDelay(nodePair{from, to})
	time.Sleep(2 * delay)
	if !p.awaitLink(from, to, len(hello)) || !p.awaitLink(to, from, 0) {
		return
	}
	out, err := net.DialTimeout("tcp", p.nodes[to].Peer, time.Second)
	if err != nil {
		resetConn(in)
		return
	}
	defer out.Close()
	if !p.track(out, nodePair{from, to}) {
		return
	}
	defer p.untrack(out)

	called := out
	if c := p.nodes[from].tls; c != nil {
		called = tls.Client(out, &tls.Config{
			MinVersion:         tls.VersionTLS13,
			Certificates:       []tls.Certificate{*c.Get().Cert},
			InsecureSkipVerify: true,
		})
	}
	if delay > 0 {
		p.relayWithDelay(caller, called, hello, nodePair{from, to})
		return
	}
	if _, err := called.Write(hello); err != nil {
		return
	}

	var done sync.WaitGroup
	done.Add(2)
	go func() { defer done.Done(); p.copy(called, caller, from, to) }()
	go func() { defer done.Done(); p.copy(caller, called, to, from) }()
	done.Wait()
}

// copy copies the bytes of one direction. When one direction ends, both do.
func (p *proxyNetwork) copy(dst, src net.Conn, from, to int) {
	defer dst.Close()
	defer src.Close()
	b := make([]byte, 64<<10)
	for {
		n, err := src.Read(b)
		if n > 0 {
			if !p.awaitLink(from, to, n) {
				return
			}
			if _, err := dst.Write(b[:n]); err != nil {
				return
			}
		}
		if err != nil {
			return
		}
	}
}

// awaitLink waits until the link lets n bytes through. It returns false if the proxies
// are closed.
func (p *proxyNetwork) awaitLink(from, to, n int) bool {
	counted := false
	for {
		p.linksMu.Lock()
		l := p.links[[2]int{from, to}]
		cut, open, delay, closed := l.cut, l.open, l.delay, p.closed
		p.linksMu.Unlock()
		if closed {
			return false
		}
		if (cut || delay > 0) && !counted {
			p.blocked.Add(int64(n))
			counted = true
		}
		if !cut {
			if delay > 0 {
				t := time.NewTimer(delay)
				<-t.C
			}
			return true
		}
		<-open
	}
}

func (p *proxyNetwork) track(c net.Conn, between nodePair) bool {
	p.linksMu.Lock()
	defer p.linksMu.Unlock()
	if p.closed {
		c.Close()
		return false
	}
	p.conns[c] = between
	return true
}

func (p *proxyNetwork) untrack(c net.Conn) {
	p.linksMu.Lock()
	defer p.linksMu.Unlock()
	delete(p.conns, c)
}

// Cut implements Network.
func (p *proxyNetwork) Cut(from, to int) error {
	p.linksMu.Lock()
	defer p.linksMu.Unlock()
	l := p.links[[2]int{from, to}]
	if !l.cut {
		l.cut, l.open = true, make(chan struct{})
	}
	return nil
}

// SetDelay delays everything on every link by d, in each direction, until Heal.
func (p *proxyNetwork) SetDelay(d time.Duration) {
	p.linksMu.Lock()
	defer p.linksMu.Unlock()
	for _, l := range p.links {
		l.delay = d
	}
}

// ResetConnections ends every connection of a node at once, with a reset, and returns their
// number.
func (p *proxyNetwork) ResetConnections(node int) int {
	p.linksMu.Lock()
	var conns []net.Conn
	for c, between := range p.conns {
		if between.from == node || between.to == node {
			conns = append(conns, c)
		}
	}
	p.linksMu.Unlock()
	for _, c := range conns {
		resetConn(c)
	}
	p.blocked.Add(int64(len(conns)))
	return len(conns)
}

func resetConn(c net.Conn) {
	if t, ok := c.(*net.TCPConn); ok {
		_ = t.SetLinger(0)
	}
	c.Close()
}

// Heal implements Network.
func (p *proxyNetwork) Heal() error {
	p.linksMu.Lock()
	defer p.linksMu.Unlock()
	for _, l := range p.links {
		if l.cut {
			l.cut = false
			close(l.open)
		}
		l.delay = 0
	}
	return nil
}

// BlockedCount implements Network: the bytes that were held or delayed.
func (p *proxyNetwork) BlockedCount() (int64, string, error) {
	return p.blocked.Load(), "bytes held", nil
}

// Close implements Network.
func (p *proxyNetwork) Close() error {
	p.linksMu.Lock()
	p.closed = true
	for c := range p.conns {
		c.Close()
	}
	p.linksMu.Unlock()
	for _, l := range p.listeners {
		l.Close()
	}
	err := p.Heal()
	p.tasks.Wait()
	return err
}

// readHelloFrom reads the start of a connection between nodes: one byte for its
// kind, and a length-prefixed hello whose field 2 is the node id. It returns these
// bytes and the id.
func readHelloFrom(c io.Reader) (hello []byte, id string, err error) {
	head := make([]byte, 5)
	if _, err := io.ReadFull(c, head); err != nil {
		return nil, "", err
	}
	n := binary.BigEndian.Uint32(head[1:])
	if n > 64<<10 {
		return nil, "", fmt.Errorf("a hello of %d bytes", n)
	}

	hello = append(head, make([]byte, n)...)
	if _, err := io.ReadFull(c, hello[5:]); err != nil {
		return nil, "", err
	}

	for b := hello[5:]; len(b) > 0; {
		num, typ, tag := protowire.ConsumeTag(b)
		if tag < 0 {
			return nil, "", protowire.ParseError(tag)
		}
		b = b[tag:]
		if num == 2 && typ == protowire.BytesType {
			v, n := protowire.ConsumeString(b)
			if n < 0 {
				return nil, "", protowire.ParseError(n)
			}
			return hello, v, nil
		}
		skip := protowire.ConsumeFieldValue(num, typ, b)
		if skip < 0 {
			return nil, "", protowire.ParseError(skip)
		}
		b = b[skip:]
	}
	return nil, "", errors.New("a hello without a node id")
}
