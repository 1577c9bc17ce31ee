package distance

import (
	"testing"
	"time"
)

func TestAScenarioIsNamedByWhatIsUnusualInIt(t *testing.T) {
	for i, want := range map[int]string{
		1: "0.3 ms apart, 3 clients, 500 operations a second",
		2: "1 ms apart, 3 clients, 1 ms syncs",
		6: "40 ms apart, callers at followers",
	} {
		if got := scenarios[i].String(); got != want {
			t.Errorf("name of %#v = %q, want %q", scenarios[i], got, want)
		}
	}
}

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
