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
	maxWaitingConns = 8192 // beyond that the oldest is closed
	maxCallerKinds  = 16
	// pausePollInterval is how often Gate.Pause is called while connections wait.
	pausePollInterval = 20 * time.Millisecond
	// admitBatchSize is how many connections begin together. One by one, each call would get a log
	// entry of its own.
	admitBatchSize = 16
)

// PendingConn is a connection that was accepted. A Gate calls one of Begin and Close, once.
type PendingConn interface {
	Conn() net.Conn
	Begin(*AdmittedConn)
	Close()
}

// Gate holds new connections until they may begin. While a node is crowded, it paces them for each
// kind of caller, so that a flood from one program delays neither other programs, nor health
// checks, nor operators. plainhttp.Server calls Enter for each new connection, unless its port has
// no TLS and nothing is paced. The fields must be set before the first use.
//
// A connection goes through three steps:
//
//  1. Enter adds it to the list of all waiting connections, on the goroutine that accepts.
//  2. classifyAndEnqueue peeks at its first bytes, and puts it into the queue of its callerKind.
//     If nothing has arrived yet, a goroutine of its own waits for that.
//  3. runAdmitLoop waits until no handshake lacks a processor, takes connections from the queues
//     in rotation, and calls Begin. A queue earns the credit for one connection with each Pause.
//
// A connection is closed instead if it has waited for longer than Patience, if it is the oldest of
// more than maxWaitingConns, if it has ended without sending anything, if its TLS caller has left,
// or if the gate is closed. Whoever removes it from the list calls Begin or Close, so exactly one
// of them is called, and never with mu held.
//
// At most one runAdmitLoop takes connections. enqueue starts it, and it ends when all queues are
// empty, so an idle gate has no goroutine.
type Gate struct {
	// Pause returns the time between two connections of one kind; 0: no limit.
	Pause func() time.Duration
	// AwaitHandshakes returns when the handshakes that have begun no longer wait for a processor.
	AwaitHandshakes func()
	// Patience is how long a connection may wait before it is closed; 0: no limit.
	Patience time.Duration

	healthCheckers healthCheckerSet

	mu      sync.Mutex // guards all below, and the queues
	all     list.List  // of *waitingConn, oldest first, with those that have sent nothing yet
	queues  map[callerKind]*callerKindConnQueue
	arrived chan struct{} // wakes runAdmitLoop; nil: it is not running
	closed  bool
	dropped uint64
}

type waitingConn struct {
	PendingConn
	raw         syscall.RawConn
	address     netip.Addr
	at          time.Time
	tls         bool
	kind        callerKind
	jumpedQueue bool // it was admitted as urgent while others were paced

	inAll  *list.Element        // nil once it has left the gate
	queue  *callerKindConnQueue // nil until it has sent something
	inHost *list.Element
}

// Enter takes a new connection, and does not wait. The goroutine that accepts connections gets no
// more processor time than any call, so Enter does as little as it can: if that goroutine fell
// behind, probes would wait in the kernel's queue, behind the whole flood.
func (g *Gate) Enter(e PendingConn) {
	a, ok := newWaitingConn(e)
	if !ok {
		e.Begin(nil)
		return
	}
	if excess := g.addConnAndEvictExcess(a); excess != nil {
		excess.Close()
	}
	if !g.classifyAndEnqueue(a, false) {
		go g.classifyAndEnqueue(a, true)
	}
}

// newWaitingConn returns false if the connection is no socket.
func newWaitingConn(e PendingConn) (*waitingConn, bool) {
	socket, ok := e.Conn().(syscall.Conn)
	if !ok {
		return nil, false
	}
	raw, err := socket.SyscallConn()
	a := &waitingConn{PendingConn: e, raw: raw, at: time.Now()}
	if remote, ok := e.Conn().RemoteAddr().(*net.TCPAddr); ok {
		a.address = remote.AddrPort().Addr()
	}
	return a, err == nil
}

// addConnAndEvictExcess adds a to the waiting connections. It returns the connection that must leave
// because the gate is full or closed, or nil. The caller must close it.
func (g *Gate) addConnAndEvictExcess(a *waitingConn) (excess *waitingConn) {
	g.mu.Lock()
	defer g.mu.Unlock()
	a.inAll = g.all.PushBack(a)
	if !g.closed && g.all.Len() <= maxWaitingConns {
		return nil
	}
	return g.dropOldestConn()
}

// classifyAndEnqueue puts a into the queue of its kind. It returns false if a has sent nothing, and
// wait is false.
func (g *Gate) classifyAndEnqueue(a *waitingConn, wait bool) bool {
	if wait && g.Patience > 0 {
		_ = a.Conn().SetReadDeadline(a.at.Add(g.Patience)) // an error shows in the read
	}
	var first [peekBytes]byte
	n, later := peekSocket(a.raw, first[:], wait)
	if later {
		return false
	}
	if wait {
		_ = a.Conn().SetReadDeadline(time.Time{})
	}

	a.tls, a.kind = isTLS(first[:n]), classifyCallerByFirstBytes(first[:n])
	k := a.kind
	if g.healthCheckers.contains(clientAddressAndKind{a.address, k}) {
		k = kindMonitor
	}

	g.mu.Lock()
	ended := a.inAll != nil && n == 0
	if ended {
		g.removeWaitingConn(a)
	} else if a.inAll != nil {
		g.enqueue(a, k)
	}
	g.mu.Unlock()
	if ended {
		a.Close()
	}
	return true
}

func (g *Gate) enqueue(a *waitingConn, k callerKind) {
	if g.queues[k] == nil && !k.isMonitorOrOutcome() && len(g.queues) >= maxCallerKinds {
		k = kindUnspecified
	}
	if g.queues == nil {
		g.queues = map[callerKind]*callerKindConnQueue{}
	}
	if g.queues[k] == nil {
		g.queues[k] = newCallerKindConnQueue(a.at)
	}
	q := g.queues[k]
	first := q.isEmpty()
	q.push(a)
	switch {
	case g.arrived == nil:
		g.arrived = make(chan struct{}, 1)
		go g.runAdmitLoop(g.arrived)
	case first && len(g.arrived) == 0:
		g.arrived <- struct{}{}
	}
}

func (g *Gate) removeWaitingConn(a *waitingConn) {
	g.all.Remove(a.inAll)
	a.inAll = nil
	if a.queue != nil {
		a.queue.remove(a)
	}
}

// dropOldestConn removes a connection, which the caller must close.
func (g *Gate) dropOldestConn() *waitingConn {
	a := g.all.Front().Value.(*waitingConn)
	if a.queue != nil {
		g.dropped++
	}
	g.removeWaitingConn(a)
	return a
}

// closeConnsOlderThan closes the connections that have arrived before t, or all if the gate is closed.
func (g *Gate) closeConnsOlderThan(t time.Time) {
	var old []*waitingConn
	g.mu.Lock()
	for g.all.Len() > 0 && (g.closed || g.all.Front().Value.(*waitingConn).at.Before(t)) {
		old = append(old, g.dropOldestConn())
	}
	g.mu.Unlock()
	for _, a := range old {
		a.Close()
	}
}

// runAdmitLoop begins connections until none is waiting.
func (g *Gate) runAdmitLoop(arrived <-chan struct{}) {
	for {
		if g.Patience > 0 {
			g.closeConnsOlderThan(time.Now().Add(-g.Patience))
		}
		g.AwaitHandshakes()
		due, more := g.dequeueDueConns(time.Now(), g.Pause())
		again := len(due) >= admitBatchSize
		for _, a := range due {
			again = !g.startServingConn(a) || again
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
		case <-time.After(pausePollInterval):
		}
	}
}

// startServingConn returns false if the caller has left, and gets no handshake. Without TLS it is still
// served, because it may have sent an outcome.
func (g *Gate) startServingConn(a *waitingConn) bool {
	if !a.tls || !hangup.IsClosed(a.raw) {
		a.Begin(&AdmittedConn{
			healthCheckers: &g.healthCheckers,
			source:         clientAddressAndKind{a.address, a.kind},
			jumpedQueue:    a.jumpedQueue,
		})
		return true
	}
	g.mu.Lock()
	g.dropped++
	a.queue.credit++
	g.mu.Unlock()
	a.Close()
	return false
}

// dequeueDueConns removes the connections that may begin now, one of each kind after the other. If
// more is false, none is left, and runAdmitLoop must end.
func (g *Gate) dequeueDueConns(now time.Time, pause time.Duration) (due []*waitingConn, more bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for k, q := range g.queues {
		q.refillAdmissionCredit(now, k.pauseBetweenConns(pause))
		if q.isEmpty() && q.credit == maxBurstConns {
			delete(g.queues, k)
		}
	}
	for before := -1; before < len(due) && len(due) < admitBatchSize; {
		before, more = len(due), false
		for k, q := range g.queues {
			if a := q.nextToAdmit(k.pauseBetweenConns(pause) > 0); a != nil {
				g.removeWaitingConn(a)
				a.jumpedQueue = pause > 0 && k.isMonitorOrOutcome()
				due = append(due, a)
			}
			more = more || !q.isEmpty()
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
	g.closeConnsOlderThan(time.Now())
}
