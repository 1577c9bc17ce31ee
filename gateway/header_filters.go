package gateway

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/onced/onced/gateway/internal/payload"
	"github.com/onced/onced/gateway/internal/recording"
	"github.com/onced/onced/idem"
)

// protectedHeaders are the headers that Connection must not name. A proxy removes the headers
// that Connection names. The upstream would then see a different request from the one
// that was digested, or one without its key.
var protectedHeaders = map[string]bool{
	"Authorization": true, "Content-Encoding": true, "Content-Length": true, "Content-Type": true, "Cookie": true,
	"Host": true, "Idempotent-Replayed": true, "Transfer-Encoding": true, recording.CorrelationHeader: true,
}

// rejectAmbiguousHeaders refuses a request that the upstream could read differently from the
// guard. It also checks unguarded requests.
func (r *Rule) rejectAmbiguousHeaders(q *http.Request) *idem.Error {
	invalid := func(detail string) *idem.Error {
		return &idem.Error{Code: idem.CodeInvalidRequest, Detail: detail}
	}

	var keys []string
	for _, k := range r.sources {
		if k.Kind == FromHeader {
			keys = append(keys, k.Name)
		}
	}

	for _, t := range recording.ParseConnectionHeader(q.Header) {
		if protectedHeaders[t] || r.isCredentialHeaderOrCookie("header", t) || r.isAccountHeader(t) ||
			slices.Contains(payload.MethodOverrideHeaders, t) ||
			slices.Contains(keys, t) || t == "Idempotency-Key" || strings.HasPrefix(t, "Onced-") {
			return invalid("the Connection header names " + t + ", which must reach the upstream")
		}
	}

	for name := range q.Header {
		if !strings.Contains(name, "_") {
			continue
		}
		folded := http.CanonicalHeaderKey(strings.ReplaceAll(name, "_", "-"))
		if slices.Contains(keys, folded) || folded == "Idempotency-Key" {
			return &idem.Error{
				Code:   idem.CodeKeyInvalid,
				Detail: "the header " + name + " looks like " + folded + ": send exactly that",
			}
		}
	}

	if name := r.findMethodOverrideHeader(q); name != "" && !r.guardsMethod(q.Method) {
		return invalid("the header " + name + " would make a guarded method of an unguarded one")
	}
	return nil
}

// findMethodOverrideHeader returns the name of a header that asks for a guarded method, or "".
func (r *Rule) findMethodOverrideHeader(q *http.Request) string {
	for _, name := range payload.MethodOverrideHeaders {
		for _, method := range q.Header[name] {
			if r.guardsMethod(strings.TrimSpace(method)) {
				return name
			}
		}
	}
	return ""
}

// isSameHeaderName reports whether a service could confuse two headers: CGI and WSGI turn
// X-User-Id and X_User_Id into the same variable.
func isSameHeaderName(a, b string) bool {
	return strings.EqualFold(strings.ReplaceAll(a, "_", "-"), strings.ReplaceAll(b, "_", "-"))
}

var traceContext propagation.TraceContext

// contextWithTraceSpan returns the request's context with its trace span: the span that an earlier
// middleware has started, or else the sender's.
func contextWithTraceSpan(r *http.Request) context.Context {
	ctx := r.Context()
	if r.Header["Traceparent"] == nil || spanContextOf(ctx).IsValid() {
		return ctx
	}
	return traceContext.Extract(ctx, propagation.HeaderCarrier(r.Header))
}

// injectTraceHeaders sends the current span to the upstream if it is recorded. Otherwise the
// trace headers of the request are passed on unchanged.
func injectTraceHeaders(ctx context.Context, h http.Header) {
	defer ignoreTracerPanic()
	if trace.SpanFromContext(ctx).IsRecording() {
		traceContext.Inject(ctx, propagation.HeaderCarrier(h))
	}
}

// stripDisallowedUpgrade removes the headers that would change the connection to another
// protocol, unless that is allowed.
//
// After such a change no guard sees what is sent. Behind a proxy that may be more
// requests, whatever protocol was named, so the rule must allow it. In a middleware the
// handler serves the connection itself and knows what it does. But HTTP inside an
// upgraded connection would bypass the guard, so that is never allowed. RFC 9110
// section 7.8 lets a server ignore the header, and clients such as Java's send one with
// every request.
func stripDisallowedUpgrade(r *http.Request, rule *Rule, middleware bool) *http.Request {
	asked := r.Header["Upgrade"]
	may := middleware || rule != nil && (rule.Upgrade || rule.Mode == Observe)
	if len(asked) == 0 || may && !isUpgradeToHTTP(asked) {
		return r
	}
	out := new(http.Request)
	*out = *r
	out.Header = r.Header.Clone()
	delete(out.Header, "Upgrade")
	delete(out.Header, "Http2-Settings")
	return out
}

// warnOfRefusedProtocolUpgrade names the setting that would let a request to a gateway change its protocol.
// rule may be nil.
func (g *Guard) warnOfRefusedProtocolUpgrade(r *http.Request, rule *Rule) {
	asked := r.Header["Upgrade"]
	if len(asked) > 0 && !isUpgradeToHTTP(asked) && rule != nil && !rule.Upgrade && rule.Mode == Enforce {
		g.warnOnce(rule, "a WebSocket or another upgrade is refused: the service gets the request without its Upgrade header",
			"route", guessRoutePattern(r),
			"next", "to allow it, set upgrade = true for its route in the --config file; nothing on such a connection is guarded")
	}
}

// isUpgradeToHTTP reports whether one of the protocols carries HTTP requests.
func isUpgradeToHTTP(protocols []string) bool {
	for _, line := range protocols {
		for p := range strings.SplitSeq(line, ",") {
			name, _, _ := strings.Cut(strings.ToLower(strings.TrimSpace(p)), "/")
			if name == "h2c" || name == "h2" || name == "http" || name == "tls" {
				return true
			}
		}
	}
	return false
}
