package admission

import (
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"time"
)

const (
	maxSources = 4096
	// sourceTTL is how long a source's last request decides whether it is a health checker.
	sourceTTL = 10 * time.Minute
)

// clientAddressAndKind is a program that connects, as far as it can be known before its handshake.
type clientAddressAndKind struct {
	address netip.Addr
	kind    callerKind
}

// healthCheckerSet remembers the sources that only check this node's health or read its metrics,
// such as a kubelet or a load balancer. They may use the same TLS library as the callers that crowd
// the node.
type healthCheckerSet struct {
	mu   sync.Mutex // guards seen
	seen map[clientAddressAndKind]healthCheckerStatus
}

type healthCheckerStatus struct {
	calledAPI bool // it has sent more than health checks
	at        time.Time
}

func (cs *healthCheckerSet) contains(s clientAddressAndKind) bool {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	h, known := cs.seen[s]
	return known && !h.calledAPI && time.Since(h.at) < sourceTTL
}

// recordRequest remembers a source that has sent a health check. One that calls the API is kept
// only if it has also sent a health check, so that a large fleet does not fill the memory.
func (cs *healthCheckerSet) recordRequest(s clientAddressAndKind, calls bool) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	now := time.Now()
	h, known := cs.seen[s]
	if calls && !known || !calls && h.calledAPI && now.Sub(h.at) < sourceTTL {
		return
	}
	if cs.seen == nil {
		cs.seen = map[clientAddressAndKind]healthCheckerStatus{}
	}
	for other := range cs.seen {
		if known || len(cs.seen) < maxSources {
			break
		}
		delete(cs.seen, other) // a health checker is added again with its next request
	}
	cs.seen[s] = healthCheckerStatus{calls, now}
}

// AdmittedConn is a connection that was admitted. It may be nil, and is not safe for concurrent use.
type AdmittedConn struct {
	healthCheckers    *healthCheckerSet
	source            clientAddressAndKind
	probed, calledAPI bool
	jumpedQueue       bool
}

// MustCloseAfterRequest reports whether the connection must end after the current request. It was admitted before
// others because it seemed urgent, and must not stay to carry claims.
func (c *AdmittedConn) MustCloseAfterRequest() bool { return c != nil && c.jumpedQueue && c.calledAPI }

// RecordRequest records a request on the connection.
func (c *AdmittedConn) RecordRequest(r *http.Request) {
	if c == nil || c.calledAPI {
		return
	}
	// The project's clients probe nodes that they do not call yet.
	c.calledAPI = strings.HasPrefix(r.URL.Path, "/v1/") || strings.HasPrefix(r.UserAgent(), "onced")
	if c.calledAPI || !c.probed {
		c.probed = true
		c.healthCheckers.recordRequest(c.source, c.calledAPI)
	}
}
