package gateway

import (
	"net/http"
	"regexp"
	"strings"
)

// An operation takes the place of the method and the path in a record. So the digest has what else
// tells two requests of its route apart.

// methodAndWildcardValues returns what the digest of q covers if the route has an operation.
func (r *Rule) methodAndWildcardValues(q *http.Request) []string {
	return append([]string{strings.ToUpper(q.Method)}, r.wildcardValues(q)...)
}

// wildcardValues returns the decoded text that each placeholder of the route matches in q, and then the rest
// of the path without a final slash. If the key is in the path, the other placeholders stand for spellings
// of one action, such as a language or a format, and it returns none.
func (r *Rule) wildcardValues(q *http.Request) (values []string) {
	if len(r.keySegments) > 0 {
		return nil
	}
	pattern := r.patterns[extendedSyntax]
	segments, ok := pattern.matchingSegments(q)
	if !ok {
		return []string{quoteIfInvalidUTF8(strings.TrimSuffix(q.URL.Path, "/"))}
	}

	for i, want := range pattern.segments {
		if want == wildcard {
			values = append(values, segments[i])
		} else if parts := r.partialWildcards[i]; parts != nil {
			if found := parts.FindStringSubmatch(segments[i]); found != nil {
				values = append(values, found[1:]...)
			} else { // segmentMatches folds a few more letters
				values = append(values, segments[i])
			}
		}
	}
	if pattern.matchesSubpaths {
		values = append(values, strings.TrimSuffix(strings.Join(segments[len(pattern.segments):], "/"), "/"))
	}
	return quoteEachIfInvalidUTF8(values)
}

// matchingSegments returns the decoded segments of the path of q that the pattern matches. That may be
// the path from before http.StripPrefix.
func (p pathPattern) matchingSegments(q *http.Request) (segments []string, ok bool) {
	if segments = strings.Split(q.URL.Path, "/"); p.matches(segments) {
		return segments, true
	}
	segments = strings.Split(originalRequestURL(q).Path, "/")
	return segments, p.matches(segments)
}

// compilePartialWildcards returns, by its index, an expression for each segment that has both text and
// placeholders. It has a group for each placeholder.
func (p pathPattern) compilePartialWildcards() map[int]*regexp.Regexp {
	compiled := map[int]*regexp.Regexp{}
	for i, segment := range p.segments {
		if segment != wildcard && strings.Contains(segment, wildcard) {
			text := regexp.QuoteMeta(strings.ToValidUTF8(segment, "\uFFFD"))
			compiled[i] = regexp.MustCompile(`(?is)^` + strings.ReplaceAll(text, wildcard, `(.+?)`) + `$`)
		}
	}
	return compiled
}
