package settle

import (
	"encoding/base64"
	"encoding/json/v2"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/onced/onced/gateway/internal/recording"
	"github.com/onced/onced/internal/barerefusal"
)

// A service may refuse a request itself with 401, 403, 407, 425 or 429. It may also pass such a status on from
// another API after its own effect, as the error handlers of Express, Fastify and Koa do. So the status frees a
// key only with a sign of the first case. Without one, the response is a bare refusal.

// signHeaderForStatus returns the header that marks a status as the service's own refusal, or "" if the
// status is no refusal.
func signHeaderForStatus(status int) string {
	switch status {
	case http.StatusUnauthorized, http.StatusForbidden:
		return "WWW-Authenticate"
	case http.StatusProxyAuthRequired:
		return "Proxy-Authenticate"
	case http.StatusTooEarly, http.StatusTooManyRequests:
		return "Retry-After"
	}
	return ""
}

// hasSignOfOwnRefusal reports whether the service itself has refused q, which came in at the time arrived. A
// response that the service replays has no sign, because it is about an earlier request.
func (f Facts) hasSignOfOwnRefusal(q *http.Request, arrived time.Time, response *recording.Captured) bool {
	name := signHeaderForStatus(f.Status)
	switch {
	case name == "", f.replayed:
		return false
	case f.Status == http.StatusUnauthorized && hasExpiredJWT(q.Header, arrived):
		return true
	}
	return !f.rpcStatus && (hasHeaderWithValue(response.Sent, name) || hasHeaderWithValue(response.HopByHop, name))
}

// hasHeaderWithValue finds every spelling of the name, because a handler may write to the map directly.
func hasHeaderWithValue(h http.Header, name string) bool {
	for spelling, lines := range h {
		if strings.EqualFold(spelling, name) &&
			slices.ContainsFunc(lines, func(line string) bool { return strings.TrimSpace(line) != "" }) {
			return true
		}
	}
	return false
}

// hasExpiredJWT reports whether the bearer token of a request is a JWT that had expired at the time arrived. The
// signature does not matter: a service refuses a forged token too.
func hasExpiredJWT(h http.Header, arrived time.Time) bool {
	lines := h["Authorization"]
	if len(lines) != 1 {
		return false
	}
	scheme, token, _ := strings.Cut(lines[0], " ")
	if !strings.EqualFold(scheme, "Bearer") || strings.Count(token, ".") != 2 {
		return false
	}
	payload, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(strings.Split(token, ".")[1], "="))
	var claims struct {
		Expiry *float64 `json:"exp"`
	}
	return err == nil && json.Unmarshal(payload, &claims) == nil &&
		claims.Expiry != nil && *claims.Expiry <= float64(arrived.UnixMilli())/1000
}

// DescribeBareRefusal says what would release the key, and at what price.
func (f Facts) DescribeBareRefusal(middleware bool) string {
	line := FormatStatusRuleHint(f.Status, Release, middleware)
	switch {
	case f.rpcStatus:
		return barerefusal.ReasonWhereNoHeaderCounts(f.Status, "in gRPC", line)
	case f.replayed:
		return barerefusal.ReasonWhereNoHeaderCounts(f.Status, "with Idempotent-Replayed: true", line)
	}
	return barerefusal.Reason(f.Status, signHeaderForStatus(f.Status), line)
}
