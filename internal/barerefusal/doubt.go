// Package barerefusal words and recognises the doubt of a guard whose service has responded with 401, 403, 407, 425
// or 429, without a sign that the service itself refused the request. The guards of all languages begin the
// reason of that doubt with the same words.
package barerefusal

import (
	"fmt"
	"regexp"
	"time"

	"github.com/onced/onced/idem"
)

// Reason returns the reason of the doubt. header is the one that would release the key, and line the setting.
func Reason(status int, header, line string) string {
	return formatReason(status, header, "send that header, or set "+line)
}

// ReasonWhereNoHeaderCounts is Reason for a response that only a setting can release. where says why.
func ReasonWhereNoHeaderCounts(status int, where, line string) string {
	return formatReason(status, "a sign that it refused this request (no header counts "+where+")", "set "+line)
}

func formatReason(status int, missing, remedy string) string {
	return fmt.Sprintf("the service responded with %d without %s. To release such keys, %s. "+
		"That line runs the work twice if a %[1]d can follow an effect", status, missing, remedy)
}

var reasonPattern = regexp.MustCompile(`^the service responded with \d{3} without `)

// IsReason reports whether reason is that of a guard after a bare refusal.
func IsReason(reason string) bool { return reasonPattern.MatchString(reason) }

// ProbeDelay returns how long the service must not yet be asked about rec: after a bare refusal, for the rest of
// the lease. So a flood of refused requests causes no questions while it could free no key.
func ProbeDelay(rec *idem.Record, now time.Time) time.Duration {
	if rec == nil || !rec.Unbound && !IsReason(rec.DoubtReason) {
		return 0
	}
	end, err := time.Parse(time.RFC3339, rec.LeaseExpiresAt)
	if err != nil {
		return 0
	}
	return max(0, end.Sub(now))
}
