package fsm

import (
	"testing"
	"time"
)

func TestTimeCountsInWholeMicroseconds(t *testing.T) {
	t.Parallel()
	at := time.Date(2026, 11, 30, 12, 0, 0, 1_999, time.FixedZone("x", 3600))
	u := TimeOf(at)
	if u != Time(at.UnixMicro()) || u.Std() != at.Truncate(time.Microsecond).UTC() {
		t.Errorf("TimeOf(%v) = %d, and back %v; want the same microsecond, in UTC", at, u, u.Std())
	}
	if u.Add(1999*time.Nanosecond) != u+1 || (u+5).Sub(u) != 5*time.Microsecond ||
		Duration(Micros(time.Hour)) != time.Hour {
		t.Error("Add, Sub or Duration does not count in whole microseconds")
	}
}
