package clock

import (
	"fmt"
	"slices"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// Log time jumps only when a leader has no anchor, and then to the median of the wall clocks. A jump
// cannot be undone, and the sweep removes every key that it passes. A machine may boot with a wrong
// clock, which NTP corrects soon after. So a long jump waits while it rests on such machines.
//
// The wait only delays the jump. Leaving those clocks out of the median would give it to a wrong
// minority. Serving with the old log time meanwhile would let the new keys expire at the jump.

const (
	NTPPatience       = 5 * time.Minute // from the boot
	longestJumpAtOnce = time.Hour
)

// JustBootedFor returns for how much longer this machine counts as just booted, or 0.
func (c *Log) JustBootedFor() time.Duration {
	if c.uptime == nil {
		return 0
	}
	return max(0, NTPPatience-c.uptime())
}

// clockWait is a jump of log time that has to wait. The zero value means no wait.
type clockWait struct {
	jump time.Duration
	left time.Duration // until the jump, unless a clock changes
}

// waitBeforeJump decides whether log time may jump from the last entry to the median of clocks, which are sorted.
//
// The rule takes a second median, in which each machine that has just booted shows the time of the last
// entry. The jump waits while the first median is more than longestJumpAtOnce ahead of the second.
// That ends once a majority of the clocks supports the jump, and is of machines that are long up.
func waitBeforeJump(clocks []Wall, lastEntry fsm.Time) clockWait {
	median := lowerMedian(clocks)
	nearMedian := median.Add(-longestJumpAtOnce)
	if lastEntry == 0 || lastEntry >= nearMedian { // 0: a first start
		return clockWait{}
	}

	var supportersBootedFor []time.Duration
	for _, c := range clocks {
		if c.Shows >= nearMedian {
			supportersBootedFor = append(supportersBootedFor, c.JustBootedFor)
		}
	}
	slices.Sort(supportersBootedFor)
	if left := supportersBootedFor[len(clocks)/2]; left > 0 {
		return clockWait{jump: median.Sub(lastEntry), left: left}
	}
	return clockWait{}
}

// describe returns the wait in words that make a sentence, or "".
func (w clockWait) describe() string {
	if w.left == 0 {
		return ""
	}
	return fmt.Sprintf("the cluster waits %s more for NTP, because the clocks of machines that have just booted "+
		"are %s ahead of the last write; if they are wrong, correct them or stop the nodes before then, or keys will be forgotten",
		idem.FormatDuration(max(time.Second, w.left.Truncate(time.Second))), FormatDifference(w.jump))
}

// FormatDifference returns d, which may be years, in the precision that people need.
func FormatDifference(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d >= 2*day:
		return fmt.Sprintf("%d days", d.Round(day)/day)
	case d >= time.Hour:
		return idem.FormatDuration(d.Round(time.Minute))
	}
	return idem.FormatDuration(d.Round(time.Second))
}
