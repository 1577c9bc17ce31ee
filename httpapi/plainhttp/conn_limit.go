package plainhttp

import (
	"container/list"
	"net"
	"sync/atomic"
	"time"

	"github.com/onced/onced/internal/admission"
)

// connSlot is one of the MaxConns slots, held by an open connection.
type connSlot struct {
	server         *Server
	conn           net.Conn
	visit          *admission.AdmittedConn
	hasSentRequest atomic.Bool // a complete request has arrived

	// idleSince is when the last response was sent, in Unix nanoseconds; or inCall, or evicted.
	idleSince atomic.Int64

	element *list.Element // in server.silent, or in server.served once it has sent a request; guarded by server.mu
	taken   bool          // guarded by server.mu
}

const (
	inCall  = 0
	evicted = -1
	// idleSampleSize is the number of idle connections among which the oldest is evicted, so that
	// the choice costs the same however many there are.
	idleSampleSize = 64
)

// acquireConnSlot takes a slot. If all are taken, it evicts the oldest connection without a
// complete request, or else an idle one. It returns false if all are in a call. s.mu must be held.
func (s *Server) acquireConnSlot(p *connSlot) bool {
	if s.MaxConns > 0 && s.open >= s.MaxConns {
		old := s.pickConnToEvict()
		if old == nil {
			return false
		}
		s.releaseConnSlotLocked(old)
		_ = old.conn.Close()
	}
	s.open++
	p.taken, p.element = true, s.silent.PushBack(p)
	return true
}

// pickConnToEvict returns the connection to close for a new one, or nil. s.mu must be held.
func (s *Server) pickConnToEvict() *connSlot {
	if first := s.silent.Front(); first != nil {
		return first.Value.(*connSlot)
	}
	for {
		var oldest *connSlot
		var since int64
		for left, idle := s.served.Len(), 0; left > 0 && idle < idleSampleSize; left-- {
			p := s.served.Front().Value.(*connSlot)
			s.served.MoveToBack(p.element)
			if at := p.idleSince.Load(); at > inCall {
				if idle++; oldest == nil || at < since {
					oldest, since = p, at
				}
			}
		}
		if oldest == nil || oldest.idleSince.CompareAndSwap(since, evicted) {
			return oldest
		}
	}
}

func (s *connSlot) markIdle() { s.idleSince.CompareAndSwap(inCall, time.Now().UnixNano()) }

// tryMarkBusy marks the connection as in a call. It returns false if it was evicted meanwhile: then
// the request must not be served, because nobody would get the response.
func (s *connSlot) tryMarkBusy() bool { return s.idleSince.Swap(inCall) != evicted }

// releaseConnSlotLocked releases a slot. It may be called more than once. s.mu must be held.
func (s *Server) releaseConnSlotLocked(p *connSlot) {
	if !p.taken {
		return
	}
	p.taken = false
	s.open--
	s.silent.Remove(p.element) // a list ignores the elements of another
	s.served.Remove(p.element)
}

func (s *connSlot) markFirstRequestReceived() {
	if s.hasSentRequest.Swap(true) {
		return
	}
	s.server.mu.Lock()
	defer s.server.mu.Unlock()
	if s.taken {
		s.server.silent.Remove(s.element)
		s.element = s.server.served.PushBack(s)
	}
}

func (s *connSlot) release() {
	s.server.mu.Lock()
	defer s.server.mu.Unlock()
	s.server.releaseConnSlotLocked(s)
}
