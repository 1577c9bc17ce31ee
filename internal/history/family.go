package history

import (
	"slices"

	"github.com/onced/onced/fsm"
)

// Birth says when a restored or recovered cluster first wrote to the archive, by the target's clock.
type Birth struct {
	ID   string   `json:"id"`
	Date fsm.Time `json:"dateUs"` // 0: unknown, as after a restore by version 0.4.0
}

// Family is the evidence about the clusters that descend from this one, or from one of its ancestors.
type Family struct {
	Unread bool // the last look has failed, and the node has paused since the one before
	Births []Birth
	Own    Runs
	Peers  []Runs // of the other nodes that have responded
	// Ignored has the ids in --ignore-successor.
	Ignored []string
}

// Successors returns the relatives that were made while this cluster was down. Nobody who was there
// says otherwise, so the callers may have moved to them.
func (f Family) Successors() (successors []Birth) {
	for _, b := range f.Births {
		if f.Own.doubts(b) && !f.clears(b) {
			successors = append(successors, b)
		}
	}
	return successors
}

func (f Family) clears(b Birth) bool {
	return slices.Contains(f.Ignored, b.ID) || slices.ContainsFunc(f.Peers, func(r Runs) bool { return r.outlives(b) })
}

// Learned returns the node's own runs, with what the peers and the operator have said.
func (f Family) Learned() Runs {
	r := f.Own
	for _, b := range f.Births {
		if f.Own.doubts(b) && f.clears(b) {
			r.Outlived = newest(append(slices.Clone(r.Outlived), b.ID), keptPauses)
		}
	}
	return r
}

// keptPauses limits the lists of Runs.
const keptPauses = 32

// Runs is what a node knows of the times at which its cluster has run. An idle cluster logs
// nothing, and one that is back beside its successor logs again, so neither log nor archive can tell alone.
type Runs struct {
	// Until is the last time at which the node is known to have been with a majority.
	Until fsm.Time `json:"untilUs,omitzero"`
	// Pauses are the times at which it was not, the oldest first. The others may have run then.
	Pauses []Pause `json:"pauses,omitempty"`
	// Archived is the time of an entry that the cluster has archived. A node archives nothing before it
	// has looked for a successor, so no relative from before that time is one.
	Archived fsm.Time `json:"archivedUs,omitzero"`
	// Outlived has the relatives from its pauses that are known not to be successors.
	Outlived []string `json:"outlived,omitempty"`
}

// Pause is a time in which a node was down, or without a majority.
type Pause struct {
	From fsm.Time `json:"fromUs"`
	To   fsm.Time `json:"toUs,omitzero"` // 0: it lasts
}

// Last returns the newest pause, which is zero if there is none.
func (r Runs) Last() Pause {
	if len(r.Pauses) == 0 {
		return Pause{}
	}
	return r.Pauses[len(r.Pauses)-1]
}

// Paused reports whether a pause lasts.
func (r Runs) Paused() bool { return len(r.Pauses) > 0 && r.Last().To == 0 }

// Stopped begins a pause, unless one lasts. lastEntry is the time at which the node's log ends.
func (r Runs) Stopped(lastEntry fsm.Time) Runs {
	if !r.Paused() {
		r.Until = max(r.Until, lastEntry)
		r.Pauses = newest(append(slices.Clone(r.Pauses), Pause{From: r.Until}), keptPauses)
	}
	return r
}

// Running notes that the node is with a majority now, which ends a pause.
func (r Runs) Running(now fsm.Time) Runs {
	if r.Paused() {
		r.Pauses = slices.Clone(r.Pauses)
		r.Pauses[len(r.Pauses)-1].To = now
	}
	r.Until = now
	return r
}

func (r Runs) pausedAt(t fsm.Time) bool {
	return slices.ContainsFunc(r.Pauses, func(p Pause) bool { return p.From < t && (p.To == 0 || t <= p.To) })
}

// outlives reports whether the node knows that its cluster went on after a birth.
func (r Runs) outlives(b Birth) bool {
	return slices.Contains(r.Outlived, b.ID) || b.Date < r.Archived || b.Date <= r.Until && !r.pausedAt(b.Date)
}

// doubts reports whether a relative is a successor, for all that this node knows.
func (r Runs) doubts(b Birth) bool { return b.Date != 0 && r.pausedAt(b.Date) && !r.outlives(b) }

// newest returns the last n elements of a list.
func newest[T any](list []T, n int) []T { return list[max(0, len(list)-n):] }
