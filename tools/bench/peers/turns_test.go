package peers

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// In virtual time, the machine gets four times slower within the round. One long turn for each would give 0.5.
func TestShortTurnsFindASlowdownOnAMachineThatDrifts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		withRate := func(rate float64) *rowMeter {
			s := fakeSystem{client: systemClient{
				guard: func(context.Context, string) error {
					time.Sleep(time.Duration(float64(time.Millisecond) * (1 + time.Since(began).Seconds()) / rate))
					return nil
				},
				replay: func(context.Context, string) error { return nil },
			}}
			return &rowMeter{row: twoCallers, system: s, store: s}
		}
		figures, err := measureRows(t.Context(), []*rowMeter{withRate(1), withRate(0.85)},
			roundTiming{100 * time.Millisecond, 1500 * time.Millisecond}, 1)
		if err != nil {
			t.Fatal(err)
		}
		if got := figures[1].OpsPerSecond / figures[0].OpsPerSecond; got < 0.83 || got > 0.87 {
			t.Errorf("measured ratio of the rates = %v, want 0.83 to 0.87", got)
		}
	})
}
