// Package admission decides when a new connection to a node's API may begin. To refuse a call costs
// a node nearly as much as to decide it, and a plain HTTP caller repeats it at once. So a crowded
// node limits its load by the connections that it admits, and the open ones keep working. A
// connection that waits costs only its file descriptor. What the open connections send waits in
// a Backlog, so that heartbeats do not wait behind it.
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

// Enter takes a new connection, and does not wait. The goroutine that accepts connections gets no
// more processor time than any call, so Enter does as little as it can: if that goroutine fell
// behind, probes would wait in the kernel's queue, behind the whole flood.
func (g *Gate) Enter(e Entrant) {
	a, ok := newArrival(e)
	if !ok {
		e.Begin(nil)
		return
	}
	if excess := g.add(a); excess != nil {
		excess.Close()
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

// add returns the connection for which there is no place, or nil. The caller must close it.
func (g *Gate) add(a *arrival) (excess *arrival) {
	g.mu.Lock()
	defer g.mu.Unlock()
	a.inAll = g.all.PushBack(a)
	if !g.closed && g.all.Len() <= mostWaiting {
		return nil
	}
	return g.dropOldest()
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
	ended := a.inAll != nil && n == 0
	if ended {
		g.remove(a)
	} else if a.inAll != nil {
		g.push(a, k)
	}
	g.mu.Unlock()
	if ended {
		a.Close()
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

// dropOldest removes a connection, which the caller must close.
func (g *Gate) dropOldest() *arrival {
	a := g.all.Front().Value.(*arrival)
	if a.queue != nil {
		g.dropped++
	}
	g.remove(a)
	return a
}

// closeOlder closes the connections that have arrived before t, or all if the gate is closed.
func (g *Gate) closeOlder(t time.Time) {
	var old []*arrival
	g.mu.Lock()
	for g.all.Len() > 0 && (g.closed || g.all.Front().Value.(*arrival).at.Before(t)) {
		old = append(old, g.dropOldest())
	}
	g.mu.Unlock()
	for _, a := range old {
		a.Close()
	}
}

// admit begins connections until none is waiting.
func (g *Gate) admit(arrived <-chan struct{}) {
	for {
		if g.Patience > 0 {
			g.closeOlder(time.Now().Add(-g.Patience))
		}
		g.AwaitHandshakes()
		due, more := g.take(time.Now(), g.Pause())
		again := len(due) >= group
		for _, a := range due {
			again = !g.begin(a) || again
		}
		if !more {
			return
		}
		if again {
			runtime.Gosched() // the handshakes queue for a processor
			continue
		}
		select {
		case <-arrived:
		case <-time.After(lookEvery):
		}
	}
}

// begin returns false if the caller has left, and gets no handshake. Without TLS it is still
// served, because it may have sent an outcome.
func (g *Gate) begin(a *arrival) bool {
	if !a.tls || !hangup.Happened(a.raw) {
		a.Begin(&Visit{monitors: &g.monitors, source: source{a.address, a.kind}, overtook: a.overtook})
		return true
	}
	g.mu.Lock()
	g.dropped++
	a.queue.credit++
	g.mu.Unlock()
	a.Close()
	return false
}

// take removes the connections that may begin now, one of each kind after the other. If more is
// false, none is left, and admit must end.
func (g *Gate) take(now time.Time, pause time.Duration) (due []*arrival, more bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for k, q := range g.queues {
		q.earn(now, k.pause(pause))
		if q.empty() && q.credit == burst {
			delete(g.queues, k)
		}
	}
	for before := -1; before < len(due) && len(due) < group; {
		before, more = len(due), false
		for k, q := range g.queues {
			if a := q.take(k.pause(pause) > 0); a != nil {
				g.remove(a)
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

// Counts returns how many connections wait now, and how many were closed after waiting in vain.
func (g *Gate) Counts() (waiting int, dropped uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.all.Len(), g.dropped
}

// Close closes the connections that wait, and all that enter later.
func (g *Gate) Close() {
	g.mu.Lock()
	g.closed = true
	g.mu.Unlock()
	g.closeOlder(time.Now())
}
