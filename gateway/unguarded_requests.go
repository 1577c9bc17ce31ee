package gateway

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/onced/onced/gateway/internal/pathmatch"
	"github.com/onced/onced/gateway/internal/payload"
	"github.com/onced/onced/gateway/internal/recording"
	"github.com/onced/onced/idem"
)

// keyLikeNames recognise the headers in which clients of various APIs send their keys.
var keyLikeNames = newSubstringMatcher("idempoten", "paypalrequestid", "repeatabilityrequestid")

// readOnlyMethods are the methods that change nothing.
var readOnlyMethods = []string{"GET", "HEAD", "OPTIONS", "TRACE", "QUERY"}

// findIdempotencyKeyLikeHeader returns the name of a header that shows that the sender of a changing
// request expects a guard, or "". rule may be nil.
func findIdempotencyKeyLikeHeader(q *http.Request, rule *Rule) (found string) {
	if slices.Contains(readOnlyMethods, strings.ToUpper(q.Method)) {
		return ""
	}
	var buf [64]byte
	for name := range q.Header {
		if (found == "" || name < found) &&
			(keyLikeNames.occursIn(appendLowerWithoutSeparators(buf[:0], name)) ||
				rule != nil && rule.readsKeyFromHeader(name)) {
			found = name
		}
	}
	return found
}

func (r *Rule) readsKeyFromHeader(header string) bool {
	return slices.Contains(r.sources, KeySource{FromHeader, header})
}

// warnIfUnguardedHasKey reports whether the sender of a request that no rule guards expects a guard.
// rule is that of its path, or nil.
func (g *Guard) warnIfUnguardedHasKey(q *http.Request, rule *Rule) bool {
	header := findIdempotencyKeyLikeHeader(q, rule)
	if header == "" || g.rules.Load().isUnguardedOnPurpose(q) {
		return false
	}
	g.warnOfIgnoredIdempotencyKey(q, "header "+header, "but no rule guards its method and path")
	return true
}

// isUnguardedOnPurpose reports whether a rule names the exact path of q, and says that it guards no method.
// Many clients send a key with every POST, also to a login. All rules are searched, because among
// those that do not guard a request, a wider one that is listed first gets it.
func (rs *ruleset) isUnguardedOnPurpose(q *http.Request) bool {
	for i := range rs.rules {
		r, path := &rs.rules[i], rs.rules[i].patterns[pathmatch.Extended]
		if len(r.Methods) > 0 || r.MethodsInherited || path.MatchesSubpaths || path.HasPlaceholder() || !r.matchesQuery(q) {
			continue
		}
		if path.Matches(strings.Split(q.URL.Path, "/")) || path.Matches(strings.Split(originalRequestURL(q).Path, "/")) {
			return true
		}
	}
	return false
}

// warnIfKeyInUnreadHeader reports whether a request that passes for lack of a key seems to have one in
// a header that the rule does not read.
func (g *Guard) warnIfKeyInUnreadHeader(q *http.Request, rule *Rule) bool {
	header := findIdempotencyKeyLikeHeader(q, rule)
	if header != "" {
		g.warnOfIgnoredIdempotencyKey(q, "header "+header,
			"but its route reads keys only from "+formatKeySources(rule.Keys),
			"next", "add header:"+header+" to the route's key")
	}
	return header != ""
}

var apiVersion = regexp.MustCompile(`^/v[0-9]{1,2}$`)

// warnOfIgnoredIdempotencyKey warns once for each route and location of a key.
func (g *Guard) warnOfIgnoredIdempotencyKey(q *http.Request, location, why string, args ...any) {
	method := strings.ToUpper(q.Method)
	if g.unguardedWarnings.First(method, guessRoutePattern(q), location) {
		g.loggerForRequest(q).Warn("unguarded request: it has the "+location+", "+why,
			append([]any{"method", method, "path", pathForLog(q)}, args...)...)
	}
}

func pathForLog(q *http.Request) string {
	path := q.URL.EscapedPath()
	return path[:min(len(path), 200)]
}

// guessRoutePattern guesses the service's route for a request. Segments with a digit are taken for ids.
func guessRoutePattern(q *http.Request) string {
	if pattern := matchedMuxPatternUnlessSubtree(q); pattern != "" {
		return pattern
	}
	return idSegment.ReplaceAllStringFunc(pathForLog(q), func(segment string) string {
		return cmp.Or(apiVersion.FindString(segment), "/*")
	})
}

// matchedMuxPatternUnlessSubtree returns the pattern of http.ServeMux that has led to the guard, unless it
// stands for a whole tree of routes.
func matchedMuxPatternUnlessSubtree(q *http.Request) string {
	if strings.HasSuffix(q.Pattern, "/") || strings.HasSuffix(q.Pattern, "...}") {
		return ""
	}
	return q.Pattern
}

// canPassWithoutKey reports whether the headers and the query show that a request has no key and needs
// none. Then its body is not read, however large it is.
func (r *Rule) canPassWithoutKey(q *http.Request) bool {
	if !r.KeyOptional || r.webhookVerifier != nil {
		return false
	}
	for _, k := range r.sources {
		if k.Kind != FromHeader && k.Kind != FromQuery {
			return false
		}
		if _, present, refused := k.readKey(r, &payload.Request{HTTP: q}); present || refused != nil {
			return false
		}
	}
	return true
}

// withBufferedBody returns a copy of q whose body, which has been read, can be read again.
func withBufferedBody(q *http.Request, body []byte) *http.Request {
	again := *q
	again.Body, again.ContentLength = http.NoBody, int64(len(body))
	if len(body) > 0 {
		again.Body = io.NopCloser(bytes.NewReader(body))
	}
	again.Trailer, again.TransferEncoding = nil, nil
	return &again
}

// passWithoutKey passes a request without a key to x.next, unguarded. in is nil if the body
// has not been read.
func (x *exchange) passWithoutKey(q *http.Request, in *payload.Request) {
	g, w, r, ev := x.g, x.w, x.rule, &x.event
	ev.Outcome, ev.Code, ev.Unguarded = "passed", string(idem.CodeKeyMissing), g.warnIfKeyInUnreadHeader(q, r)
	q = withCorrelationHeader(q, r, w.Header().Get(recording.CorrelationHeader))
	q = q.WithContext(context.WithValue(q.Context(), ruleContextKey{}, r))
	if r.RedriveFor > 0 { // its handler relies on the header
		q.Header = q.Header.Clone()
		dropHeaderAndLookalikes(q.Header, recordHeader)
	}

	if in != nil {
		ev.Unguarded = ev.Unguarded || g.warnIfKeyInUnreadField(q, r, in.DecompressedBody(r.MaxRequestBody))
		x.next.ServeHTTP(w, q)
		return
	}

	start := &bodyPrefixCapture{ReadCloser: q.Body}
	if q.Body != nil && q.Body != http.NoBody {
		q.Body = start
	}
	defer func() { ev.Unguarded = ev.Unguarded || g.warnIfKeyInUnreadField(q, r, start.bytes()) }()
	x.next.ServeHTTP(w, q)
}
