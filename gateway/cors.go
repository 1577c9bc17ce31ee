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
	preflightTime    = time.Second
	preflightAge     = time.Minute
	preflightsKept   = 2000
	longestOrigin    = 300
	allowOrigin      = "Access-Control-Allow-Origin"
	allowCredentials = "Access-Control-Allow-Credentials"
)

// permission is what a service allows the pages of one origin. The zero value allows
// nothing.
type permission struct {
	origin      string
	credentials bool
}

func permissionOf(preflight *http.Response) permission {
	origin := preflight.Header.Get(allowOrigin)
	if preflight.StatusCode/100 != 2 || len(origin) > longestOrigin {
		return permission{}
	}
	return permission{origin, preflight.Header.Get(allowCredentials) == "true"}
}

func preflightKey(q *http.Request) [sha256.Size]byte {
	return sha256.Sum256([]byte(q.Host + "\n" + q.URL.EscapedPath() + "\n" + q.Header.Get("Origin")))
}

// sawPreflight remembers what the service has allowed in its answer to a browser.
func (g *Guard) sawPreflight(q *http.Request, res *http.Response) {
	if q.Method != http.MethodOptions {
		return
	}
	if p := permissionOf(res); p.origin != "" {
		g.preflights.put(preflightKey(q), p)
	}
}

// allowPage lets a web page read a refusal if it may read the answers of the service.
// Otherwise it would take a 409 for a network error.
func (g *Guard) allowPage(h http.Header, q *http.Request, rule *Rule) {
	if q.Header.Get("Origin") == "" || rule == nil || rule.pool == nil || h.Get(allowOrigin) != "" {
		return
	}
	h.Add("Vary", "Origin")
	p, known := g.preflights.get(preflightKey(q))
	if !known && (!g.rules.Load().paths || clean(q.URL.EscapedPath())) {
		p = g.preflight(q, rule)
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

// preflight asks the service what a browser would ask before it sends q.
func (g *Guard) preflight(q *http.Request, rule *Rule) permission {
	ctx, cancel := context.WithTimeout(q.Context(), preflightTime)
	defer cancel()
	ask := (&http.Request{
		Method: http.MethodOptions, URL: &url.URL{Path: q.URL.Path, RawPath: q.URL.RawPath},
		Header: http.Header{"Origin": {q.Header.Get("Origin")}, "Access-Control-Request-Method": {q.Method}},
	}).WithContext(ctx)
	rule.direct(&httputil.ProxyRequest{In: q, Out: ask})
	res, err := g.hop(rule, 0).RoundTrip(ask)
	if err != nil {
		return permission{}
	}
	res.Body.Close()
	p := permissionOf(res)
	if res.StatusCode < 500 {
		g.preflights.put(preflightKey(q), p)
	}
	return p
}
