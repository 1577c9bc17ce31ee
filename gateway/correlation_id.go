package gateway

import (
	"crypto/rand"
	"maps"
	"net/http"
	"slices"

	"github.com/onced/onced/gateway/internal/recording"
	"github.com/onced/onced/idem"
)

// The correlation id of a request goes to the service and to the caller, and is in the record and
// in the log. It is taken from the first of X-Correlation-Id and X-Request-Id that has a valid one.

const requestIDHeader = "X-Request-Id"

// assignCorrelationID chooses the correlation id of a request, and puts it into the response. rule may be nil.
func assignCorrelationID(w http.ResponseWriter, q *http.Request, rule *Rule) string {
	id := correlationIDFromHeaders(q, rule.isKeyOrCallerHeader)
	w.Header().Set(recording.CorrelationHeader, id)
	return id
}

// correlationIDFromHeaders returns the id that a request has in a header that is not private, or a new one.
func correlationIDFromHeaders(q *http.Request, private func(header string) bool) string {
	for _, name := range [...]string{recording.CorrelationHeader, requestIDHeader} {
		if lines := q.Header[name]; len(lines) == 1 && idem.CheckCorrelationID(lines[0]) == nil && !private(name) {
			return lines[0]
		}
	}
	return rand.Text()
}

// isKeyOrCallerHeader reports whether a header supplies the key or the caller. r may be nil.
func (r *Rule) isKeyOrCallerHeader(header string) bool {
	if r == nil {
		return false
	}
	return r.readsKeyFromHeader(header) || r.Caller.usesHeader(header) ||
		r.Credentials != nil && r.isSelfAuthenticatingHeader(header)
}

func (c Caller) usesHeader(header string) bool { return c.Kind == CallerHeader && c.Name == header }

// withCorrelationHeader returns a request that passes unguarded, as the service gets it.
func withCorrelationHeader(q *http.Request, rule *Rule, id string) *http.Request {
	if slices.Equal(q.Header[recording.CorrelationHeader], []string{id}) || rule.isKeyOrCallerHeader(recording.CorrelationHeader) {
		return q
	}
	q = q.WithContext(q.Context()) // a copy: in a middleware the request belongs to the caller
	header := make(http.Header, len(q.Header)+1)
	maps.Copy(header, q.Header)
	header.Set(recording.CorrelationHeader, id)
	q.Header = header
	return q
}

// keepCallerOutOfCorrelationID replaces a correlation id that has turned out to be the caller's
// identity, by the namespace's rule or by a function. names has the key under each caller rule.
func (c *claim) keepCallerOutOfCorrelationID(names []callerScopedKey) {
	isCaller := func(id string) bool {
		return slices.ContainsFunc(names, func(n callerScopedKey) bool { return n.identity != "" && n.identity == id })
	}
	c.keepsCorrelationHeader = c.rule.isKeyOrCallerHeader(recording.CorrelationHeader) ||
		slices.ContainsFunc(names, func(n callerScopedKey) bool { return n.callerRule.usesHeader(recording.CorrelationHeader) })
	if isCaller(c.call.CorrelationID) {
		c.call.CorrelationID = correlationIDFromHeaders(c.in.HTTP, func(header string) bool {
			return c.rule.isKeyOrCallerHeader(header) || isCaller(c.in.HTTP.Header.Get(header))
		})
	}
}
