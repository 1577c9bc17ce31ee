package gateway

import (
	"cmp"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/onced/onced/idem"
)

// This file decides about paths that a service may read in another way than the guard.

var (
	pathParameters = regexp.MustCompile(`;[^/]*|\x00.*`)
	leadingHost    = regexp.MustCompile(`^//+[^/]*`) // to a parser of URLs, //a/pay is /pay at the host a
	needsEscape    = regexp.MustCompile(`[^\w.~!$&'()*+,;=:@/%\[\]-]`)
	pathTraversal  = regexp.MustCompile(`(^|/)\.\.?(/|$)|[\\\x00]`)
)

// isUnambiguousPath reports whether a path has only one spelling, so that the service cannot read
// it as another path.
func isUnambiguousPath(escaped string) bool {
	lower := strings.ToLower(escaped)
	for _, bad := range []string{"//", "/./", "/../", "\\", "%2f", "%5c", "%2e", "%00", ";"} {
		if strings.Contains(lower, bad) {
			return false
		}
	}
	return !strings.HasSuffix(lower, "/.") && !strings.HasSuffix(lower, "/..")
}

// hasAmbiguousPath reports whether the path of q leaves a doubt that rule, which may be nil, is the right one.
func (rs *ruleset) hasAmbiguousPath(q *http.Request, rule *Rule) bool {
	if !rs.dependsOnPath {
		return false
	}
	return rs.isGuardedWithoutFinalSpace(q, rule) ||
		!isUnambiguousPath(q.URL.EscapedPath()) && !rs.isUnguardedInEveryReading(q, rule)
}

// isGuardedWithoutFinalSpace reports whether q escapes a guard only by white space at the end of its path. Routers
// that end their patterns with $ ignore a line feed there, as Starlette 0.50 does.
func (rs *ruleset) isGuardedWithoutFinalSpace(q *http.Request, rule *Rule) bool {
	trimmed := strings.TrimSpace(q.URL.Path)
	return trimmed != q.URL.Path && !rule.guardsMethodOrOverride(q) && rs.matchRule(q, trimmed).guardsMethodOrOverride(q)
}

// keepEscapesIfUnguarded keeps the %2F in a path that also has a character such as |, which browsers do not escape.
// net/url would decode it then. A guarded request must stay as it is, because its operation is stored.
func (rs *ruleset) keepEscapesIfUnguarded(q *http.Request, rule *Rule) *http.Request {
	if !needsEscape.MatchString(q.URL.RawPath) {
		return q
	}
	kept := q.Clone(q.Context())
	kept.URL.RawPath = needsEscape.ReplaceAllStringFunc(q.URL.RawPath, url.PathEscape)
	if !rs.isUnguardedInEveryReading(kept, rule) {
		return q
	}
	return kept
}

// isUnguardedInEveryReading reports whether q is a GET or HEAD that the route /* passes, however its path is read.
func (rs *ruleset) isUnguardedInEveryReading(q *http.Request, rule *Rule) bool {
	if q.Method != http.MethodGet && q.Method != http.MethodHead {
		return false
	}
	if rule == nil || !rule.matchesAllPaths() || rule.guardsMethodOrOverride(q) {
		return false
	}

	// A service may drop a host or parameters before it decodes the path.
	var readings []string
	for _, sent := range []string{q.URL.EscapedPath(), originalRequestURL(q).EscapedPath()} {
		for _, local := range []string{sent, withoutLeadingHost(sent)} {
			for _, escaped := range []string{local, pathParameters.ReplaceAllString(local, "")} {
				decoded, _ := url.PathUnescape(escaped) // EscapedPath is always valid
				readings = append(readings, normalizePathEscapes(escaped), decoded, withoutLeadingHost(decoded))
			}
		}
	}
	slices.Sort(readings)

	return !slices.ContainsFunc(addRouterReadings(slices.Compact(readings)), func(p string) bool {
		return pathTraversal.MatchString(p) || rs.matchRule(q, p) != rule
	})
}

func withoutLeadingHost(p string) string { return cmp.Or(leadingHost.ReplaceAllString(p, ""), "/") }

// mayGuardAmbiguousPath reports whether some router could take an ambiguous path for a guarded one.
func (rs *ruleset) mayGuardAmbiguousPath(q *http.Request) bool {
	return rs.findRuleForAmbiguousPath(q) != nil
}

// findRuleForAmbiguousPath returns a rule that guards q as some router reads its path, or nil.
func (rs *ruleset) findRuleForAmbiguousPath(q *http.Request) *Rule {
	if !slices.ContainsFunc(rs.rules, func(r Rule) bool { return r.guardsMethodOrOverride(q) }) {
		return nil
	}
	sent := originalRequestURL(q)
	readings := addRouterReadings([]string{
		q.URL.Path, normalizePathEscapes(q.URL.EscapedPath()), sent.Path, normalizePathEscapes(sent.EscapedPath()),
	})
	for _, p := range readings {
		if r := rs.matchRule(q, p); r.guardsMethodOrOverride(q) {
			return r
		}
	}
	return nil
}

// addRouterReadings adds the paths that routers take the given ones for.
func addRouterReadings(readings []string) []string {
	for _, read := range []func(string) string{
		func(p string) string { return strings.ReplaceAll(p, `\`, "/") },
		func(p string) string { return pathParameters.ReplaceAllString(p, "") },
		func(p string) string { before, _, _ := strings.Cut(p, ";"); return before },
		func(p string) string { return (&url.URL{}).ResolveReference(&url.URL{Path: p}).Path },
		func(p string) string { return path.Clean("/" + p) },
		func(p string) string { return strings.TrimSuffix(p, "/") + "/" },
	} {
		for _, p := range readings {
			if other := read(p); !slices.Contains(readings, other) {
				readings = append(readings, other)
			}
		}
	}
	return readings
}

func newAmbiguousPathError() *idem.Error {
	return &idem.Error{
		Code: idem.CodeInvalidRequest,
		Detail: "the path has more than one spelling: " +
			"send it without //, /./, /../, ;, \\ and encoded separators, and without white space at its end",
	}
}
