package upstream

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/onced/onced/internal/pki"
)

// Service says how the instances of one service are reached.
type Service struct {
	URLs      []*url.URL    // base URLs, all with the same path
	ReadyPath string        // path of the readiness check; "": there is none
	Idle      time.Duration // how long an unused connection is kept; below zero: not at all
	TLS       pki.Files     // the authority and the client certificate for https URLs
}

// Fleet is the instances of all pools. What is known of them outlasts a change of pools.
type Fleet struct {
	direct    *transport
	log       *slog.Logger
	lookup    func(ctx context.Context, network, host string) ([]netip.Addr, error)
	following sync.WaitGroup

	mu      sync.Mutex // guards all below
	known   map[targetID]*target
	pools   []*Pool
	watched bool
}

// targetID is what two services must have in common to share instances and connections.
type targetID struct {
	url, readyPath string
	tls            pki.Files
}

// NewFleet returns a Fleet without instances.
func NewFleet(log *slog.Logger) *Fleet {
	return &Fleet{direct: newTransport(dialer{}), log: log, lookup: net.DefaultResolver.LookupNetIP}
}

// RoundTrip sends a request to the host that it names, which need not be an instance.
func (f *Fleet) RoundTrip(req *http.Request) (*http.Response, error) {
	return f.direct.once(req, DefaultIdle)
}

// NewPool returns the pool of a service, which can be used once it is adopted. It fails
// if the files of Service.TLS cannot be used.
func (f *Fleet) NewPool(s Service) (*Pool, error) {
	var certificates *pki.Source
	if s.TLS != (pki.Files{}) {
		var err error
		if certificates, err = pki.Open(s.TLS, nil, f.log); err != nil {
			return nil, err
		}
	}
	p := &Pool{idle: s.Idle}
	for _, u := range s.URLs {
		id := targetID{strings.TrimSuffix(u.String(), "/"), s.ReadyPath, s.TLS}
		p.targets = append(p.targets, newTarget(f, id, u, certificates))
	}
	return p, nil
}

// Adopt replaces the pools of the Fleet. It forgets the instances that none of them has.
func (f *Fleet) Adopt(pools []*Pool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	known := map[targetID]*target{}
	for _, p := range pools {
		for i, t := range p.targets {
			t = cmp.Or(known[t.id], f.known[t.id], t)
			known[t.id], p.targets[i] = t, t
			t.watch(f.watched)
		}
	}
	for id, t := range f.known {
		if known[id] == nil {
			t.watch(false)
			t.closeIdle()
		}
	}
	f.known, f.pools = known, pools
}

// Watch starts or ends the work in the background: name look-ups, readiness checks, and
// connects to instances that have failed.
func (f *Fleet) Watch(on bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.watched = on
	for _, t := range f.known {
		t.watch(on)
	}
	if !on {
		f.following.Wait()
	}
}

// CloseIdle closes unused connections.
func (f *Fleet) CloseIdle() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.direct.closeIdle()
	for _, t := range f.known {
		t.closeIdle()
	}
}

// Up reports for each base URL whether one of its instances is up: it passes the
// readiness check, and the last try to connect to it has not failed.
func (f *Fleet) Up() map[string]bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	up := map[string]bool{}
	for id, t := range f.known {
		others, seen := up[id.url]
		up[id.url] = (others || !seen) && t.up()
	}
	return up
}
