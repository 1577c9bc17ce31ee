package gateway

import (
	"context"
	"net/http"
)

// ScanForUncertainKeys looks for uncertain keys once, as a running Probe does from time to time.
func (g *Guard) ScanForUncertainKeys(ctx context.Context) error {
	return g.prober.scanForUncertainKeys(ctx)
}

// IsProbing reports whether Probe has begun and has not ended.
func (g *Guard) IsProbing() bool {
	g.prober.mu.Lock()
	defer g.prober.mu.Unlock()
	return g.prober.ctx != nil
}

// LimitWaitingClaims sets how many claims may wait for the cluster, and how large their bodies may be.
func (g *Guard) LimitWaitingClaims(count, bytes int) {
	g.waiting.maxClaims, g.waiting.maxBytes = count, bytes
}

// WaitingClaims returns how many claims wait for the cluster.
func (g *Guard) WaitingClaims() int {
	g.waiting.mu.Lock()
	defer g.waiting.mu.Unlock()
	return g.waiting.all.count
}

// AddWaitingClaim counts as a claim that waits for the cluster, until leave is called. It returns nil if
// the claim is refused.
func (g *Guard) AddWaitingClaim(namespace string, size int) (leave func()) {
	if !g.waiting.tryAcquire(namespace, size) {
		return nil
	}
	return func() { g.waiting.release(namespace, size) }
}

// ProxyToHandler is Proxy with a handler in place of the upstream.
func (g *Guard) ProxyToHandler(service http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { g.serve(w, r, service, service, false) })
}

// The arguments of ExpectTimeout.
func SetRealClaimTimeout(t *guardTimeouts)   { t.claim = claimTimeout }
func SetRealWhoamiTimeout(t *guardTimeouts)  { t.whoami = whoamiTimeout }
func SetRealSettleTimeout(t *guardTimeouts)  { t.settle = settleWait }
func SetRealVerdictTimeout(t *guardTimeouts) { t.verdict = verdictWait }

// ExpectTimeout gives one timeout the product's value, for requests that must run into it. All
// others stay at nodetest.WaitLimit, and so does this one after done.
func (g *Guard) ExpectTimeout(of func(*guardTimeouts)) (done func()) {
	changed := newGuardTimeouts()
	of(changed)
	g.timeouts.Store(changed)
	return func() { g.timeouts.Store(newGuardTimeouts()) }
}

// AddPendingCommit counts as the commit of an early response that holds so many bytes, and never ends.
func (g *Guard) AddPendingCommit(bytes int64) { g.pendingCommits.tryAdd(bytes) }
