package backup

import (
	"cmp"
	"slices"
	"strings"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/history"
)

// DiffPlan says with which cluster of an archive a baseline is compared, and what that leaves out.
type DiffPlan struct {
	ClusterID string
	Since     fsm.Time // that cluster's log must be replayed from here or earlier; 0: unknown

	// Other clusters whose decisions the baseline may lack.
	Relatives []string // they have run beside the baseline's cluster or one of its ancestors
	Ancestors []string // a restore has dropped their last decisions, and nothing shows that those were imported
}

// PlanComparison returns the DiffPlan for an archive with this family. clusterID is the operator's
// choice, and namespace the one to import. Either may be empty.
func (b *Baseline) PlanComparison(family history.Clusters, clusterID, namespace string) DiffPlan {
	own := clusterAncestryOf(b.reader.Machine())
	self := family.Get(own.ID)
	self.Ancestors = own.Ancestors
	line := []history.Cluster{self} // each is followed by its parent
	for _, id := range own.Ancestors {
		line = append(line, family.Get(id))
	}

	plan := DiffPlan{ClusterID: cmp.Or(clusterID, b.defaultClusterToCompare())}
	for _, lack := range family.MissingHistories(self, nil) {
		if lack.ID != plan.ClusterID {
			plan.Relatives = append(plan.Relatives, lack.ID)
		}
	}

	depth := slices.IndexFunc(line, func(c history.Cluster) bool { return c.ID == plan.ClusterID })
	switch depth {
	case -1:
		return plan
	case 0:
		plan.Since = b.reader.Machine().Now()
	case 1: // the archive has the fork only once the restored cluster has written to it
		plan.Since = cmp.Or(self.Fork.Time, b.earliestRestoreHoldTime())
	default:
		plan.Since = line[depth-1].Fork.Time
	}

	if clusterID == own.ID && !b.isNamespaceHeldByRestore(namespace) {
		return plan // the operator asks what has changed in this cluster
	}
	for i := depth + 1; i < len(line); i++ {
		imported := i > 1 && b.wasNamespaceOpenAtRestore(namespace, self.Fork)
		if line[i].End > line[i-1].Fork.Index && !imported {
			plan.Ancestors = append(plan.Ancestors, line[i].ID)
		}
	}
	return plan
}

// defaultClusterToCompare returns the id of the cluster that the backup was restored from while a namespace
// is held for that, and otherwise its own.
func (b *Baseline) defaultClusterToCompare() string {
	m := b.reader.Machine()
	if ancestors := strings.Fields(m.RestoredFrom()); len(ancestors) > 0 && b.earliestRestoreHoldTime() != 0 {
		return ancestors[0]
	}
	return m.ClusterID()
}

// earliestRestoreHoldTime returns the earliest time from which a restore has left a namespace held, or 0.
func (b *Baseline) earliestRestoreHoldTime() (earliest fsm.Time) {
	for _, ns := range b.reader.Machine().HeldNamespaces() {
		if at, restored := ns.UnknownAfter(); restored && (earliest == 0 || fsm.TimeOf(at) < earliest) {
			earliest = fsm.TimeOf(at)
		}
	}
	return earliest
}

func (b *Baseline) isNamespaceHeldByRestore(namespace string) (held bool) {
	if ns, found := b.reader.Machine().Namespace(namespace); found {
		_, held = ns.UnknownAfter()
	}
	return held
}

// UncomparedParent returns the cluster that the baseline was restored from, if the restore still holds the
// namespace, and the newer state is of no ancestor. Otherwise it returns "". Call it after Diff.
func (b *Baseline) UncomparedParent(namespace string) string {
	ancestors := clusterAncestryOf(b.reader.Machine()).Ancestors
	if len(ancestors) == 0 || !b.isNamespaceHeldByRestore(namespace) || slices.Contains(ancestors, b.newer.ClusterID()) {
		return ""
	}
	return ancestors[0]
}

// wasNamespaceOpenAtRestore reports whether the last restore is known to have found a namespace open. Whoever
// had opened it had finished the imports for all earlier restores. Without a name, that must hold
// for each held namespace.
func (b *Baseline) wasNamespaceOpenAtRestore(namespace string, fork history.Fork) (open bool) {
	for _, ns := range b.reader.Machine().HeldNamespaces() {
		if namespace != "" && ns.Name != namespace {
			continue
		}
		// A namespace that was already held keeps the start of that hold.
		if open = b.isNamespaceHeldByRestore(ns.Name) && fork.Time != 0 && ns.HeldSince > fork.Time; !open {
			return false
		}
	}
	return open
}
