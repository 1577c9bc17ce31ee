package distance

import (
	"testing"
	"time"
)

const ms = time.Millisecond

func TestTheLimitIsTwoQuorumWritesWithTheMeasuredDelays(t *testing.T) {
	measured := measuredDelays{roundTrip: 41 * ms, sync: 3 * ms}
	for s, want := range map[scenario]time.Duration{
		{roundTrip: 40 * ms}:                    88 * ms,
		{roundTrip: 40 * ms, atFollowers: true}: 170 * ms,
	} {
		if got := s.limit(measured); got != want {
			t.Errorf("%s: limit = %v, want %v", s, got, want)
		}
	}
}
