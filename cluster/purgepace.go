package cluster

import "time"

const (
	// purgeRate is how many bytes a second purges may write on a quiet node: 10 GB a day.
	purgeRate = 115_000
	// A busy node may write one more byte for so many that it writes anyway.
	purgeShare = 4

	purgeRests   = 9                // pause after a purge, as a multiple of its duration, up to a minute
	purgeLeast   = 30 * time.Second // the shortest pause, because each purge flushes the state
	purgeLongest = time.Hour
)

// purgePace spaces purges by what they write. A purge rewrites whole tables, however little it
// erases, so frequent ones would wear out the disk.
type purgePace struct {
	rested  time.Time // no purge begins before
	paid    time.Time // from then on, the purges so far are within their rate
	early   bool      // the last purge began before that
	written uint64    // by the state, when this was last told
}

// allows reports whether a purge may begin. written is what the state has written in all. One
// that somebody has requested goes before the earlier ones are paid for, but never two in a row.
func (p *purgePace) allows(now time.Time, written uint64, requested bool) bool {
	if written > p.written {
		p.paid = p.paid.Add(-timeToWrite((written - p.written) / purgeShare))
	}
	p.written = written
	return !now.Before(p.rested) && (!now.Before(p.paid) || requested && !p.early)
}

// purged notes a purge that began and ended at these times. flush is the cost of its flush,
// which comes later.
func (p *purgePace) purged(began, now time.Time, written, flush uint64) {
	cost := timeToWrite(written - min(written, p.written) + flush)
	p.written, p.early = written, began.Before(p.paid)
	p.rested = now.Add(min(max(purgeRests*now.Sub(began), purgeLeast), time.Minute))
	owed := max(0, p.paid.Sub(began))
	p.paid = began.Add(min(owed+cost, purgeLongest))
}

func timeToWrite(bytes uint64) time.Duration {
	return time.Duration(float64(bytes) / purgeRate * float64(time.Second))
}
