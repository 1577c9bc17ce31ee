package barerefusal

import (
	"testing"
	"time"

	"github.com/onced/onced/idem"
)

func TestProbeDelayIsTheRestOfTheLeaseAfterABareRefusal(t *testing.T) {
	now := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	bare := Reason(429, "Retry-After", "a line")
	for _, c := range []struct {
		reason          string
		unbound         bool
		leaseLeft, want time.Duration
	}{
		{bare, false, time.Minute, time.Minute},
		{bare, false, -time.Minute, 0},
		{ReasonWhereNoHeaderCounts(403, "in gRPC", "a line"), false, time.Minute, time.Minute},
		{"the response had status 401", true, time.Minute, time.Minute},
		{"the response had status 429", false, time.Minute, 0},
	} {
		rec := &idem.Record{DoubtReason: c.reason, Unbound: c.unbound, LeaseExpiresAt: idem.Timestamp(now.Add(c.leaseLeft))}
		if got := ProbeDelay(rec, now); got != c.want {
			t.Errorf("%+v: delay = %s", c, got)
		}
	}
}
