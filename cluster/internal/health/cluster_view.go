// Package health decides what follows from the facts about a cluster's nodes: who should lead,
// which disks block writes, when followers drop their leader, and what a status says about a
// node. It has no goroutine, lock, clock or I/O. Package cluster gathers the facts, and acts.
package health

import "time"

// View is what one node knows about all members at one moment.
type View struct {
	Self    string
	Leader  string   // "" if none is known
	Members []Member // raft's configuration; Self is missing before it has joined
}

// FreeSpace says how much free space a disk has.
type FreeSpace int

const (
	EnoughSpace FreeSpace = iota
	LowOnSpace            // less than twice the disk reserve
	NearlyFull            // less than the disk reserve
)

// Member has the facts about one node, as it has last reported them. The zero value of each fact
// means healthy or unknown, so a release that does not report a fact is not unhealthy for it.
type Member struct {
	ID       string
	Voter    bool
	Leaving  bool // it is drained, or being removed
	Responds bool // it has responded to the last ping
	Halted   bool
	Run      uint64 // changes when it restarts or was paused
	Index    uint64 // up to which it has both state and log

	AvoidsLeading bool // its setting avoid-leading
	LedLately     bool // it has lost leadership or was given it a short time ago, as far as any node knows

	FreeSpace        FreeSpace
	AlmostNearlyFull bool   // less than 1.25 disk reserves are left; a node knows this only of itself
	Full             bool   // its log takes only the entries that pass a full disk
	LacksSnapshot    bool   // it needs a snapshot that does not fit on its disk
	LogIndex         uint64 // where its log ends

	Sync             time.Duration // the median of its latest syncs
	Waited           time.Duration // for how long none of its calls has been decided
	Stuck            string        // what it is stuck in, in words that follow its id
	OutOfDescriptors bool

	LacksCurrentKey bool
	MissingKeys     []uint64 // the older encryption keys that responses need, and that it lacks
}

// CanStoreEntries reports whether the member can confirm entries.
func (m Member) CanStoreEntries() bool { return m.Responds && !m.Halted && !m.Full }

// Member returns the facts about a node. One that is not a member has none.
func (v View) Member(id string) Member {
	for _, m := range v.Members {
		if m.ID == id {
			return m
		}
	}
	return Member{ID: id}
}

// Majority returns how many of so many voters it takes to decide.
func Majority(voters int) int { return voters/2 + 1 }

// matchingVoterIDs returns the ids of the voters that match.
func (v View) matchingVoterIDs(match func(Member) bool) (ids []string) {
	for _, m := range v.Members {
		if m.Voter && match(m) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// hasVoterMajority reports whether the voters that match are a majority of all voters.
func (v View) hasVoterMajority(match func(Member) bool) bool {
	all := v.matchingVoterIDs(func(Member) bool { return true })
	return len(v.matchingVoterIDs(match)) >= Majority(len(all))
}
