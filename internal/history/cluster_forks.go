package history

import (
	"cmp"
	"slices"
	"time"

	"github.com/onced/onced/fsm"
)

// InactiveAfter is how long a cluster must have written nothing to count as ended.
const InactiveAfter = 2 * time.Hour

// Fork is where a restored or recovered cluster has left its parent. It is zero if that is unknown.
type Fork struct {
	Index uint64   `json:"index"` // the last entry of the parent that it has
	Time  fsm.Time `json:"timeUs"`
	Made  fsm.Time `json:"madeUs"` // when the restore began, by its machine's clock
}

// Cluster is what an archive says about one of its clusters.
type Cluster struct {
	ClusterCreation
	Ancestors []string // the parent first
	Fork      Fork

	End   uint64   // its last archived entry; 0: there is none
	Began fsm.Time // of its oldest base
	Wrote fsm.Time // of End
}

func (c Cluster) selfAndAncestorIDs() []string { return append([]string{c.ID}, c.Ancestors...) }

// IsRelatedTo reports whether two clusters come from the same one.
func (c Cluster) IsRelatedTo(other Cluster) bool {
	return slices.ContainsFunc(c.selfAndAncestorIDs(), func(id string) bool {
		return slices.Contains(other.selfAndAncestorIDs(), id)
	})
}

// Clusters are those of an archive.
type Clusters []Cluster

// Get returns the cluster with that id. Of an unknown one it has only the id.
func (all Clusters) Get(id string) Cluster {
	if i := slices.IndexFunc(all, func(c Cluster) bool { return c.ID == id }); i >= 0 {
		return all[i]
	}
	return Cluster{ClusterCreation: ClusterCreation{ID: id}}
}

// PossibleSuccessors returns the relatives of a cluster that could replace it, which its ancestors cannot. A
// sibling can: if a cluster is lost before its first base, its parent is restored again.
func (all Clusters) PossibleSuccessors(of Cluster) (births []ClusterCreation) {
	for _, c := range all {
		if c.IsRelatedTo(of) && !slices.Contains(of.selfAndAncestorIDs(), c.ID) {
			births = append(births, c.ClusterCreation)
		}
	}
	return births
}

// MissingHistory says that a relative has decided what a cluster does not know.
type MissingHistory struct {
	ID    string
	Since fsm.Time // the log time at which the two have parted; 0: unknown
}

// MissingHistories returns the relatives whose decisions a restore of c would forget, except for the copies.
func (all Clusters) MissingHistories(c Cluster, copies []string) (lacks []MissingHistory) {
	for _, other := range all {
		if other.ID == c.ID || !other.IsRelatedTo(c) || slices.Contains(copies, other.ID) {
			continue
		}
		own, theirs := all.firstDivergedAncestor(c, other), all.firstDivergedAncestor(other, c)
		switch {
		case theirs.ID != "" && other.End > other.Fork.Index:
			since := cmp.Or(theirs.Fork.Time, own.Fork.Time)
			lacks = append(lacks, MissingHistory{other.ID, min(since, cmp.Or(own.Fork.Time, since))})
		// What an ancestor had decided before the restore was imported then, as after --until.
		case theirs.ID == "" && other.End > own.Fork.Index && other.Wrote > cmp.Or(own.Fork.Made, own.Began, c.Began):
			lacks = append(lacks, MissingHistory{other.ID, own.Fork.Time})
		}
	}
	return lacks
}

// firstDivergedAncestor returns the oldest cluster in the line of c that is not in that of other. It is
// zero if other descends from c.
func (all Clusters) firstDivergedAncestor(c, other Cluster) (oldest Cluster) {
	for _, id := range c.selfAndAncestorIDs() {
		if slices.Contains(other.selfAndAncestorIDs(), id) {
			break
		}
		oldest = all.Get(id)
	}
	return oldest
}

// IsContainedInChild reports whether a child has all that a cluster has archived.
func (all Clusters) IsContainedInChild(c Cluster) bool {
	return slices.ContainsFunc(all, func(child Cluster) bool {
		return slices.Index(child.Ancestors, c.ID) == 0 && child.End > 0 && child.Fork.Index >= c.End
	})
}

// OtherActiveClusters returns the other clusters that have written lately, and after this one had begun.
func (all Clusters) OtherActiveClusters(id string, began, now fsm.Time) (rivals []Cluster) {
	for _, c := range all {
		if c.ID != id && max(c.Date, c.Wrote) > max(began, now.Add(-InactiveAfter)) {
			rivals = append(rivals, c)
		}
	}
	return rivals
}

// ClockSlack is the difference between clocks that is tolerated.
const ClockSlack = 10 * time.Second
