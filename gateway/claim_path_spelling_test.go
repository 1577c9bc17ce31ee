package gateway

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/onced/onced/gateway/internal/pathmatch"
)

// No text from a service or a caller makes a Location that names another host, or lets
// an escaped slash pass for a real one.
func FuzzPathRewritingAndMatching(f *testing.F) {
	for _, s := range []string{"/a", "//a", "/\\a", "/\t/a", "?a", "/a%2fb/", "/%", "/{a}/:b/<c>/*"} {
		f.Add(s)
	}
	set, err := buildRuleset([]Rule{{Path: "/a/{id}", Upstream: &url.URL{Scheme: "http", Host: "service.example"}}})
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, s string) {
		q := &http.Request{Method: "POST", URL: &url.URL{Path: s}, RequestURI: s}
		from := "http://service.example:80" + s
		if to := set.upstreamURLToGatewayPath(from, q, &set.rules[0]); to != from && (to[0] != '/' || strings.IndexAny(to[1:], "/\\\t") == 0) {
			t.Errorf("Location %q is rewritten to %q, want a path that cannot name another host", from, to)
		}
		if strings.Count(normalizePathEscapes(s), "/") != strings.Count(s, "/") {
			t.Errorf("normalizePathEscapes(%q) = %q, want the same number of slashes", s, normalizePathEscapes(s))
		}
		if set.matchWithStrippedPrefix(q) != nil && !set.mayGuardAmbiguousPath(q) {
			t.Errorf("path %q matches a rule, but mayGuardAmbiguousPath is false", s)
		}
		if shape := pathmatch.Parse(s, pathmatch.Extended); !shape.Covers(shape) {
			t.Errorf("path pattern %q does not cover itself", s)
		}
	})
}
