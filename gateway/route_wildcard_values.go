package gateway

import (
	"net/http"
	"strings"

	"github.com/onced/onced/gateway/internal/pathmatch"
	"github.com/onced/onced/gateway/internal/payload"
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
func (r *Rule) wildcardValues(q *http.Request) []string {
	if len(r.keySegments) > 0 {
		return nil
	}
	segments, ok := r.matchingSegments(q)
	if !ok {
		return []string{payload.QuoteIfInvalidUTF8(strings.TrimSuffix(q.URL.Path, "/"))}
	}
	return payload.QuoteEachIfInvalidUTF8(r.wildcards.Values(segments))
}

// matchingSegments returns the decoded segments of the path of q that the route matches. That may be
// the path from before http.StripPrefix.
func (r *Rule) matchingSegments(q *http.Request) (segments []string, ok bool) {
	p := r.patterns[pathmatch.Extended]
	if segments = strings.Split(q.URL.Path, "/"); p.Matches(segments) {
		return segments, true
	}
	segments = strings.Split(originalRequestURL(q).Path, "/")
	return segments, p.Matches(segments)
}
