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

// leaderHandicap is a condition that makes a node a worse leader.
type leaderHandicap struct {
	// has must hold for a node in the view of the others whenever it holds in its own.
	// Otherwise they would give it the leadership that it has just given up.
	has func(v View, m Member) bool
	// describe says why this handicap makes a leader hand over.
	describe func(m Member) string
	// tolerated reports whether the leader keeps leading in spite of it. nil: never.
	tolerated func(v View, slow time.Duration) bool
}

// handicaps is the ranking of leaders. It goes from the mildest to the gravest.
var handicaps = []leaderHandicap{
	{
		has:      func(_ View, m Member) bool { return m.AvoidsLeading },
		describe: fixedHandicapDescription("it has the setting avoid-leading"),
	},
	{
		// A leader counts itself as low on space later than the others do. With one threshold,
		// disks that fill at the same pace would pass leadership to and fro.
		has: func(v View, m Member) bool {
			return m.FreeSpace == LowOnSpace && !m.Full && (m.ID != v.Self || m.AlmostNearlyFull)
		},
		describe: fixedHandicapDescription("its disk is low on space"),
	},
	{
		has:      View.lacksOlderEncryptionKey,
		describe: fixedHandicapDescription("it lacks an older encryption key, which responses still need"),
	},
	{
		has: View.isDiskTooSlowToLead,
		describe: func(m Member) string {
			return fmt.Sprintf("a sync takes %v on its disk, and a majority is clearly faster", m.Sync.Round(10*time.Millisecond))
		},
		tolerated: func(_ View, slow time.Duration) bool { return slow < SlowFor },
	},
	{
		has:      func(_ View, m Member) bool { return m.OutOfDescriptors },
		describe: fixedHandicapDescription("it " + NoDescriptors),
	},
	{
		has:      func(_ View, m Member) bool { return m.LacksCurrentKey },
		describe: fixedHandicapDescription("it lacks the current encryption key"),
	},
	{
		has:       func(_ View, m Member) bool { return m.FreeSpace == NearlyFull && !m.Full },
		describe:  fixedHandicapDescription("its disk is nearly full"),
		tolerated: func(v View, _ time.Duration) bool { return !v.hasVoterMajority(hasFreeSpace) },
	},
	{
		has:       func(_ View, m Member) bool { return m.Full },
		describe:  fixedHandicapDescription("its disk is full"),
		tolerated: func(v View, _ time.Duration) bool { return !v.hasVoterMajority(Member.CanStoreEntries) },
	},
}

func fixedHandicapDescription(text string) func(Member) string {
	return func(Member) string { return text }
}

// handicapBits has a bit for each of the handicaps that a node has, and 0 is healthy. So the
// gravest handicap decides which of two nodes is better, and one that both have hides no other.
type handicapBits uint

// avoidsLeadingBit is that of the first row.
const avoidsLeadingBit handicapBits = 1

func (v View) leaderHandicapsOf(m Member) (r handicapBits) {
	for row, a := range handicaps {
		if a.has(v, m) {
			r |= 1 << row
		}
	}
	return r
}

// lacksOlderEncryptionKey reports whether m lacks a needed key that another voter has.
func (v View) lacksOlderEncryptionKey(m Member) bool {
	return slices.ContainsFunc(m.MissingKeys, func(key uint64) bool {
		holders := v.matchingVoterIDs(func(o Member) bool { return o.Responds && !slices.Contains(o.MissingKeys, key) })
		return len(holders) > 0
	})
}

// isDiskTooSlowToLead reports whether writes would be clearly faster under another leader than
// m. Every write waits for the leader's disk, but only for the faster half of the followers'.
func (v View) isDiskTooSlowToLead(m Member) bool {
	// m may reach a fast node that this one cannot reach, so being faster than m is enough here.
	return m.Sync >= SlowSync && (v.fsyncsSlowerThanMajority(m) || hasClearlyFasterFsync(v.Member(v.Self), m))
}

// fsyncsSlowerThanMajority reports whether a majority syncs clearly faster than m.
func (v View) fsyncsSlowerThanMajority(m Member) bool {
	return v.hasVoterMajority(func(o Member) bool { return hasClearlyFasterFsync(o, m) })
}

func hasClearlyFasterFsync(fast, slow Member) bool {
	return fast.canLeadNow() && fast.Sync > 0 && fast.Sync*clearlyFaster <= slow.Sync
}

// canLeadNow reports whether m could take over now. A node without file descriptors could not ask
// for votes.
func (m Member) canLeadNow() bool { return m.CanStoreEntries() && m.Stuck == "" && !m.OutOfDescriptors }

// SelfIsSlow reports whether this node's disk is too slow for a leader.
func (v View) SelfIsSlow() bool { return v.isDiskTooSlowToLead(v.Member(v.Self)) }
