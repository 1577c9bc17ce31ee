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

// absolute splits a URL into scheme, host and the rest. Unlike url.Parse it takes the
// badly escaped paths that services send and clients follow.
var absolute = regexp.MustCompile(`^(?i)(?:(https?):)?//(?:[^/?#]*@)?([^/?#]*)(.*)$`)

// relocate turns the URL of an upstream into the gateway's path for it. A client that
// followed the URL would go round the gateway, and each of its retries would run. q is
// the caller's request, and own is its rule.
func (s *ruleset) relocate(location string, q *http.Request, own *Rule) string {
	if !strings.Contains(location, "//") {
		return location
	}
	m := absolute.FindStringSubmatch(location)
	if m == nil || strings.EqualFold(m[2], q.Host) {
		return location
	}
	to := &url.URL{Scheme: strings.ToLower(m[1]), Host: m[2]}
	upstreams := slices.Clone(own.Upstreams)
	for i := range s.rules {
		upstreams = append(upstreams, s.rules[i].Upstreams...)
	}
	for _, u := range upstreams {
		if path, ok := belowBase(m[3], u); ok && sameHost(to, u) {
			return path
		}
	}
	return location
}

// relocate keeps the Location of an upstream's answer from leading round the gateway.
func (g *Guard) relocate(res *http.Response) {
	rule, lines := ruleOf(res.Request), res.Header["Location"]
	for i, location := range lines {
		lines[i] = g.rules.Load().relocate(location, received(res.Request), rule)
		// A router's redirect has the base path in it, which the gateway would add again.
		if path, ok := belowBase(location, rule.Upstream); ok && basePath(rule.Upstream) != "" && upstream.CallOf(res.Request.Context()) != nil &&
			slashRedirect(received(res.Request), res.StatusCode, path) {
			lines[i] = path
		}
	}
}

// belowBase removes the base path of an upstream from a reference. The result never
// starts like the name of a host.
func belowBase(reference string, upstream *url.URL) (path string, ok bool) {
	rest, ok := strings.CutPrefix(reference, basePath(upstream))
	return "/" + strings.TrimLeft(rest, "/\\\t"), ok && (rest == "" || strings.ContainsAny(rest[:1], "/?#"))
}

func basePath(upstream *url.URL) string { return strings.TrimSuffix(upstream.EscapedPath(), "/") }

// sameHost compares host and port. The scheme only supplies a missing port: behind a
// proxy that ends TLS, a service writes https before its own address.
func sameHost(a, b *url.URL) bool {
	port := func(u *url.URL) string {
		if u.Scheme == "https" {
			return cmp.Or(u.Port(), "443")
		}
		return cmp.Or(u.Port(), "80")
	}
	return strings.EqualFold(a.Hostname(), b.Hostname()) && (a.Port() == b.Port() || port(a) == port(b))
}
