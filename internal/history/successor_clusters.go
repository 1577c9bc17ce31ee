package history

import (
	"slices"

	"github.com/onced/onced/fsm"
)

// ClusterCreation says when a restored or recovered cluster first wrote to the archive, by the target's clock.
type ClusterCreation struct {
	ID   string   `json:"id"`
	Date fsm.Time `json:"dateUs"` // 0: unknown, as after a restore by version 0.4.0
}

// Family is the evidence about the clusters that descend from this one, or from one of its ancestors.
type Family struct {
	Unread bool // the last read has failed, and the node has paused since the one before
	Births []ClusterCreation
	Own    Uptime
	Peers  []Uptime // of the other nodes that have responded
	// Ignored has the ids in --ignore-successor.
	Ignored []string
}

// Successors returns the relatives that were made while this cluster was down. Nobody who was there
// says otherwise, so the callers may have moved to them.
func (f Family) Successors() (successors []ClusterCreation) {
	for _, b := range f.Births {
		if f.Own.mayBeReplacedByCluster(b) && !f.isRuledOutAsSuccessor(b) {
			successors = append(successors, b)
		}
	}
	return successors
}

func (f Family) isRuledOutAsSuccessor(b ClusterCreation) bool {
	return slices.Contains(f.Ignored, b.ID) ||
		slices.ContainsFunc(f.Peers, func(r Uptime) bool { return r.ranAfterClusterCreation(b) })
}

// UpdatedUptime returns the node's own uptime, with what the peers and the operator have said.
func (f Family) UpdatedUptime() Uptime {
	r := f.Own
	for _, b := range f.Births {
		if f.Own.mayBeReplacedByCluster(b) && f.isRuledOutAsSuccessor(b) {
			r.Outlived = lastN(append(slices.Clone(r.Outlived), b.ID), maxPauses)
		}
	}
	return r
}

// maxPauses limits the lists of Uptime.
const maxPauses = 32

// Uptime is what a node knows of the times at which its cluster has run. An idle cluster logs
// nothing, and one that is back beside its successor logs again, so neither log nor archive shows that alone.
type Uptime struct {
	// Until is the last time at which the node is known to have been with a majority.
	Until fsm.Time `json:"untilUs,omitzero"`
	// Pauses are the times at which it was not, the oldest first. The others may have run then.
	Pauses []Pause `json:"pauses,omitempty"`
	// Archived is the time of an entry that the cluster has archived. A node archives nothing before it
	// has checked for a successor, so no relative from before that time is one.
	Archived fsm.Time `json:"archivedUs,omitzero"`
	// Outlived has the relatives from its pauses that are known not to be successors.
	Outlived []string `json:"outlived,omitempty"`
}

// Pause is a time in which a node was down, or without a majority.
type Pause struct {
	From fsm.Time `json:"fromUs"`
	To   fsm.Time `json:"toUs,omitzero"` // 0: it lasts
}

// LastPause returns the newest pause, which is zero if there is none.
func (u Uptime) LastPause() Pause {
	if len(u.Pauses) == 0 {
		return Pause{}
	}
	return u.Pauses[len(u.Pauses)-1]
}

// IsPaused reports whether a pause lasts.
func (u Uptime) IsPaused() bool { return len(u.Pauses) > 0 && u.LastPause().To == 0 }

// BeginPause begins a pause, unless one lasts. lastEntry is the time at which the node's log ends.
func (u Uptime) BeginPause(lastEntry fsm.Time) Uptime {
	if !u.IsPaused() {
		u.Until = max(u.Until, lastEntry)
		u.Pauses = lastN(append(slices.Clone(u.Pauses), Pause{From: u.Until}), maxPauses)
	}
	return u
}

// RecordRunning records that the node is with a majority now, which ends a pause.
func (u Uptime) RecordRunning(now fsm.Time) Uptime {
	if u.IsPaused() {
		u.Pauses = slices.Clone(u.Pauses)
		u.Pauses[len(u.Pauses)-1].To = now
	}
	u.Until = now
	return u
}

func (u Uptime) wasDownAt(t fsm.Time) bool {
	return slices.ContainsFunc(u.Pauses, func(p Pause) bool { return p.From < t && (p.To == 0 || t <= p.To) })
}

// ranAfterClusterCreation reports whether the node knows that its cluster went on after the relative b was made.
func (u Uptime) ranAfterClusterCreation(b ClusterCreation) bool {
	return slices.Contains(u.Outlived, b.ID) || b.Date < u.Archived || b.Date <= u.Until && !u.wasDownAt(b.Date)
}

// mayBeReplacedByCluster reports whether a relative is a successor, for all that this node knows.
func (u Uptime) mayBeReplacedByCluster(b ClusterCreation) bool {
	return b.Date != 0 && u.wasDownAt(b.Date) && !u.ranAfterClusterCreation(b)
}

// lastN returns the last n elements of a list.
func lastN[T any](list []T, n int) []T { return list[max(0, len(list)-n):] }
