package gateway

import (
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"

	"github.com/onced/onced/gateway/internal/recording"
	"github.com/onced/onced/gateway/internal/settle"
)

// A response may open a session, with a cookie or with a header. A record must not hand that
// session to its readers, and a replay without it leaves the caller signed out. No guard can have
// both, so it tells the operator.

// sessionWords mark the response headers that look like a session. The list is narrower than
// credentialNames, because a header such as X-Customer-Id belongs in a replay.
var sessionWords = newSubstringMatcher("auth", "token", "session", "secret", "password", "jwt")

// isSessionHeader reports whether a response header looks like a session.
func isSessionHeader(name string) bool {
	lower := make([]byte, 0, 64)
	for _, r := range name {
		lower = utf8.AppendRune(lower, unicode.ToLower(r))
	}
	return sessionWords.occursIn(lower)
}

// selectHeadersToRecord returns the headers and trailers of a response that the rule records.
func (r *Rule) selectHeadersToRecord(head, trailers http.Header) [][2]string {
	if r.StatusOnly && r.Headers == nil {
		head, trailers = withoutSessionHeaders(head), withoutSessionHeaders(trailers)
	}
	names := r.Headers
	if names != nil && settle.IsRPC(head) {
		names = append(slices.Clip(names), "Content-Type", "Grpc-Encoding", "Grpc-Status", "Grpc-Message",
			"Grpc-Status-Details-Bin", "Connect-Content-Encoding")
	}
	return recording.SelectHeaders(head, trailers, names)
}

func withoutSessionHeaders(h http.Header) http.Header {
	h = maps.Clone(h)
	maps.DeleteFunc(h, func(name string, _ []string) bool { return isSessionHeader(name) })
	return h
}

// warnOfSessionsInResponse warns of the cookies and the session headers in the response to q, whose outcome is
// recorded. It never logs their values.
func (g *Guard) warnOfSessionsInResponse(q *http.Request, rule *Rule, head, trailers http.Header) {
	for _, h := range []http.Header{head, trailers} {
		for name, lines := range h {
			switch canonical := http.CanonicalHeaderKey(name); {
			case len(lines) == 0: // an outer handler has set it, and sets it on a replay too
			case canonical == "Set-Cookie", canonical == "Set-Cookie2":
				g.warnOfUnrecordedSetCookie(q, rule)
			case rule.Headers == nil && isSessionHeader(name) && !recording.IsNeverRecorded(canonical):
				g.warnOfSessionResponseHeader(q, rule, canonical)
			}
		}
	}
}

func (g *Guard) warnOfUnrecordedSetCookie(q *http.Request, rule *Rule) {
	if rule.webhookVerifier != nil { // the sender of a webhook has no session
		return
	}
	next := "do not guard a route that opens a session, such as a login or a guest's first item in the cart"
	if rule.ActionHeader { // Rails and Laravel renew their cookie in each response, and a payment must stay guarded
		next = "that is harmless if the cookie only renews a session. Keep a cart on the server, or it stays full after a replay"
	}

	route := guessRoutePattern(q)
	if isNew, isLast := g.cookieRoutes.add(rule.Name, route); isNew {
		g.log.Warn("a response sets a cookie, which is never recorded, so a replay lacks it"+noMoreWarningsSuffix(isLast),
			"rule", rule.Name, "route", route, "next", next)
	}
}

func (g *Guard) warnOfSessionResponseHeader(q *http.Request, rule *Rule, header string) {
	header = header[:min(len(header), 100)]
	message := "a response header looks like a session and is recorded, so whoever may read stored responses can use it"
	next := `do not guard a route that opens a session, or set record = "status". ` +
		`If the header is no secret, list it in headers, with all others that a replay needs`
	if rule.StatusOnly {
		message = "a response header looks like a session and is not recorded, so a replay lacks it"
		next = "do not guard a route that opens a session. " +
			"If the header is no secret, list it in headers, with all others that a replay needs"
	}
	if isNew, isLast := g.sessionHeaders.add(rule.Name, header+message); isNew {
		g.log.Warn(message+noMoreWarningsSuffix(isLast),
			"rule", rule.Name, "route", guessRoutePattern(q), "header", header, "next", next)
	}
}

func noMoreWarningsSuffix(isLast bool) string {
	if isLast {
		return ". Further ones are not reported"
	}
	return ""
}

// maxSessionWarnings bounds each kind of warning for one rule. Callers choose the paths, and a
// service may echo their headers.
const maxSessionWarnings = 20

// warningDeduplicator remembers what was warned of, for each rule. So a flood at one rule silences no other.
type warningDeduplicator struct {
	mu     sync.Mutex // guards byRule
	byRule map[string][]string
}

// add reports whether to warn of a cause, and whether that is the rule's last warning.
func (d *warningDeduplicator) add(rule, cause string) (isNew, isLast bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	known := d.byRule[rule]
	if len(known) == maxSessionWarnings || slices.Contains(known, cause) {
		return false, false
	}
	if d.byRule == nil {
		d.byRule = map[string][]string{}
	}
	d.byRule[rule] = append(known, strings.Clone(cause))
	return true, len(known)+1 == maxSessionWarnings
}
