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

// Room says how much free space a disk has.
type Room int

const (
	Ample Room = iota
	Tight      // less than twice the disk reserve
	Short      // less than the disk reserve
)

// Member has the facts about one node, as it has last reported them. The zero value of each
// fact means well or unknown, so a release that does not report a fact is not sick for it.
type Member struct {
	ID      string
	Voter   bool
	Leaving bool // it is drained, or being removed
	Answers bool // it has answered the last ping
	Halted  bool

	Room          Room
	AlmostShort   bool   // less than 1.25 disk reserves are left; a node knows this only of itself
	Full          bool   // its log takes only the entries that pass a full disk
	LacksSnapshot bool   // it needs a snapshot that does not fit on its disk
	LogIndex      uint64 // where its log ends

	Sync             time.Duration // the median of its latest syncs
	Waited           time.Duration // for how long none of its calls has been decided
	Stuck            string        // what it is stuck in, in words that follow its id
	OutOfDescriptors bool

	LacksCurrentKey bool
	MissingKeys     []uint64 // the older encryption keys that responses need, and that it lacks
}

// Stores reports whether the member can confirm entries.
func (m Member) Stores() bool { return m.Answers && !m.Halted && !m.Full }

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

// voters returns the ids of the voters that match.
func (v View) voters(match func(Member) bool) (ids []string) {
	for _, m := range v.Members {
		if m.Voter && match(m) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// majority reports whether the voters that match are a majority of all voters.
func (v View) majority(match func(Member) bool) bool {
	all := v.voters(func(Member) bool { return true })
	return len(v.voters(match)) >= Majority(len(all))
}
