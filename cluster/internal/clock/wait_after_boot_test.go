package clock

import (
	"cmp"
	"math/rand"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
)

const oneDay = 24 * time.Hour

var lastEntryOfTests = fsm.TimeOf(time.Date(2027, 1, 5, 0, 0, 0, 0, time.UTC))

// jumpMustWaitAfter is the rule as the manual gives it, once some time has passed for the machines.
func jumpMustWaitAfter(passed time.Duration, clocks []Wall) bool {
	var first, second []fsm.Time
	for _, c := range clocks {
		first = append(first, c.Shows)
		if c.JustBootedFor > passed {
			c.Shows = lastEntryOfTests
		}
		second = append(second, max(c.Shows, lastEntryOfTests)) // log time never goes back
	}
	slices.Sort(first)
	slices.Sort(second)
	middle := (len(clocks) - 1) / 2
	return first[middle].Sub(second[middle]) > time.Hour
}

func TestAJumpWaitsExactlyWhileTheTwoMediansAreOverAnHourApart(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewSource(1))
	ahead := []time.Duration{-9000 * oneDay, 0, time.Hour, time.Hour + time.Microsecond, 2 * oneDay, 30*oneDay - time.Hour, 30 * oneDay}
	booted := []time.Duration{0, 0, time.Nanosecond, time.Minute, NTPPatience}
	waits := 0
	for range 5000 {
		clocks := make([]Wall, 1+rng.Intn(7))
		for i := range clocks {
			clocks[i] = Wall{lastEntryOfTests.Add(ahead[rng.Intn(len(ahead))]), booted[rng.Intn(len(booted))]}
		}
		slices.SortFunc(clocks, func(a, b Wall) int { return cmp.Compare(a.Shows, b.Shows) })

		w := waitBeforeJump(clocks, lastEntryOfTests)
		if jumpMustWaitAfter(w.left, clocks) || w.left > 0 && !jumpMustWaitAfter(w.left-1, clocks) {
			t.Fatalf("clocks %v: the wait is %v, but the rule ends it at another time", clocks, w.left)
		}
		if w.left > 0 {
			waits++
		}
		if w = waitBeforeJump(clocks, 0); w != (clockWait{}) {
			t.Fatalf("clocks %v: a first start waits: %+v", clocks, w)
		}
	}
	if waits < 500 {
		t.Errorf("%d of the cases wait, want at least 500", waits)
	}
}

// The operator has followed the advice, and has stopped a node with a wrong clock before the end of the wait.
func TestTheClockOfAStoppedPeerIsNeverTrusted(t *testing.T) {
	t.Parallel()
	now := time.Now()
	wrong := lastEntryOfTests.Add(30 * oneDay)
	c := NewLog(func() time.Time { return now }, wrong.Std, nil)
	c.SetVoterCount(3)
	c.RecordPeerWallClock("stopped", Wall{wrong, time.Second}, 0)
	for range maxWallReadingAge / time.Second {
		c.RecordPeerWallClock("right", Wall{Shows: lastEntryOfTests}, 0)
		now = now.Add(time.Second)
		if stamp, _, ok := c.NextTimestamp(lastEntryOfTests); ok {
			t.Fatalf("log time jumps by %v, want a wait", stamp.Sub(lastEntryOfTests))
		}
	}
}

func TestAMachineHasJustBootedForFiveMinutes(t *testing.T) {
	t.Parallel()
	for uptime, want := range map[time.Duration]time.Duration{0: 5 * time.Minute, 4 * time.Minute: time.Minute, time.Hour: 0} {
		if got := NewLog(time.Now, time.Now, func() time.Duration { return uptime }).JustBootedFor(); got != want {
			t.Errorf("after %v, the machine counts as just booted for %v more, want %v", uptime, got, want)
		}
	}
	if got := NewLog(time.Now, time.Now, nil).JustBootedFor(); got != 0 {
		t.Errorf("without an uptime, the machine counts as just booted for %v, want 0", got)
	}
}

func TestTheWaitIsDescribedWithItsJumpAndNoLaterThanItsEnd(t *testing.T) {
	t.Parallel()
	for w, want := range map[clockWait][2]string{
		{30*oneDay - time.Minute, 252900 * time.Millisecond}: {"waits 4m12s more", "are 30 days ahead"},
		{25*time.Hour + time.Second, time.Millisecond}:       {"waits 1s more", "are 25h ahead"},
	} {
		if got := w.describe(); !strings.Contains(got, want[0]) || !strings.Contains(got, want[1]) {
			t.Errorf("%+v is described as %q, want %q in it", w, got, want)
		}
	}
	if got := (clockWait{}).describe(); got != "" {
		t.Errorf("no wait is described as %q, want nothing", got)
	}
}
