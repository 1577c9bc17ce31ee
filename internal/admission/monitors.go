package admission

import (
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"time"
)

const (
	mostSources = 4096
	// A source is what it last showed itself to be, for this long.
	sourceMemory = 10 * time.Minute
)

// source is a program that connects, as far as it can be known before its handshake.
type source struct {
	address netip.Addr
	kind    kind
}

// monitors remembers the sources that only check this node's health or read its metrics, such as a
// kubelet or a load balancer. They may use the same TLS library as the callers that crowd the node.
type monitors struct {
	mu   sync.Mutex // guards seen
	seen map[source]habit
}

type habit struct {
	calls bool // it has sent other requests too
	at    time.Time
}

func (m *monitors) has(s source) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	h, known := m.seen[s]
	return known && !h.calls && time.Since(h.at) < sourceMemory
}

// note remembers a source that has probed. Of the others it keeps only those that have probed too,
// so that a large fleet does not fill the memory.
func (m *monitors) note(s source, calls bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	h, known := m.seen[s]
	if calls && !known || !calls && h.calls && now.Sub(h.at) < sourceMemory {
		return
	}
	if m.seen == nil {
		m.seen = map[source]habit{}
	}
	for other := range m.seen {
		if known || len(m.seen) < mostSources {
			break
		}
		delete(m.seen, other) // a monitor is back with its next probe
	}
	m.seen[s] = habit{calls, now}
}

// Visit is a connection that was admitted. It may be nil, and is not safe for concurrent use.
type Visit struct {
	monitors      *monitors
	source        source
	probed, calls bool
	overtook      bool
}

// Brief reports whether the connection must end after the current request. It was admitted before
// others because of what it seemed to be, and must not stay to carry claims.
func (v *Visit) Brief() bool { return v != nil && v.overtook && v.calls }

// Request takes note of a request on the connection.
func (v *Visit) Request(r *http.Request) {
	if v == nil || v.calls {
		return
	}
	// The project's clients probe nodes that they do not call yet.
	v.calls = strings.HasPrefix(r.URL.Path, "/v1/") || strings.HasPrefix(r.UserAgent(), "onced")
	if v.calls || !v.probed {
		v.probed = true
		v.monitors.note(v.source, v.calls)
	}
}
