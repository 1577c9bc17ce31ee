// Package draining moves the callers of an HTTP server that is about to stop to other servers.
package draining

import (
	"context"
	"net"
	"net/http"
	"sync/atomic"
	"time"
)

// Connections makes responses close their connections, so that callers connect again and a load
// balancer can send them elsewhere. Its zero value closes none.
//
// http.Server.SetKeepAlivesEnabled(false) cannot do this: it closes idle connections at once, and
// loses requests that are on their way.
type Connections struct{ drain atomic.Pointer[drain] }

type drain struct {
	began time.Time
	delay time.Duration
}

// Begin starts to close connections. The server will stop after delay.
func (c *Connections) Begin(delay time.Duration) { c.drain.Store(&drain{time.Now(), delay}) }

// due reports whether a response closes a connection that was opened then. One that was opened
// during the drain lives for half of the delay. A caller without a load balancer comes straight
// back, and would otherwise cost a TLS handshake for every request.
func (d *drain) due(opened time.Time) bool {
	return opened.Before(d.began) || time.Since(opened) >= d.delay/2
}

// openedKey is the context key of the time at which a connection was opened.
type openedKey struct{}

// Of makes c apply to the connections of s. Call it before s starts.
func (c *Connections) Of(s *http.Server) {
	handler, connContext := s.Handler, s.ConnContext
	s.ConnContext = func(ctx context.Context, conn net.Conn) context.Context {
		if connContext != nil {
			ctx = connContext(ctx, conn)
		}
		return context.WithValue(ctx, openedKey{}, time.Now())
	}
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if d := c.drain.Load(); d != nil {
			if opened, _ := r.Context().Value(openedKey{}).(time.Time); d.due(opened) {
				w.Header().Set("Connection", "close")
			}
		}
		handler.ServeHTTP(w, r)
	})
}
