package gateway

import (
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

// match returns the rule for a request with this path, or nil.
func (s *ruleset) match(q *http.Request, path string) *Rule {
	return s.basicFirst(q, func(by syntax) *Rule { return s.matchBy(by, q, path) })
}

// basicFirst returns the rule that find chooses by the basic syntax if that guards q, and
// otherwise the one by the extended syntax. So a path that only the extended syntax reads
// takes no request away from the rule that has its records.
func (s *ruleset) basicFirst(q *http.Request, find func(syntax) *Rule) *Rule {
	if r := find(basic); !s.extended || r.concerns(q) && r.Mode == Enforce {
		return r
	}
	return find(extended)
}

// matchBy is match for one syntax. Of the rules with one path, the first whose query fits
// comes before the one without a query.
func (s *ruleset) matchBy(by syntax, q *http.Request, path string) *Rule {
	found := s.matchPath(by, q, path)
	if !s.queries || found == nil {
		return found
	}
	for i := range s.rules {
		if r := &s.rules[i]; r.Query != "" && r.samePath(found) && r.matchesQuery(q) {
			return r
		}
	}
	return found
}

// matchPath chooses by the path among the rules whose query fits.
//
// The first rule whose text matches keeps the methods that it names. That must never
// change: a request that moves to another rule may get another key or namespace, and
// then its retry runs again. All other requests go by the narrowest rule that fits.
func (s *ruleset) matchPath(by syntax, q *http.Request, path string) *Rule {
	var literal, narrowest *Rule
	for i := range s.rules {
		if s.rules[i].matches(path) && s.rules[i].matchesQuery(q) {
			literal = &s.rules[i]
			break
		}
	}
	if !s.paths || literal != nil && literal.Mode == Enforce && literal.names(q.Method) {
		return literal
	}
	segments := strings.Split(path, "/")
	for i := range s.rules {
		if r := &s.rules[i]; r.shapes[by].fits(segments) && r.matchesQuery(q) && (narrowest == nil || narrowest.shapes[by].wider(r.shapes[by])) {
			narrowest = r
		}
	}
	if narrowest == nil || literal != nil && !literal.concerns(q) && !narrowest.concerns(q) {
		return literal
	}
	return narrowest
}

func (r *Rule) samePath(o *Rule) bool {
	return strings.EqualFold(strings.TrimSuffix(r.Path, "/"), strings.TrimSuffix(o.Path, "/"))
}

// matchesQuery reports whether a request has the parameter that the rule asks for, if any.
func (r *Rule) matchesQuery(q *http.Request) bool {
	return r.Query == "" || slices.Contains(parameters(q.URL.RawQuery), parameters(r.Query)[0])
}

// example returns a request that the rule should get, and its path.
func (r *Rule) example(method string) (*http.Request, string) {
	return &http.Request{Method: method, URL: &url.URL{RawQuery: r.Query}}, r.shapes[extended].example()
}

// mounted is match for a middleware, whose rules may include a prefix that
// http.StripPrefix has removed from the request.
func (s *ruleset) mounted(q *http.Request) *Rule {
	return s.basicFirst(q, func(by syntax) *Rule {
		inner := s.matchBy(by, q, q.URL.Path)
		if inner.concerns(q) {
			return inner
		}
		sent := sentURL(q).Path
		prefix, stripped := strings.CutSuffix(sent, q.URL.Path)
		if !stripped || prefix == "" {
			return inner
		}
		if outer := s.matchBy(by, q, sent); outer.concerns(q) && (inner == nil || inner.all() || shapeOf(prefix+inner.Path, by).wider(outer.shapes[by])) {
			return outer
		}
		return inner
	})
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
		if s.warnExtended(&s.rules[i], log) {
			continue
		}
		for j := range s.rules {
			narrow, wide := &s.rules[i], &s.rules[j]
			n, w := narrow.shapes[extended], wide.shapes[extended]
			if !w.wider(n) || w.below && !n.below && len(w.segments) == len(n.segments) && !wide.all() {
				continue
			}
			keeps := wide.Mode == Enforce && !w.has(wildcard) && slices.ContainsFunc(changing, wide.names)
			switch {
			case keeps && (j < i || n.has(wildcard)):
				log.Warn("a route is hidden by a wider one, which keeps the methods that it guards", "route", narrow.Path, "wider", wide.Path,
					"next", `give the wider route methods = ["*"]; if the two differ in namespace or key, retries of earlier requests then run again`)
			case j < i:
				log.Warn("a route is listed after a wider one, and takes effect all the same: list it first", "route", narrow.Path, "wider", wide.Path)
			}
		}
	}
}

// warnExtended logs a path with brackets that the basic syntax does not read, if it will not
// work as it is meant. It reports whether it has.
func (s *ruleset) warnExtended(r *Rule, log *slog.Logger) bool {
	if r.shapes[extended].has("{}[]<>") {
		log.Warn("a route's path has brackets that are no placeholder, and match only themselves", "route", r.Path,
			"next", "write a placeholder as {id}, and all that is below a path as /*")
		return true
	}
	for _, method := range changing {
		q, path := r.example(method)
		if other := s.match(q, path); r.extended() && r.guards(method) && other != r && other.concerns(q) {
			log.Warn("a route is hidden by a wider one, which keeps the requests that it guards", "route", r.Path, "wider", other.Path,
				"next", "narrow the wider route's path or methods; if the two differ in namespace or key, retries of earlier requests then run again")
			return true
		}
	}
	return false
}

// extended reports whether the rule's path needs the extended syntax.
func (r *Rule) extended() bool { return !r.shapes[basic].equal(r.shapes[extended]) }
