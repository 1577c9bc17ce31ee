package gateway

import (
	"context"
	"crypto/sha256"
	"net/http"
	"net/http/httputil"
	"net/url"
	"time"
)

const (
	preflightTimeout   = time.Second
	preflightCacheTTL  = time.Minute
	preflightCacheSize = 2000
	maxOriginLength    = 300
	allowOrigin        = "Access-Control-Allow-Origin"
	allowCredentials   = "Access-Control-Allow-Credentials"
)

// corsPermission is what a service allows the pages of one origin. The zero value allows
// nothing.
type corsPermission struct {
	origin      string
	credentials bool
}

func parseCORSPermission(preflight *http.Response) corsPermission {
	origin := preflight.Header.Get(allowOrigin)
	if preflight.StatusCode/100 != 2 || len(origin) > maxOriginLength {
		return corsPermission{}
	}
	return corsPermission{origin, preflight.Header.Get(allowCredentials) == "true"}
}

func preflightCacheKey(q *http.Request) [sha256.Size]byte {
	return sha256.Sum256([]byte(q.Host + "\n" + q.URL.EscapedPath() + "\n" + q.Header.Get("Origin")))
}

// cachePreflightResponse remembers what the service has allowed in its response to a browser.
func (g *Guard) cachePreflightResponse(q *http.Request, res *http.Response) {
	if q.Method != http.MethodOptions {
		return
	}
	if p := parseCORSPermission(res); p.origin != "" {
		g.preflightCache.put(preflightCacheKey(q), p)
	}
}

// addCORSHeaders lets a web page read a refusal if it may read the responses of the service.
// Otherwise it would take a 409 for a network error.
func (g *Guard) addCORSHeaders(h http.Header, q *http.Request, rule *Rule) {
	if q.Header.Get("Origin") == "" || rule == nil || rule.pool == nil || h.Get(allowOrigin) != "" {
		return
	}
	h.Add("Vary", "Origin")
	p, known := g.preflightCache.get(preflightCacheKey(q))
	if !known && (!g.rules.Load().dependsOnPath || isUnambiguousPath(q.URL.EscapedPath())) {
		p = g.sendCORSPreflight(q, rule)
	}
	if p.origin == "" {
		return
	}
	h.Set(allowOrigin, p.origin)
	h.Add("Access-Control-Expose-Headers", "Retry-After")
	if p.credentials {
		h.Set(allowCredentials, "true")
	}
}

// sendCORSPreflight asks the service what a browser would ask before it sends q.
func (g *Guard) sendCORSPreflight(q *http.Request, rule *Rule) corsPermission {
	ctx, cancel := context.WithTimeout(q.Context(), g.timeouts.Load().preflight)
	defer cancel()
	ask := (&http.Request{
		Method: http.MethodOptions, URL: &url.URL{Path: q.URL.Path, RawPath: q.URL.RawPath},
		Header: http.Header{"Origin": {q.Header.Get("Origin")}, "Access-Control-Request-Method": {q.Method}},
	}).WithContext(ctx)
	rule.setUpstreamURLAndForwardedHeaders(&httputil.ProxyRequest{In: q, Out: ask})
	res, err := g.upstreamTransport(rule, 0).RoundTrip(ask)
	if err != nil {
		return corsPermission{}
	}
	res.Body.Close()
	p := parseCORSPermission(res)
	if res.StatusCode < 500 {
		g.preflightCache.put(preflightCacheKey(q), p)
	}
	return p
}
