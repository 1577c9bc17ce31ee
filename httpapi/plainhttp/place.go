package plainhttp

import (
	"container/list"
	"net"
	"sync/atomic"
	"time"

	"github.com/onced/onced/internal/admission"
)

// place is a connection's share of MaxConns.
type place struct {
	server  *Server
	conn    net.Conn
	visit   *admission.Visit
	settled atomic.Bool // a complete request has arrived

	// idleSince is when the last response was sent, in Unix nanoseconds; or inCall, or replaced.
	idleSince atomic.Int64

	listed *list.Element // in server.silent, or in server.served once it is settled; guarded by server.mu
	taken  bool          // guarded by server.mu
}

const (
	inCall   = 0
	replaced = -1
	// idleSample is among how many idle connections the oldest is chosen, so that the
	// choice costs the same however many there are.
	idleSample = 64
)

// enter takes a place. If all are taken, it replaces the oldest connection without a
// complete request, or else an idle one. It returns false if all are in a call. s.mu must
// be held.
func (s *Server) enter(p *place) bool {
	if s.MaxConns > 0 && s.open >= s.MaxConns {
		old := s.replaceable()
		if old == nil {
			return false
		}
		s.leave(old)
		_ = old.conn.Close()
	}
	s.open++
	p.taken, p.listed = true, s.silent.PushBack(p)
	return true
}

// replaceable returns the connection to close for a new one, or nil. s.mu must be held.
func (s *Server) replaceable() *place {
	if first := s.silent.Front(); first != nil {
		return first.Value.(*place)
	}
	for {
		var oldest *place
		var since int64
		for left, idle := s.served.Len(), 0; left > 0 && idle < idleSample; left-- {
			p := s.served.Front().Value.(*place)
			s.served.MoveToBack(p.listed)
			if at := p.idleSince.Load(); at > inCall {
				if idle++; oldest == nil || at < since {
					oldest, since = p, at
				}
			}
		}
		if oldest == nil || oldest.idleSince.CompareAndSwap(since, replaced) {
			return oldest
		}
	}
}

// rest marks the connection as idle.
func (p *place) rest() { p.idleSince.CompareAndSwap(inCall, time.Now().UnixNano()) }

// work marks the connection as in a call. It returns false if it was replaced meanwhile:
// then the request must not be served, because nobody would get the response.
func (p *place) work() bool { return p.idleSince.Swap(inCall) != replaced }

// leave releases a place. It may be called more than once. s.mu must be held.
func (s *Server) leave(p *place) {
	if !p.taken {
		return
	}
	p.taken = false
	s.open--
	s.silent.Remove(p.listed) // a list ignores the elements of another
	s.served.Remove(p.listed)
}

// settle notes that a complete request has arrived.
func (p *place) settle() {
	if p.settled.Swap(true) {
		return
	}
	p.server.mu.Lock()
	defer p.server.mu.Unlock()
	if p.taken {
		p.server.silent.Remove(p.listed)
		p.listed = p.server.served.PushBack(p)
	}
}

func (p *place) free() {
	p.server.mu.Lock()
	defer p.server.mu.Unlock()
	p.server.leave(p)
}
