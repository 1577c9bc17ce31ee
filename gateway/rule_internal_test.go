package gateway

import (
	"testing"
	"time"
)

// Retry-After starts at the usual duration of similar requests, at most 1 s, and grows
// with the age of the claim.
func TestRetryAfterFollowsAverageLatencyAndClaimAge(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for _, c := range []struct {
		took []time.Duration
		age  time.Duration
		want time.Duration
	}{
		{nil, 50 * ms, 50 * ms},
		{[]time.Duration{300 * ms, 300 * ms}, 50 * ms, 300 * ms},
		{[]time.Duration{300 * ms}, 2 * time.Second, 2 * time.Second},
		{[]time.Duration{20 * time.Second}, 50 * ms, time.Second},
		{[]time.Duration{100 * ms, 900 * ms}, 50 * ms, 200 * ms}, // one slow request changes little
	} {
		var p latencyAverage
		for _, d := range c.took {
			p.addSample(d)
		}
		if got := p.retryAfterForInFlightKey(c.age); got != c.want {
			t.Errorf("after requests that took %v, Retry-After for a claim aged %s = %s, want %s",
				c.took, c.age, got, c.want)
		}
	}
}
