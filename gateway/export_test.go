package gateway

import (
	"context"
	"net/http"
)

// Search looks for uncertain keys once, as a running Probe does from time to time.
func (g *Guard) Search(ctx context.Context) error { return g.prober.scanForUncertainKeys(ctx) }

// LimitWaiting sets how many claims may wait for the cluster, and how large their bodies may be.
func (g *Guard) LimitWaiting(count, bytes int) {
	g.waiting.maxClaims, g.waiting.maxBytes = count, bytes
}

// Waiting returns how many claims wait for the cluster.
func (g *Guard) Waiting() int {
	g.waiting.mu.Lock()
	defer g.waiting.mu.Unlock()
	return g.waiting.all.count
}

// Occupy counts as a claim that waits for the cluster, until leave is called. It returns nil if
// the claim is refused.
func (g *Guard) Occupy(namespace string, size int) (leave func()) {
	if !g.waiting.tryAcquire(namespace, size) {
		return nil
	}
	return func() { g.waiting.release(namespace, size) }
}

// AsGateway is Proxy with a handler in place of the upstream.
func (g *Guard) AsGateway(service http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { g.serve(w, r, service, service, false) })
}

// The arguments of ExpectTimeout.
func OfClaim(t *guardTimeouts)      { t.claim = claimTimeout }
func OfWhoami(t *guardTimeouts)     { t.whoami = whoamiTimeout }
func OfSettlement(t *guardTimeouts) { t.settle = settleWait }
func OfVerdict(t *guardTimeouts)    { t.verdict = verdictWait }

// ExpectTimeout gives one timeout the product's value, for requests that must run into it. All
// others stay at nodetest.Limit, and so does this one after done.
func (g *Guard) ExpectTimeout(of func(*guardTimeouts)) (done func()) {
	changed := newGuardTimeouts()
	of(changed)
	g.timeouts.Store(changed)
	return func() { g.timeouts.Store(newGuardTimeouts()) }
}
