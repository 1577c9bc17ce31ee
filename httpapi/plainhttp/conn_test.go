package plainhttp

import (
	"testing"
	"testing/synctest"
	"time"
)

// A deadline that is changed in steps leaves at least seven eighths of the requested
// time and never more than all of it, and is rarely set.
func TestCoarseDeadlineStaysCloseAndIsRarelyReset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var at time.Time
		sets := 0
		d := coarseDeadline{set: func(to time.Time) error { at, sets = to, sets+1; return nil }}
		const long = 80 * time.Second

		for range 1000 {
			d.setApproximately(long)
			if left := time.Until(at); left < long*7/8 || left > long {
				t.Fatalf("the deadline is in %v, want between 7/8 and all of %v", left, long)
			}
			time.Sleep(100 * time.Millisecond)
		}
		if sets > 12 {
			t.Errorf("the deadline was set %d times in 100 s, want at most 12", sets)
		}

		d.setApproximately(long / 8)
		if left := time.Until(at); left != long/8 {
			t.Errorf("after a shorter timeout, the deadline is in %v, want %v", left, long/8)
		}

		d.setExactly(time.Second)
		d.setApproximately(long / 8)
		if left := time.Until(at); left != long/8 {
			t.Errorf("approximate deadline after an exact one is in %v, want %v", left, long/8)
		}

		if d.setApproximately(0); !at.IsZero() {
			t.Errorf("deadline for a timeout of 0 = %v, want none", at)
		}
		if d.setApproximately(long / 8); time.Until(at) != long/8 {
			t.Errorf("deadline that is set after it was cleared = %v, want it in %v", at, long/8)
		}
	})
}
