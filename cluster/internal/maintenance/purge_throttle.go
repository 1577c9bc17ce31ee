package maintenance

import "time"

const (
	// purgeRate is how many bytes a second purges may write on a quiet node: 10 GB a day.
	purgeRate = 115_000
	// A busy node may write one more byte for so many that it writes anyway.
	purgeBusyDivisor = 4

	purgePauseFactor = 9                // pause after a purge, as a multiple of its duration, up to a minute
	minPurgePause    = 30 * time.Second // the shortest pause, because each purge flushes the state
	maxPurgePause    = time.Hour
)

// purgeThrottle spaces purges by what they write. A purge rewrites whole tables, however little it
// erases, so frequent ones would wear out the disk.
type purgeThrottle struct {
	notBefore    time.Time // no purge begins before
	withinRateAt time.Time // from then on, the purges so far are within their rate
	early        bool      // the last purge began before that
	written      uint64    // by the state, at the last call
}

// canPurge reports whether a purge may begin. written is what the state has written in all. One
// that somebody has requested may exceed the rate, but never two in a row.
func (t *purgeThrottle) canPurge(now time.Time, written uint64, requested bool) bool {
	if written > t.written {
		t.withinRateAt = t.withinRateAt.Add(-timeToPurgeBytes((written - t.written) / purgeBusyDivisor))
	}
	t.written = written
	return !now.Before(t.notBefore) && (!now.Before(t.withinRateAt) || requested && !t.early)
}

// recordPurge records a purge that began and ended at these times. flush is the cost of its flush,
// which comes later.
func (t *purgeThrottle) recordPurge(began, now time.Time, written, flush uint64) {
	cost := timeToPurgeBytes(written - min(written, t.written) + flush)
	t.written, t.early = written, began.Before(t.withinRateAt)
	t.notBefore = now.Add(min(max(purgePauseFactor*now.Sub(began), minPurgePause), time.Minute))
	owed := max(0, t.withinRateAt.Sub(began))
	t.withinRateAt = began.Add(min(owed+cost, maxPurgePause))
}

func timeToPurgeBytes(bytes uint64) time.Duration {
	return time.Duration(float64(bytes) / purgeRate * float64(time.Second))
}
