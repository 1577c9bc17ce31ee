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

	"github.com/onced/onced/idem"
)

// keyLikeNames recognise the headers in which clients of various APIs send their keys.
var keyLikeNames = wordsOf("idempoten", "paypalrequestid", "repeatabilityrequestid")

// reading are the methods that change nothing.
var reading = []string{"GET", "HEAD", "OPTIONS", "TRACE", "QUERY"}

// keyLikeHeader returns the name of a header that shows that the sender of a changing
// request expects a guard, or "". rule may be nil.
func keyLikeHeader(q *http.Request, rule *Rule) (found string) {
	if slices.Contains(reading, strings.ToUpper(q.Method)) {
		return ""
	}
	var buf [64]byte
	for name := range q.Header {
		if (found == "" || name < found) && (keyLikeNames.in(appendPlain(buf[:0], name)) || rule != nil && rule.readsKeyFrom(name)) {
			found = name
		}
	}
	return found
}

func (r *Rule) readsKeyFrom(header string) bool {
	return slices.Contains(r.sources, KeySource{FromHeader, header})
}

// unguarded reports whether the sender of a request that no rule guards expects a guard.
// rule is that of its path, or nil.
func (g *Guard) unguarded(q *http.Request, rule *Rule) bool {
	header := keyLikeHeader(q, rule)
	if header != "" {
		g.warnStray(q, "header "+header, "but no rule guards its method and path")
	}
	return header != ""
}

// overlooked reports whether a request that passes for lack of a key seems to have one in
// a header that the rule does not read.
func (g *Guard) overlooked(q *http.Request, rule *Rule) bool {
	header := keyLikeHeader(q, rule)
	if header != "" {
		g.warnStray(q, "header "+header, "but its route reads keys only from "+sourceNames(rule.Keys), "next", "add header:"+header+" to the route's key")
	}
	return header != ""
}

var apiVersion = regexp.MustCompile(`^/v[0-9]{1,2}$`)

// warnStray warns once for each route and place of a key. Segments with a digit are taken for ids.
func (g *Guard) warnStray(q *http.Request, place, why string, args ...any) {
	method, at := strings.ToUpper(q.Method), q.URL.EscapedPath()
	at = at[:min(len(at), 200)]
	route := oneOfMany.ReplaceAllStringFunc(at, func(segment string) string { return cmp.Or(apiVersion.FindString(segment), "/*") })
	if g.strays.First(method, cmp.Or(exactPattern(q), route), place) {
		g.logOf(q).Warn("unguarded request: it has the "+place+", "+why, append([]any{"method", method, "path", at}, args...)...)
	}
}

// exactPattern returns the pattern of http.ServeMux that has led to the guard, unless it
// stands for a whole tree of routes.
func exactPattern(q *http.Request) string {
	if strings.HasSuffix(q.Pattern, "/") || strings.HasSuffix(q.Pattern, "...}") {
		return ""
	}
	return q.Pattern
}

// keyless reports whether the headers and the query show that a request has no key and needs
// none. Then its body is not read, however large it is.
func (r *Rule) keyless(q *http.Request) bool {
	if !r.KeyOptional || r.sender != nil {
		return false
	}
	for _, k := range r.sources {
		if k.Kind != FromHeader && k.Kind != FromQuery {
			return false
		}
		if _, present, refused := k.read(&incoming{r: q}); present || refused != nil {
			return false
		}
	}
	return true
}

// passKeyless passes a request without a key to next, unguarded. in is nil if the body
// has not been read.
func (g *Guard) passKeyless(w http.ResponseWriter, q *http.Request, r *Rule, next http.Handler, in *incoming, ev *Event) {
	ev.Outcome, ev.Code, ev.Unguarded = "passed", string(idem.CodeKeyMissing), g.overlooked(q, r)
	q = withCorrelation(q, r, w.Header().Get(correlationHeader))
	q = q.WithContext(context.WithValue(q.Context(), ruleKey{}, r))
	if r.RedriveFor > 0 { // its handler relies on the header
		q.Header = q.Header.Clone()
		dropHeader(q.Header, recordHeader)
	}
	if in != nil {
		q.Body, q.ContentLength = http.NoBody, int64(len(in.body))
		if len(in.body) > 0 {
			q.Body = io.NopCloser(bytes.NewReader(in.body))
		}
		q.Trailer, q.TransferEncoding = nil, nil
		ev.Unguarded = ev.Unguarded || g.overlookedField(q, r, in.plainBody(r.MaxRequestBody))
		next.ServeHTTP(w, q)
		return
	}
	start := &bodyStart{ReadCloser: q.Body}
	if q.Body != nil && q.Body != http.NoBody {
		q.Body = start
	}
	defer func() { ev.Unguarded = ev.Unguarded || g.overlookedField(q, r, start.bytes()) }()
	next.ServeHTTP(w, q)
}
