// Package plainhttp serves HTTP/1.1 to programs. A program sends the same plain request over and
// over on a connection that it keeps open. plainhttp reads such requests into reused memory, calls
// the handler, and sends the response in one write. net/http spends more on this than the rest of
// the call costs.
//
// It is not a second HTTP server. When a connection sends anything that is not plain, it is handed
// to net/http for good, with everything that was read of it. That includes other methods, most
// queries, escapes, chunks, upgrades and everything malformed (see plainRequest.parse). So each
// request is read in only one way, and only net/http refuses requests.
package plainhttp

import (
	"container/list"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/onced/onced/internal/admission"
	"github.com/onced/onced/internal/handshake"
)

// Server serves the plain connections of a listener. All others are served by an
// http.Server, whose handler, limits and contexts apply to both.
type Server struct {
	// PlaintextToo also accepts callers without TLS if there is a TLSConfig. It must be
	// set before Serve.
	PlaintextToo bool
	// MaxConns is the largest number of open connections; 0: no limit. A new connection
	// replaces the oldest one that has not sent a complete request, or else an idle one.
	// If all are in a call, the new connection is closed. MaxConns must be set before Serve.
	MaxConns int
	// Streams are paths whose responses are sent while they are written. Only net/http can do that,
	// so it serves them. Streams must be set before Serve.
	Streams []string
	// Pause returns the time between two new connections of one kind of caller; 0 or nil: no
	// limit. Open connections are not affected. Pause must be set before Serve.
	Pause func() time.Duration
	// BeforeRequest and BeforeResponse may delay a call while the processors are needed for
	// other work. They may be nil, and must be set before Serve.
	BeforeRequest, BeforeResponse func(path string)

	http    *http.Server
	handler http.Handler
	tls     *tls.Config // nil: no TLS. net/http sets a TLSConfig of its own on its server

	handshakes handshake.Limiter
	gate       admission.Gate

	closing atomic.Bool // set with mu held; read for each response

	largeBufferBytes atomic.Int64 // bytes of the read buffers that are larger than maxIdleBufferSize

	watchPaused  atomic.Bool   // runDisconnectWatchLoop is waiting for callStarted
	callStarted  chan struct{} // the next call sends to it
	connsToCheck []*conn       // reused by watchLongCallsForDisconnect

	mu                 sync.Mutex // guards all below
	conns              map[*conn]bool
	open               int       // connections, including those of net/http
	silent             list.List // of *connSlot: connections without a complete request, oldest first
	served             list.List // of *connSlot: all others
	tlsFailureLoggedAt time.Time
	listener           net.Listener
	handover           *netHTTPHandoverListener
	drained            chan struct{} // closed when closing is set and no connection is left
}

// New returns a server that has not been started. The settings of s must not change any
// more, and only the Server may start and stop it. If s has a TLSConfig, which must not
// offer HTTP/2, callers use TLS.
func New(s *http.Server) *Server {
	x := &Server{
		http:        s,
		handler:     s.Handler,
		tls:         s.TLSConfig,
		conns:       map[*conn]bool{},
		drained:     make(chan struct{}),
		callStarted: make(chan struct{}, 1),
	}
	x.gate.Pause, x.gate.AwaitHandshakes, x.gate.Patience = x.pauseBetweenNewConns, x.handshakes.AwaitIdle, s.ReadHeaderTimeout
	configureNetHTTPForHandover(s)
	return x
}

// Serve accepts connections until the server is shut down or closed, and then returns
// http.ErrServerClosed. It must be called only once.
func (s *Server) Serve(l net.Listener) error {
	s.mu.Lock()
	if s.closing.Load() {
		s.mu.Unlock()
		_ = l.Close()
		return http.ErrServerClosed
	}
	s.listener, s.handover = l, newNetHTTPHandoverListener(l.Addr())
	s.mu.Unlock()

	base := context.Background()
	if s.http.BaseContext != nil {
		base = s.http.BaseContext(l)
	}
	base = context.WithValue(base, http.ServerContextKey, s.http)
	go func() { _ = s.http.Serve(s.handover) }()
	go s.runDisconnectWatchLoop()

	pause := time.Duration(0)
	for {
		c, err := l.Accept()
		if err != nil {
			if s.closing.Load() {
				return http.ErrServerClosed
			}
			if errors.Is(err, net.ErrClosed) {
				return err
			}
			pause = min(max(5*time.Millisecond, 2*pause), time.Second)
			s.logf("plainhttp: accept: %v; again in %v", err, pause) // usually there are no file descriptors left
			time.Sleep(pause)
			continue
		}

		pause = 0
		s.admitNewConn(base, c)
	}
}

// Shutdown stops accepting connections, closes idle ones and waits until all calls in progress have
// sent their responses. If ctx ends first, it returns the error of ctx.
func (s *Server) Shutdown(ctx context.Context) error {
	for _, c := range s.beginShutdown() {
		c.closeIfIdle()
	}
	err := s.http.Shutdown(ctx)
	select {
	case <-s.drained:
	case <-ctx.Done():
		return ctx.Err()
	}
	return err
}

// Close closes all connections at once.
func (s *Server) Close() error {
	for _, c := range s.beginShutdown() {
		_ = c.raw.Close()
	}
	return s.http.Close()
}

// beginShutdown starts the shutdown and returns the remaining connections.
func (s *Server) beginShutdown() (left []*conn) {
	s.gate.Close()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closing.Swap(true) {
		if s.listener != nil {
			_ = s.listener.Close()
			_ = s.handover.Close()
		}
		if len(s.conns) == 0 {
			close(s.drained)
		}
	}
	for c := range s.conns {
		left = append(left, c)
	}
	return left
}

func (s *Server) trackConn(c *conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing.Load() {
		return false
	}
	s.conns[c] = true
	return true
}

func (s *Server) untrackConn(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
	if s.closing.Load() && len(s.conns) == 0 {
		close(s.drained)
	}
}

// hangupWatchInterval is how often runDisconnectWatchLoop checks the calls. A call that has lasted this
// long at the next check gets a watcher for its caller, so that is after one to two periods. Where
// the kernel is asked right before a claim is logged, a watcher only ends a long wait. A short
// period would there give each call of a slow node a goroutine, and make the node slower still.
var hangupWatchInterval = func() time.Duration {
	if runtime.GOOS == "linux" {
		return 500 * time.Millisecond
	}
	return 25 * time.Millisecond
}()

// runDisconnectWatchLoop starts to watch the callers of long calls. Most calls end sooner and cost
// nothing. If there are no calls, the loop pauses: on an idle node its ticks caused a quarter of
// all wake-ups.
func (s *Server) runDisconnectWatchLoop() {
	t := time.NewTicker(hangupWatchInterval)
	defer t.Stop()
	for {
		select {
		case <-t.C:
		case <-s.drained: // even the last calls are watched
			return
		}
		if s.watchLongCallsForDisconnect() {
			continue
		}
		s.watchPaused.Store(true)
		if !s.watchLongCallsForDisconnect() { // a call that began just before may not have seen watchPaused
			select {
			case <-s.callStarted:
			case <-s.drained:
				return
			}
		}
		s.watchPaused.Store(false)
	}
}

// watchLongCallsForDisconnect checks every connection, and reports whether a call is in progress.
func (s *Server) watchLongCallsForDisconnect() (calls bool) {
	s.mu.Lock()
	for c := range s.conns {
		s.connsToCheck = append(s.connsToCheck, c)
	}
	s.mu.Unlock()
	now := time.Now()
	for _, c := range s.connsToCheck {
		calls = c.watchLongCallForDisconnect(now) || calls
	}
	clear(s.connsToCheck)
	s.connsToCheck = s.connsToCheck[:0]
	return calls
}

// wakeDisconnectWatchLoop ends the pause of runDisconnectWatchLoop when a call begins.
func (s *Server) wakeDisconnectWatchLoop() {
	if s.watchPaused.Load() {
		select {
		case s.callStarted <- struct{}{}:
		default:
		}
	}
}

// logTLSHandshakeFailure logs a failed TLS handshake. Many of them produce a single line.
func (s *Server) logTLSHandshakeFailure(remote net.Addr, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now := time.Now(); now.Sub(s.tlsFailureLoggedAt) > 10*time.Second {
		s.tlsFailureLoggedAt = now
		s.logf("plainhttp: TLS handshake with %s failed (logged at most every 10 s): %v", remote, err)
	}
}

func (s *Server) logf(format string, args ...any) {
	if s.http.ErrorLog != nil {
		s.http.ErrorLog.Printf(format, args...)
	}
}
