package history

import (
	"cmp"
	"slices"
	"time"

	"github.com/onced/onced/fsm"
)

// Silence is how long a cluster must have written nothing to count as ended.
const Silence = 2 * time.Hour

// Fork is where a restored or recovered cluster has left its parent. It is zero if that is unknown.
type Fork struct {
	Index uint64   `json:"index"` // the last entry of the parent that it has
	Time  fsm.Time `json:"timeUs"`
	Made  fsm.Time `json:"madeUs"` // when the restore began, by its machine's clock
}

// Cluster is what an archive says about one of its clusters.
type Cluster struct {
	Birth
	Ancestors []string // the parent first
	Fork      Fork

	End   uint64   // its last archived entry; 0: there is none
	Began fsm.Time // of its oldest base
	Wrote fsm.Time // of End
}

func (c Cluster) line() []string { return append([]string{c.ID}, c.Ancestors...) }

// Related reports whether two clusters come from the same one.
func (c Cluster) Related(other Cluster) bool {
	return slices.ContainsFunc(c.line(), func(id string) bool { return slices.Contains(other.line(), id) })
}

// Clusters are those of an archive.
type Clusters []Cluster

// Get returns the cluster with that id. Of an unknown one it has only the id.
func (all Clusters) Get(id string) Cluster {
	if i := slices.IndexFunc(all, func(c Cluster) bool { return c.ID == id }); i >= 0 {
		return all[i]
	}
	return Cluster{Birth: Birth{ID: id}}
}

// Births returns the relatives of a cluster that could replace it, which its ancestors cannot. A
// sibling can: if a cluster is lost before its first base, its parent is restored again.
func (all Clusters) Births(of Cluster) (births []Birth) {
	for _, c := range all {
		if c.Related(of) && !slices.Contains(of.line(), c.ID) {
			births = append(births, c.Birth)
		}
	}
	return births
}

// Lack says that a relative has decided what a cluster does not know.
type Lack struct {
	ID    string
	Since fsm.Time // the log time at which the two have parted; 0: unknown
}

// Lacks returns the relatives whose decisions a restore of c would forget, except for the copies.
func (all Clusters) Lacks(c Cluster, copies []string) (lacks []Lack) {
	for _, other := range all {
		if other.ID == c.ID || !other.Related(c) || slices.Contains(copies, other.ID) {
			continue
		}
		own, theirs := all.branch(c, other), all.branch(other, c)
		switch {
		case theirs.ID != "" && other.End > other.Fork.Index:
			since := cmp.Or(theirs.Fork.Time, own.Fork.Time)
			lacks = append(lacks, Lack{other.ID, min(since, cmp.Or(own.Fork.Time, since))})
		// What an ancestor had decided before the restore was imported then, as after --until.
		case theirs.ID == "" && other.End > own.Fork.Index && other.Wrote > cmp.Or(own.Fork.Made, own.Began, c.Began):
			lacks = append(lacks, Lack{other.ID, own.Fork.Time})
		}
	}
	return lacks
}

// branch returns the oldest cluster in the line of c that is not in that of other. It is zero if other
// descends from c.
func (all Clusters) branch(c, other Cluster) (oldest Cluster) {
	for _, id := range c.line() {
		if slices.Contains(other.line(), id) {
			break
		}
		oldest = all.Get(id)
	}
	return oldest
}

// Inherited reports whether a child has all that a cluster has archived.
func (all Clusters) Inherited(c Cluster) bool {
	return slices.ContainsFunc(all, func(child Cluster) bool {
		return slices.Index(child.Ancestors, c.ID) == 0 && child.End > 0 && child.Fork.Index >= c.End
	})
}

// Rivals returns the other clusters that have written lately, and after this one had begun.
func (all Clusters) Rivals(id string, began, now fsm.Time) (rivals []Cluster) {
	for _, c := range all {
		if c.ID != id && max(c.Date, c.Wrote) > max(began, now.Add(-Silence)) {
			rivals = append(rivals, c)
		}
	}
	return rivals
}
