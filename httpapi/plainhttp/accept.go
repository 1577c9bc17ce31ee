package plainhttp

import (
	"context"
	"net"
	"time"

	"github.com/onced/onced/internal/admission"
)

// accept gives a new connection a place, and serves it as soon as it is admitted.
func (s *Server) accept(base context.Context, c net.Conn) {
	e := &entrant{place: place{server: s, conn: c}, base: base}
	s.mu.Lock()
	placed := s.enter(&e.place)
	s.mu.Unlock()
	switch {
	case !placed:
		_ = c.Close()
	case s.tls == nil && s.pause() == 0:
		e.Begin(nil)
	default:
		s.gate.Enter(e)
	}
}

// fewCallers is the number of connections up to which new ones are never paced. If so few keep a
// node late, its machine is slow, and to keep others out would not help.
const fewCallers = 64

func (s *Server) pause() time.Duration {
	s.mu.Lock()
	served := s.served.Len()
	s.mu.Unlock()
	if s.Pause == nil || served <= fewCallers {
		return 0
	}
	return s.Pause()
}

// Admission returns how many new connections wait to be served, and how many have been closed
// after waiting in vain.
func (s *Server) Admission() (waiting int, dropped uint64) { return s.gate.Counts() }

// entrant is a connection that has a place, and is not served yet.
type entrant struct {
	place place
	base  context.Context
}

func (e *entrant) Conn() net.Conn { return e.place.conn }

func (e *entrant) Begin(visit *admission.Visit) {
	e.place.visit = visit
	if tcp, ok := e.place.conn.(*net.TCPConn); ok {
		_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true}) // the listener may have left that to us
	}
	c := newConn(e.place.server, e.base, &e.place)
	if !c.server.keep(c) {
		c.cancel()
		e.Close()
		return
	}
	go c.serve()
}

func (e *entrant) Close() {
	_ = e.place.conn.Close()
	e.place.free()
}
