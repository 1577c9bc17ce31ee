package gateway

import (
	"iter"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/onced/onced/gateway/internal/pathmatch"
	"github.com/onced/onced/gateway/internal/payload"
)

// This file makes requests that stand for all others, so that the router itself can say what a list of
// rules does. Whatever the router reads of a request must vary here.

// maxSampledParams is how many of the routes' query parameters one request has.
const maxSampledParams = 3

// samplePathsOfRules returns one path for each combination of the rules that some path matches.
func samplePathsOfRules(rules []Rule) ([]string, error) {
	var patterns []pathmatch.Pattern
	for i := range rules {
		for _, p := range rules[i].pathReadings() {
			if !slices.ContainsFunc(patterns, p.Equal) {
				patterns = append(patterns, p)
			}
		}
	}
	return pathmatch.SamplePaths(patterns)
}

// narrowedToPath returns a copy that routes this path in the same way, without the rules that do not match it.
func (rs *ruleset) narrowedToPath(path string) *ruleset {
	narrowed, segments := *rs, strings.Split(path, "/")
	narrowed.rules = nil
	for i := range rs.rules {
		r := &rs.rules[i]
		if r.matchesPath(path) || r.patterns[pathmatch.Basic].Matches(segments) || r.patterns[pathmatch.Extended].Matches(segments) {
			narrowed.rules = append(narrowed.rules, *r)
		}
	}
	return &narrowed
}

// sampleRequests yields a request to path for each kind that the rules tell apart, the plainest first.
func sampleRequests(path string, rules []Rule) iter.Seq[*http.Request] {
	methods, queries := methodsNamedBy(rules), sampleQueries(rules)
	headers := []http.Header{nil}
	for _, method := range methods {
		headers = append(headers, http.Header{payload.MethodOverrideHeaders[0]: {method}})
	}
	methods = append(methods, http.MethodTrace) // no rule can name it, but a webhook guards whatever has a body

	return func(yield func(*http.Request) bool) {
		for _, header := range headers {
			for _, query := range queries {
				target := &url.URL{Path: path, RawQuery: query}
				for _, method := range methods {
					if !yield(&http.Request{Method: method, URL: target, Header: header}) ||
						!yield(&http.Request{Method: method, URL: target, Header: header, ContentLength: 1}) {
						return
					}
				}
			}
		}
	}
}

// methodsNamedBy returns the default methods, and all others that one of the rules lists.
func methodsNamedBy(rules []Rule) []string {
	methods := slices.Clone(mutatingMethods)
	for i := range rules {
		for _, method := range rules[i].Methods {
			if method != "*" && method != "ALL" && !slices.Contains(methods, method) {
				methods = append(methods, method)
			}
		}
	}
	return methods
}

// sampleQueries combines the parameters that the rules ask for. It gives no parameter two values, or a
// new route for action=refund would always take requests from the one for action=pay.
func sampleQueries(rules []Rule) []string {
	queries := []string{""}
	for i := range rules {
		param := rules[i].Query
		if slices.Contains(queries, param) {
			continue
		}
		name := payload.ParseQueryParams(param)[0][0]
		for _, query := range queries {
			others := payload.ParseQueryParams(query)
			if len(others) < maxSampledParams && !slices.ContainsFunc(others, func(p [2]string) bool { return p[0] == name }) {
				queries = append(queries, strings.TrimPrefix(query+"&"+param, "&"))
			}
		}
	}
	return queries
}

func describeSampleRequest(q *http.Request) string {
	text := q.Method + " " + q.URL.RequestURI()
	if method := q.Header.Get(payload.MethodOverrideHeaders[0]); method != "" {
		text += " with " + payload.MethodOverrideHeaders[0] + ": " + method
	}
	return text
}

// pathReadings returns the patterns by which the router matches the rule. It leaves out those in which a
// placeholder's brackets stand for themselves, because no caller sends /orders/{id}.
func (r *Rule) pathReadings() []pathmatch.Pattern {
	readings := []pathmatch.Pattern{r.patterns[pathmatch.Extended]}
	for _, p := range []pathmatch.Pattern{r.patterns[pathmatch.Basic], pathmatch.ParseLiteral(r.Path)} {
		if !p.ContainsAnyChar("{[<") && !slices.ContainsFunc(readings, p.Equal) {
			readings = append(readings, p)
		}
	}
	return readings
}
