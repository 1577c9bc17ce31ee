package plainhttp

import (
	"context"
	"net"
	"time"

	"github.com/onced/onced/internal/admission"
)

// admitNewConn gives a new connection a slot, and serves it as soon as it is admitted.
func (s *Server) admitNewConn(base context.Context, c net.Conn) {
	e := &connAwaitingAdmission{slot: connSlot{server: s, conn: c}, base: base}
	s.mu.Lock()
	hasSlot := s.acquireConnSlot(&e.slot)
	s.mu.Unlock()
	switch {
	case !hasSlot:
		_ = c.Close()
	case s.tls == nil && s.pauseBetweenNewConns() == 0:
		e.Begin(nil)
	default:
		s.gate.Enter(e)
	}
}

// maxUnpacedConns is the number of connections up to which new ones are never paced. If a node is
// overloaded by so few, its machine is slow, and to keep others out would not help.
const maxUnpacedConns = 64

func (s *Server) pauseBetweenNewConns() time.Duration {
	s.mu.Lock()
	served := s.served.Len()
	s.mu.Unlock()
	if s.Pause == nil || served <= maxUnpacedConns {
		return 0
	}
	return s.Pause()
}

// Admission returns how many new connections wait to be served, and how many have been closed
// after waiting in vain.
func (s *Server) Admission() (waiting int, dropped uint64) { return s.gate.Counts() }

// connAwaitingAdmission is a connection that has a slot, and is not served yet.
type connAwaitingAdmission struct {
	slot connSlot
	base context.Context
}

func (conn *connAwaitingAdmission) Conn() net.Conn { return conn.slot.conn }

func (conn *connAwaitingAdmission) Begin(visit *admission.AdmittedConn) {
	conn.slot.visit = visit
	if tcp, ok := conn.slot.conn.(*net.TCPConn); ok {
		_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true}) // the listener may have left that to us
	}
	c := newConn(conn.slot.server, conn.base, &conn.slot)
	if !c.server.trackConn(c) {
		c.cancel()
		conn.Close()
		return
	}
	go c.serve()
}

func (conn *connAwaitingAdmission) Close() {
	_ = conn.slot.conn.Close()
	conn.slot.release()
}
