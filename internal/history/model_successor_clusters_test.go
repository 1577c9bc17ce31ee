package history

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// The part of the model that has several clusters.

// longestLogOf returns the longest log that a site has archived, or nil.
func (a *modelArchive) longestLogOf(s *modelSite) (longest modelLog) {
	for _, n := range s.nodes {
		for _, o := range a.objects[n] {
			if len(o) > len(longest) {
				longest = o
			}
		}
	}
	return longest
}

// listArchivedClusters returns what a listing of the archive shows.
func (w *worldModel) listArchivedClusters() (all Clusters) {
	if w.archiveDown {
		return nil
	}
	for _, s := range w.sites {
		if w.visibleArchive().announced[s] {
			c := s.Cluster
			if l := w.visibleArchive().longestLogOf(s); l != nil {
				c.End, c.Wrote = l.lastIndex(), l.lastTime()
			}
			all = append(all, c)
		}
	}
	return all
}

func (w *worldModel) gatherSuccessorEvidence(s *modelSite, n *modelNode) Family {
	all := w.listArchivedClusters()
	f := Family{
		Unread: w.archiveDown, Own: n.uptime, Ignored: n.ignored,
		Births: slices.Concat(all.PossibleSuccessors(s.Cluster), n.successors),
	}
	if len(f.Successors()) == 0 {
		return f
	}
	for _, peer := range s.nodes {
		if peer.up && peer != n {
			f.Peers = append(f.Peers, peer.uptime)
		}
	}
	f.Own.Archived = max(f.Own.Archived, all.Get(s.ID).Wrote)
	return f
}

func (w *worldModel) announceClusterInArchive(child *modelSite) {
	w.visibleArchive().announced[child] = true
	if child.Date != 0 || len(child.Ancestors) == 0 {
		return
	}
	child.Date = w.advanceTime(time.Second)
	for _, s := range w.sites {
		s.down[child.ID] = !s.hasQuorum()
		for _, n := range s.servingNodes() {
			if s.hasQuorum() && !n.uptime.IsPaused() { // it runs for another minute
				n.uptime, s.present[child.ID] = n.uptime.RecordRunning(w.now), append(s.present[child.ID], n)
			}
		}
	}
}

// checkSuccessorDecision checks a decision against what has really happened to the clusters.
func (w *worldModel) checkSuccessorDecision(s *modelSite, n *modelNode, e Evidence, d Decision) {
	for _, b := range d.Successors {
		knows := func(other *modelNode) bool { return (other.up || other == n) && !other.old }
		if b.Date < s.createdAt || slices.ContainsFunc(s.present[b.ID], knows) {
			w.failWithEventLog("%s of cluster %s refuses to serve because of %s, which is a copy and no successor: %+v",
				n.id, s.ID, b.ID, e.Family)
		}
		w.seen[fmt.Sprint("replaced; running: ", e.Running)]++
	}

	if d.Action == Refuse || w.archiveDown {
		return
	}

	for _, child := range w.sites {
		if child == s || slices.Contains(s.Ancestors, child.ID) || !w.visibleArchive().announced[child] || s.overruled[child.ID] {
			continue
		}
		// Guarantee 7 names this limit: the cluster has archived before it could see its successor.
		unaware := slices.ContainsFunc([]*modelArchive{w.bucket, w.mountPoint}, func(in *modelArchive) bool {
			return slices.ContainsFunc(s.nodes, func(n *modelNode) bool {
				return slices.ContainsFunc(in.objects[n], func(o modelLog) bool { return o.lastTime() > child.Date })
			})
		})
		if s.down[child.ID] && !unaware {
			w.failWithEventLog("%s of cluster %s does not refuse to serve, although cluster %s has replaced it: %+v",
				n.id, s.ID, child.ID, e.Family)
		}
		if len(s.present[child.ID]) > 0 && !e.Running {
			w.seen["outlived"]++
		}
	}
}

// restartIgnoringSuccessors starts production as its refusals say.
// The operator knows that callers use no other cluster.
func (w *worldModel) restartIgnoringSuccessors(s *modelSite) {
	for _, n := range s.nodes {
		for _, b := range n.successors {
			n.ignored, s.overruled[b.ID] = append(n.ignored, b.ID), true
			w.seen["overruled"]++
		}
		w.startNode(s, n)
	}
	w.runRollbackChecksOnAllNodes(s)
}

// forkCluster makes a cluster from a log of another.
func (w *worldModel) forkCluster(parent *modelSite, size int, from modelLog, imported ...modelEntry) *modelSite {
	s := w.newSite(size, slices.Concat(from, imported))
	s.Ancestors, s.Fork = parent.selfAndAncestorIDs(), Fork{from.lastIndex(), from.lastTime(), s.createdAt}
	return s
}

func (w *worldModel) runRestoreDrill() {
	if from := w.visibleArchive().longestLogOf(w.production); from != nil && !w.archiveDown {
		s := w.forkCluster(w.production, 1, from)
		s.drill = true
		w.startAllNodes(s)
	}
}

func (w *worldModel) commitOnDrillClusters() {
	for _, s := range w.sites {
		if s.drill {
			w.commitEntryIfQuorum(s, false)
		}
	}
}

// restoreRandomClusterAsProduction takes any cluster of the archive, as an operator in a hurry may.
func (w *worldModel) restoreRandomClusterAsProduction(until bool) {
	parent := w.sites[w.rand.IntN(len(w.sites))]
	from := w.visibleArchive().longestLogOf(parent)
	if from == nil || w.archiveDown {
		return
	}
	if until {
		first := slices.Index(from, modelEntry{at: parent.createdAt})
		from = from[:first+1+w.rand.IntN(len(from)-first)]
	}
	w.replaceProductionAndImport(parent, from)
}

func (w *worldModel) recoverFromRandomNode() {
	w.replaceProductionAndImport(w.production, w.randomProductionNode().log)
}

// replaceProductionAndImport makes a new production, and imports what ran since the time that the command names.
func (w *worldModel) replaceProductionAndImport(parent *modelSite, from modelLog) {
	w.production.powerOff()
	var copies []string
	for _, s := range w.sites {
		if s.drill && s != parent {
			copies = append(copies, s.ID)
		}
	}
	since, all := from.lastTime(), w.listArchivedClusters()
	for _, lack := range all.MissingHistories(parent.Cluster, copies) {
		since = min(since, lack.Since)
	}

	var imported modelLog
	for _, at := range slices.Sorted(maps.Keys(w.ran)) {
		order, by := modelEntry{at, true}, w.ran[at]
		switch {
		case slices.Contains(from, order):
		case at > since:
			imported = append(imported, order)
			if at < from.lastTime() {
				w.seen["imported from a fork"]++
			}
		case w.isRestoreAllowedToMissOrder(parent, by, order):
			delete(w.ran, at)
		default:
			w.failWithEventLog("the order of %s at %d runs again after a restore of %s: %+v", by.ID, at, parent.ID, all)
		}
	}

	w.production = w.forkCluster(parent, len(w.sites[0].nodes), from, imported...)
	w.startAllNodes(w.production)
}

// isRestoreAllowedToMissOrder reports whether guarantee 7 names why a restore of parent can miss an order.
func (w *worldModel) isRestoreAllowedToMissOrder(parent, by *modelSite, order modelEntry) bool {
	if w.reverted || w.archiveDown || !slices.Contains(w.visibleArchive().longestLogOf(by), order) {
		return true
	}
	return slices.ContainsFunc(w.sites, func(s *modelSite) bool {
		inLine := slices.Contains(parent.selfAndAncestorIDs(), s.ID)
		tookOver := inLine && s.drill && order.at < s.createdAt // nobody imports into a drill
		return tookOver || (inLine || slices.Contains(by.selfAndAncestorIDs(), s.ID)) && !w.visibleArchive().announced[s]
	})
}

// runOrderOnFormerProduction starts a former production, whose callers have come back with it.
func (w *worldModel) runOrderOnFormerProduction() {
	if s := w.sites[w.rand.IntN(len(w.sites))]; s != w.production && !s.drill {
		w.startAllNodes(s)
		w.commitEntryIfQuorum(s, true)
	}
}
