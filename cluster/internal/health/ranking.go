package health

import (
	"fmt"
	"slices"
	"time"
)

const (
	// SlowSync is the sync time from which a node can be too slow to lead.
	SlowSync      = 100 * time.Millisecond
	clearlyFaster = 4 // times
	// SlowFor is how long a leader must have been slow before it hands over.
	SlowFor = 5 * time.Second
)

// ailment is one row of the ranking.
type ailment struct {
	// has must hold for a node in the view of the others whenever it holds in its own.
	// Otherwise they would give it the leadership that it has just given up.
	has func(v View, m Member) bool
	// says describes the ailment of a leader.
	says func(m Member) string
	// endured reports whether the leader keeps leading in spite of it. nil: never.
	endured func(v View, slow time.Duration) bool
}

// ranking lists what makes a node a worse leader, from the mildest to the gravest.
var ranking = []ailment{
	{
		// A leader takes itself for tight later than the others do. With one threshold, disks
		// that fill at the same pace would pass leadership to and fro.
		has:  func(v View, m Member) bool { return m.Room == Tight && !m.Full && (m.ID != v.Self || m.AlmostShort) },
		says: words("its disk is low on space"),
	},
	{
		has:  View.lacksOlderKey,
		says: words("it lacks an older encryption key, which responses still need"),
	},
	{
		has: View.slow,
		says: func(m Member) string {
			return fmt.Sprintf("a sync takes %v on its disk, and a majority is clearly faster", m.Sync.Round(10*time.Millisecond))
		},
		endured: func(_ View, slow time.Duration) bool { return slow < SlowFor },
	},
	{
		has:  func(_ View, m Member) bool { return m.OutOfDescriptors },
		says: words("it " + NoDescriptors),
	},
	{
		has:  func(_ View, m Member) bool { return m.LacksCurrentKey },
		says: words("it lacks the current encryption key"),
	},
	{
		has:     func(_ View, m Member) bool { return m.Room == Short && !m.Full },
		says:    words("its disk is nearly full"),
		endured: func(v View, _ time.Duration) bool { return !v.majority(hasRoom) },
	},
	{
		has:     func(_ View, m Member) bool { return m.Full },
		says:    words("its disk is full"),
		endured: func(v View, _ time.Duration) bool { return !v.majority(Member.Stores) },
	},
}

func words(text string) func(Member) string { return func(Member) string { return text } }

// rank has a bit for each row of the ranking that a node has, and 0 is healthy. So the gravest
// ailment decides which of two nodes is better, and one that both have hides no other.
type rank uint

func (v View) rank(m Member) (r rank) {
	for row, a := range ranking {
		if a.has(v, m) {
			r |= 1 << row
		}
	}
	return r
}

// lacksOlderKey reports whether m lacks a needed key that another voter has.
func (v View) lacksOlderKey(m Member) bool {
	return slices.ContainsFunc(m.MissingKeys, func(key uint64) bool {
		holders := v.voters(func(o Member) bool { return o.Answers && !slices.Contains(o.MissingKeys, key) })
		return len(holders) > 0
	})
}

// slow reports whether writes would be clearly faster under another leader than m. Every write
// waits for the leader's disk, but only for the faster half of the followers'.
func (v View) slow(m Member) bool {
	// m may hear a fast node that this one cannot reach, so being faster than m is enough here.
	return m.Sync >= SlowSync && (v.outpaced(m) || outpaces(v.Member(v.Self), m))
}

// outpaced reports whether a majority syncs clearly faster than m.
func (v View) outpaced(m Member) bool {
	return v.majority(func(o Member) bool { return outpaces(o, m) })
}

func outpaces(fast, slow Member) bool {
	return fast.works() && fast.Sync > 0 && fast.Sync*clearlyFaster <= slow.Sync
}

// works reports whether m could take over now. A node without file descriptors could not ask
// for votes.
func (m Member) works() bool { return m.Stores() && m.Stuck == "" && !m.OutOfDescriptors }

// SelfIsSlow reports whether this node's disk is too slow for a leader.
func (v View) SelfIsSlow() bool { return v.slow(v.Member(v.Self)) }
