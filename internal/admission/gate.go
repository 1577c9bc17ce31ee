// Package admission decides when a new connection to a node's API may begin. To refuse a call costs
// a node nearly as much as to decide it, and a plain HTTP caller repeats it at once. So a crowded
// node limits its load by the connections that it admits, and the open ones keep working. A
// connection that waits costs only its file descriptor.
package admission

import (
	"container/list"
	"net"
	"net/netip"
	"runtime"
	"sync"
	"syscall"
	"time"

	"github.com/onced/onced/internal/hangup"
)

const (
	mostWaiting = 8192 // beyond that the oldest is closed
	mostKinds   = 16
	// lookEvery is how often the pause is asked for while connections wait.
	lookEvery = 20 * time.Millisecond
	// group is how many connections begin together. One by one, each call would get a log entry of its own.
	group = 16
)

// Entrant is a connection that was accepted. A Gate calls one of Begin and Close, once.
type Entrant interface {
	Conn() net.Conn
	Begin(*Visit)
	Close()
}

// Gate holds new connections until they may begin. Its fields must be set before its first use.
type Gate struct {
	// Pause returns the time between two connections of one kind; 0: no limit.
	Pause func() time.Duration
	// AwaitHandshakes returns when the handshakes that have begun no longer wait for a processor.
	AwaitHandshakes func()
	// Patience is how long a connection may wait before it is closed; 0: no limit.
	Patience time.Duration

	monitors monitors

	mu      sync.Mutex // guards all below, and the queues
	all     list.List  // of *arrival, oldest first, with those that have sent nothing yet
	queues  map[kind]*queue
	arrived chan struct{} // wakes admit; nil: it is not running
	closed  bool
	dropped uint64
}

type arrival struct {
	Entrant
	raw      syscall.RawConn
	address  netip.Addr
	at       time.Time
	tls      bool
	kind     kind
	overtook bool // it was admitted as urgent while others were paced

	inAll  *list.Element // nil once it has left the gate
	queue  *queue        // nil until it has sent something
	inHost *list.Element
}

// Enter takes a new connection, and does not wait.
func (g *Gate) Enter(e Entrant) {
	a, ok := newArrival(e)
	if !ok {
		e.Begin(nil)
		return
	}
	if !g.add(a) {
		e.Close()
		return
	}
	if !g.sort(a, false) {
		go g.sort(a, true)
	}
}

// newArrival returns false if the connection is no socket.
func newArrival(e Entrant) (*arrival, bool) {
	socket, ok := e.Conn().(syscall.Conn)
	if !ok {
		return nil, false
	}
	raw, err := socket.SyscallConn()
	a := &arrival{Entrant: e, raw: raw, at: time.Now()}
	if remote, ok := e.Conn().RemoteAddr().(*net.TCPAddr); ok {
		a.address = remote.AddrPort().Addr()
	}
	return a, err == nil
}

func (g *Gate) add(a *arrival) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return false
	}
	a.inAll = g.all.PushBack(a)
	g.expire(a.at)
	return true
}

// sort puts a into the queue of its kind. It returns false if a has sent nothing, and wait is false.
func (g *Gate) sort(a *arrival, wait bool) bool {
	if wait && g.Patience > 0 {
		_ = a.Conn().SetReadDeadline(a.at.Add(g.Patience)) // an error shows in the read
	}
	var first [peekBytes]byte
	n, later := peek(a.raw, first[:], wait)
	if later {
		return false
	}
	if wait {
		_ = a.Conn().SetReadDeadline(time.Time{})
	}
	a.tls, a.kind = isTLS(first[:n]), kindOf(first[:n])
	k := a.kind
	if g.monitors.has(source{a.address, k}) {
		k = monitoring
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case a.inAll == nil:
	case n == 0:
		g.remove(a)
		a.Close()
	default:
		g.push(a, k)
	}
	return true
}

func (g *Gate) push(a *arrival, k kind) {
	if g.queues[k] == nil && !k.urgent() && len(g.queues) >= mostKinds {
		k = unspecified
	}
	if g.queues == nil {
		g.queues = map[kind]*queue{}
	}
	if g.queues[k] == nil {
		g.queues[k] = newQueue(a.at)
	}
	q := g.queues[k]
	first := q.empty()
	q.push(a)
	switch {
	case g.arrived == nil:
		g.arrived = make(chan struct{}, 1)
		go g.admit(g.arrived)
	case first && len(g.arrived) == 0:
		g.arrived <- struct{}{}
	}
}

func (g *Gate) remove(a *arrival) {
	g.all.Remove(a.inAll)
	a.inAll = nil
	if a.queue != nil {
		a.queue.remove(a)
	}
}

// drop closes a connection whose caller has not been served.
func (g *Gate) drop(a *arrival) {
	if a.queue != nil {
		g.dropped++
	}
	g.remove(a)
	a.Close()
}

// expire closes the connections that have waited too long, or are too many.
func (g *Gate) expire(now time.Time) {
	for g.all.Len() > 0 {
		oldest := g.all.Front().Value.(*arrival)
		late := g.Patience > 0 && now.Sub(oldest.at) > g.Patience
		if !late && g.all.Len() <= mostWaiting && !g.closed {
			return
		}
		g.drop(oldest)
	}
}

// admit begins connections until none is waiting.
func (g *Gate) admit(arrived <-chan struct{}) {
	for {
		g.AwaitHandshakes()
		due, more := g.take(time.Now(), g.Pause())
		for _, a := range due {
			a.Begin(&Visit{monitors: &g.monitors, source: source{a.address, a.kind}, overtook: a.overtook})
		}
		if !more {
			return
		}
		if len(due) >= group {
			runtime.Gosched() // their handshakes queue for a processor
			continue
		}
		select {
		case <-arrived:
		case <-time.After(lookEvery):
		}
	}
}

// take removes the connections that may begin now, one of each kind after the other. If more is
// false, none is left, and admit must end.
func (g *Gate) take(now time.Time, pause time.Duration) (due []*arrival, more bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.expire(now)
	for k, q := range g.queues {
		q.earn(now, k.pause(pause))
		if q.empty() && q.credit == burst {
			delete(g.queues, k)
		}
	}
	for before := -1; before < len(due) && len(due) < group; {
		before, more = len(due), false
		for k, q := range g.queues {
			if a := g.takeOne(q, k.pause(pause) > 0); a != nil {
				a.overtook = pause > 0 && k.urgent()
				due = append(due, a)
			}
			more = more || !q.empty()
		}
	}
	if !more {
		g.arrived = nil
	}
	return due, more
}

// takeOne returns nil if no connection of q may begin now. A caller that has left gets no
// handshake. Without TLS it is still served, because it may have sent an outcome.
func (g *Gate) takeOne(q *queue, paced bool) *arrival {
	for !q.empty() && q.credit >= 1 {
		a := q.next()
		if a.tls && hangup.Happened(a.raw) {
			g.drop(a)
			continue
		}
		if paced {
			q.credit--
		}
		g.remove(a)
		return a
	}
	return nil
}

// Counts returns how many connections wait now, and how many were closed after waiting in vain.
func (g *Gate) Counts() (waiting int, dropped uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.all.Len(), g.dropped
}

// Close closes the connections that wait, and all that enter later.
func (g *Gate) Close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed = true
	g.expire(time.Now())
}
