package chaos

import (
	"errors"
	"strings"
	"testing"
	"time"
)

// writerFromPattern has a write for each second: '.' succeeded, 'x' failed, and ' ' was not made.
func writerFromPattern(seconds string) *availabilityWriter {
	w := &availabilityWriter{}
	for i, mark := range seconds {
		x := timedWrite{began: time.Duration(i) * time.Second, ended: time.Duration(i+1) * time.Second}
		if mark == 'x' {
			x.err = errors.New("503")
		}
		if mark != ' ' {
			w.writes = append(w.writes, x)
		}
	}
	return w
}

func TestAvailabilityCheckFindsFailedAndSlowWrites(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, seconds string
		grace, gap    time.Duration
		wrong         string
	}{
		{"all is well", "..............................", 0, time.Second, ""},
		{"a fail-over", "xxxxx.........................", writesResumeWithin, 6 * time.Second, ""},
		{"a follower is unhealthy, and a write fails", ".....x........................", 0, 2 * time.Second, "1 of 30 writes failed"},
		{"writes resume too late", "xxxxxxxxxxxxxxxxxxxxxx........", writesResumeWithin, 23 * time.Second, "2 of 10 writes failed"},
		{"a write fails again", "xxx.......................x...", writesResumeWithin, 4 * time.Second, "1 of 10 writes failed"},
		{"a call hangs", "...............               ", writesResumeWithin, 15 * time.Second, "no write succeeded for 15.0 s"},
	} {
		gap, wrong := checkWriteGapAndFailures(writerFromPattern(c.seconds), 0, 30*time.Second, c.grace)
		if gap != c.gap || !strings.HasPrefix(wrong, c.wrong) || (wrong == "") != (c.wrong == "") {
			t.Errorf("%s: longest gap = %v, failure = %q; want %v, %q", c.name, gap, wrong, c.gap, c.wrong)
		}
	}
	if at, fast := startOfFirstFastStreak(writerFromPattern("...x.....").writes, time.Second); !fast || at != 4*time.Second {
		t.Errorf("five fast writes after a failed one: begin at %v, found = %t; want 4s, true", at, fast)
	}
	if _, fast := startOfFirstFastStreak(writerFromPattern(".........").writes, time.Second/2); fast {
		t.Error("slow writes count as fast")
	}
}
