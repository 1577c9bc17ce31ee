package gateway

import (
	"cmp"
	"log/slog"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
)

// changing are the methods that a rule guards by default.
var changing = []string{http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete}

// shape is the path of a rule, split into segments.
type shape struct {
	segments []string // anySegment stands for a placeholder
	below    bool     // the path ends in /*
}

const anySegment = "/" // which no real segment can be

var (
	placeholder = regexp.MustCompile(`^(\{[^{}]+(\{[0-9,]+\}[^{}]*)*\}|:\w+|<[^<>]+>)$`)
	// restOfPath matches a last segment that routers take for all that follows.
	restOfPath = regexp.MustCompile(`/(\*|\{\w+(\.\.\.|:path)\}|<path:\w+>)$`)
)

func shapeOf(route string) shape {
	fixed := restOfPath.ReplaceAllString(route, "")
	s := shape{below: fixed != route}
	s.segments = strings.Split(strings.TrimSuffix(strings.TrimSuffix(fixed, "{$}"), "/"), "/")
	for i, segment := range s.segments {
		if placeholder.MatchString(segment) {
			s.segments[i] = anySegment
		}
	}
	return s
}

// begins reports whether segments start with those of s.
func (s shape) begins(segments []string) bool {
	return len(segments) >= len(s.segments) && slices.EqualFunc(s.segments, segments[:len(s.segments)], func(want, got string) bool {
		return want == anySegment && got != "" || strings.EqualFold(want, got)
	})
}

// fits reports whether the segments of a request's path have this shape.
func (s shape) fits(segments []string) bool {
	if !s.begins(segments) {
		return false
	}
	rest := segments[len(s.segments):]
	if s.below {
		return len(rest) > 0
	}
	return len(rest) == 0 || len(rest) == 1 && rest[0] == ""
}

// example returns a path of this shape that no narrower route has.
func (s shape) example() string {
	segments := slices.Clone(s.segments)
	if s.below {
		segments = append(segments, anySegment, anySegment)
	}
	for i := range segments {
		if segments[i] == anySegment {
			segments[i] = "?"
		}
	}
	return cmp.Or(strings.Join(segments, "/"), "/")
}

// covers reports whether the paths of o are paths of s.
func (s shape) covers(o shape) bool {
	return s.begins(o.segments) && (s.below || !o.below && len(o.segments) == len(s.segments))
}

func (s shape) wider(o shape) bool { return s.covers(o) && !o.covers(s) }

// match returns the rule for a request with this path, or nil.
//
// The first rule whose text matches keeps the methods that it names. That must never
// change: a request that moves to another rule may get another key or namespace, and
// then its retry runs again. All other requests go by the narrowest rule that fits.
func (s *ruleset) match(q *http.Request, path string) *Rule {
	var literal, narrowest *Rule
	for i := range s.rules {
		if s.rules[i].matches(path) {
			literal = &s.rules[i]
			break
		}
	}
	if !s.paths || literal != nil && literal.Mode == Enforce && literal.names(q.Method) {
		return literal
	}
	segments := strings.Split(path, "/")
	for i := range s.rules {
		if r := &s.rules[i]; r.shape.fits(segments) && (narrowest == nil || narrowest.shape.wider(r.shape)) {
			narrowest = r
		}
	}
	if narrowest == nil || literal != nil && !literal.concerns(q) && !narrowest.concerns(q) {
		return literal
	}
	return narrowest
}

// mounted is match for a middleware, whose rules may include a prefix that
// http.StripPrefix has removed from the request.
func (s *ruleset) mounted(q *http.Request) *Rule {
	inner := s.match(q, q.URL.Path)
	if inner.concerns(q) {
		return inner
	}
	sent := sentURL(q).Path
	prefix, stripped := strings.CutSuffix(sent, q.URL.Path)
	if !stripped || prefix == "" {
		return inner
	}
	if outer := s.match(q, sent); outer.concerns(q) && (inner == nil || inner.all() || shapeOf(prefix+inner.Path).wider(outer.shape)) {
		return outer
	}
	return inner
}

// sentURL returns the URL of a request as the server received it.
func sentURL(q *http.Request) *url.URL {
	if u, err := url.ParseRequestURI(q.RequestURI); err == nil {
		return u
	}
	return q.URL
}

// concerns reports whether the rule, which may be nil, guards the method of a request or
// one that a header puts in its place.
func (r *Rule) concerns(q *http.Request) bool {
	return r != nil && (r.takes(q) || r.overridden(q) != "")
}

var pathParameters = regexp.MustCompile(`;[^/]*|\x00.*`)

// mayGuard reports whether some router could take an ambiguous path for a guarded one.
func (s *ruleset) mayGuard(q *http.Request) bool {
	if !slices.ContainsFunc(s.rules, func(r Rule) bool { return r.concerns(q) }) {
		return false
	}
	sent := sentURL(q)
	readings := []string{q.URL.Path, unescaped(q.URL.EscapedPath()), sent.Path, unescaped(sent.EscapedPath())}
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
	return slices.ContainsFunc(readings, func(p string) bool { return s.match(q, p).concerns(q) })
}

// warnHidden logs the rules that do not get all the requests that their path suggests.
func (s *ruleset) warnHidden(log *slog.Logger) {
	for i := range s.rules {
		for j := range s.rules {
			narrow, wide := &s.rules[i], &s.rules[j]
			if !wide.shape.wider(narrow.shape) || wide.shape.below && !narrow.shape.below && len(wide.shape.segments) == len(narrow.shape.segments) && !wide.all() {
				continue
			}
			keeps := wide.Mode == Enforce && !slices.Contains(wide.shape.segments, anySegment) && slices.ContainsFunc(changing, wide.names)
			switch {
			case keeps && (j < i || slices.Contains(narrow.shape.segments, anySegment)):
				log.Warn("a route is hidden by a wider one, which keeps the methods that it guards", "route", narrow.Path, "wider", wide.Path,
					"next", `give the wider route methods = ["*"]; if the two differ in namespace or key, retries of earlier requests then run again`)
			case j < i:
				log.Warn("a route is listed after a wider one, and takes effect all the same: list it first", "route", narrow.Path, "wider", wide.Path)
			}
		}
	}
}

var apiVersion = regexp.MustCompile(`^/v[0-9]{1,2}$`)

// unguarded reports whether the sender of a request that no rule guards expects a guard.
// It warns once for each route; segments with a digit are taken for ids.
func (g *Guard) unguarded(q *http.Request) bool {
	method := strings.ToUpper(q.Method)
	if len(q.Header["Idempotency-Key"]) == 0 || !slices.Contains(changing, method) {
		return false
	}
	at := q.URL.EscapedPath()
	at = at[:min(len(at), 200)]
	route := oneOfMany.ReplaceAllStringFunc(at, func(segment string) string { return cmp.Or(apiVersion.FindString(segment), "/*") })
	if g.strays.First(method, cmp.Or(exactPattern(q), route)) {
		g.log.Warn("unguarded request: it has an Idempotency-Key, but no rule guards its method and path", "method", method, "path", at)
	}
	return true
}

// exactPattern returns the pattern of http.ServeMux that has led to the guard, unless it
// stands for a whole tree of routes.
func exactPattern(q *http.Request) string {
	if strings.HasSuffix(q.Pattern, "/") || strings.HasSuffix(q.Pattern, "...}") {
		return ""
	}
	return q.Pattern
}
