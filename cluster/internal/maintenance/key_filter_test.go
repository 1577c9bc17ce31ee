package maintenance

import (
	"testing"
	"time"
)

func TestAKeyFilterBuildPausesOnlyOnABusyNode(t *testing.T) {
	t.Parallel()
	now := time.Unix(1, 0)
	pace := backgroundScanThrottle{now}
	for i, step := range []struct {
		worked time.Duration
		busy   bool
		want   time.Duration
	}{
		{scanWorkSlice / 2, true, 0},
		{scanWorkSlice / 2, true, scanWorkSlice},
		{scanWorkSlice, true, scanWorkSlice},
		{scanWorkSlice, false, 0},
		{time.Minute, true, 2 * scanWorkSlice},
	} {
		now = now.Add(step.worked)
		got := pace.nextPause(now, step.busy)
		if got != step.want {
			t.Errorf("step %d: the key filter's build pauses for %s, want %s", i, got, step.want)
		}
		now = now.Add(got)
	}
}
