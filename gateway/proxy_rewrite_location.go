package gateway

import (
	"cmp"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/onced/onced/gateway/internal/upstream"
)

// absoluteURL splits a URL into scheme, host and the rest. Unlike url.Parse it takes the
// badly escaped paths that services send and clients follow.
var absoluteURL = regexp.MustCompile(`^(?i)(?:(https?):)?//(?:[^/?#]*@)?([^/?#]*)(.*)$`)

// upstreamURLToGatewayPath turns the URL of an upstream into the gateway's path for it. A client that
// followed the URL would bypass the gateway, and each of its retries would run. q is
// the caller's request, and own is its rule.
func (rs *ruleset) upstreamURLToGatewayPath(location string, q *http.Request, own *Rule) string {
	if !strings.Contains(location, "//") {
		return location
	}
	m := absoluteURL.FindStringSubmatch(location)
	if m == nil {
		return location
	}
	if strings.EqualFold(m[2], q.Host) {
		// A service that gets the caller's Host still writes its base path, which the gateway would add again.
		if own.PreserveHost && own.Upstream != nil && basePath(own.Upstream) != "" {
			if path, ok := stripBasePath(m[3], own.Upstream); ok {
				return path
			}
		}
		return location
	}
	to := &url.URL{Scheme: strings.ToLower(m[1]), Host: m[2]}
	upstreams := slices.Clone(own.Upstreams)
	for i := range rs.rules {
		upstreams = append(upstreams, rs.rules[i].Upstreams...)
	}
	for _, u := range upstreams {
		if path, ok := stripBasePath(m[3], u); ok && sameHostAndPort(to, u) {
			return path
		}
	}
	return location
}

// rewriteLocationHeader keeps the Location of an upstream's response from leading the client past the gateway.
func (g *Guard) rewriteLocationHeader(res *http.Response) {
	rule, lines := ruleFromRequestContext(res.Request), res.Header["Location"]
	for i, location := range lines {
		lines[i] = g.rules.Load().upstreamURLToGatewayPath(location, inboundRequestOf(res.Request), rule)
		// A router's redirect has the base path in it, which the gateway would add again.
		if path, ok := stripBasePath(location, rule.Upstream); ok && basePath(rule.Upstream) != "" &&
			upstream.GuardedCallFromContext(res.Request.Context()) != nil &&
			isTrailingSlashRedirect(inboundRequestOf(res.Request), res.StatusCode, path) {
			lines[i] = path
		}
	}
}

// stripBasePath removes the base path of an upstream from a reference. The result never
// starts like the name of a host.
func stripBasePath(reference string, upstream *url.URL) (path string, ok bool) {
	rest, ok := strings.CutPrefix(reference, basePath(upstream))
	return "/" + strings.TrimLeft(rest, "/\\\t"), ok && (rest == "" || strings.ContainsAny(rest[:1], "/?#"))
}

func basePath(upstream *url.URL) string { return strings.TrimSuffix(upstream.EscapedPath(), "/") }

// sameHostAndPort compares host and port. The scheme only supplies a missing port: behind a
// proxy that ends TLS, a service writes https before its own address.
func sameHostAndPort(a, b *url.URL) bool {
	port := func(u *url.URL) string {
		if u.Scheme == "https" {
			return cmp.Or(u.Port(), "443")
		}
		return cmp.Or(u.Port(), "80")
	}
	return strings.EqualFold(a.Hostname(), b.Hostname()) && (a.Port() == b.Port() || port(a) == port(b))
}
