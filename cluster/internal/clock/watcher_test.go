package clock

import (
	"strings"
	"testing"
	"time"
)

func TestAWarningOfWrongLogTimeHasItsRemediesInTheSafeOrder(t *testing.T) {
	t.Parallel()
	for offset, want := range map[time.Duration][]string{
		30 * oneDay: {
			"log_time_ahead", "30 days ahead", "1 November 2027 at 00:00 UTC",
			"trusted source", "restart no node", "keys may have been forgotten", "Copy the last backup",
		},
		-25 * time.Hour: {
			"log_time_behind", "25h behind", "15 January 2027 at 10:00 UTC",
			"trusted source", "restart no node", "stop all nodes", "ages every key by 25h", "--keep-forever, or do not stop",
		},
		-90 * time.Second: {"log_time_behind", "1m30s behind", "5 January 2027 at 00:15 UTC"},
		20000 * oneDay:    {"log_time_ahead", "20000 days ahead", " 2574 at"}, // ten times that is no time.Duration
	} {
		w := newLogTimeWarning(lastEntryOfTests.Add(offset), lastEntryOfTests)
		rest := w.Kind + " " + w.Detail + " " + w.Remedy
		for _, part := range want {
			var found bool
			if _, rest, found = strings.Cut(rest, part); !found {
				t.Errorf("log time off by %v: %q is missing or out of order in %+v", offset, part, w)
				break
			}
		}
	}
}

// A false warning would advise a restart or a restore.
func TestLogTimeIsComparedOnlyWithAnAnchorAndAMajorityOfClocks(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		anchored bool
		voters   int
		want     bool
	}{{true, 1, true}, {false, 1, false}, {true, 3, false}} {
		clock := NewLog(time.Now, time.Now, nil)
		clock.SetVoterCount(c.voters)
		if c.anchored {
			clock.ObserveLeaderTime(lastEntryOfTests)
		}
		if _, _, known := clock.CompareWithWallClocks(); known != c.want {
			t.Errorf("anchored = %t, one clock of %d: the difference is known = %t, want %t", c.anchored, c.voters, known, c.want)
		}
	}
}
