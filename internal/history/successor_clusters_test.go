package history

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"
)

// The part of the model that has several clusters.

// newestOf returns the longest log that a site has archived, or nil.
func (in *store) newestOf(s *site) (longest log) {
	for _, n := range s.nodes {
		for _, o := range in.objects[n] {
			if len(o) > len(longest) {
				longest = o
			}
		}
	}
	return longest
}

// clusters returns what a listing of the archive shows.
func (w *world) clusters() (all Clusters) {
	if w.away {
		return nil
	}
	for _, s := range w.sites {
		if w.store().announced[s] {
			c := s.Cluster
			if l := w.store().newestOf(s); l != nil {
				c.End, c.Wrote = l.index(), l.end()
			}
			all = append(all, c)
		}
	}
	return all
}

func (w *world) lookAtFamily(s *site, n *node) Family {
	all := w.clusters()
	f := Family{Unread: w.away, Own: n.runs, Ignored: n.ignored, Births: slices.Concat(all.PossibleSuccessors(s.Cluster), n.successors)}
	if len(f.Successors()) == 0 {
		return f
	}
	for _, peer := range s.nodes {
		if peer.up && peer != n {
			f.Peers = append(f.Peers, peer.runs)
		}
	}
	f.Own.Archived = max(f.Own.Archived, all.Get(s.ID).Wrote)
	return f
}

func (w *world) announce(child *site) {
	w.store().announced[child] = true
	if child.Date != 0 || len(child.Ancestors) == 0 {
		return
	}
	child.Date = w.pass(time.Second)
	for _, s := range w.sites {
		s.down[child.ID] = !s.decides()
		for _, n := range s.serving() {
			if s.decides() && !n.runs.IsPaused() { // it runs for another minute
				n.runs, s.present[child.ID] = n.runs.RecordRunning(w.now), append(s.present[child.ID], n)
			}
		}
	}
}

// judgeFamily checks a decision against what has really happened to the clusters.
func (w *world) judgeFamily(s *site, n *node, e Evidence, d Decision) {
	for _, b := range d.Successors {
		knows := func(other *node) bool { return (other.up || other == n) && !other.old }
		if b.Date < s.born || slices.ContainsFunc(s.present[b.ID], knows) {
			w.fail("%s of cluster %s refuses to serve because of %s, which is only a copy and no successor: %+v",
				n.id, s.ID, b.ID, e.Family)
		}
		w.seen[fmt.Sprint("replaced; running: ", e.Running)]++
	}
	if d.Action == Refuse || w.away {
		return
	}
	for _, child := range w.sites {
		if child == s || slices.Contains(s.Ancestors, child.ID) || !w.store().announced[child] || s.overruled[child.ID] {
			continue
		}
		// Guarantee 7 names this limit: the cluster has archived before it could see its successor.
		unaware := slices.ContainsFunc([]*store{w.bucket, w.mountPoint}, func(in *store) bool {
			return slices.ContainsFunc(s.nodes, func(n *node) bool {
				return slices.ContainsFunc(in.objects[n], func(o log) bool { return o.end() > child.Date })
			})
		})
		if s.down[child.ID] && !unaware {
			w.fail("%s of cluster %s does not refuse to serve, although cluster %s has replaced it: %+v",
				n.id, s.ID, child.ID, e.Family)
		}
		if len(s.present[child.ID]) > 0 && !e.Running {
			w.seen["outlived"]++
		}
	}
}

// overrule starts production as its refusals say. The operator knows that callers use no other cluster.
func (w *world) overrule(s *site) {
	for _, n := range s.nodes {
		for _, b := range n.successors {
			n.ignored, s.overruled[b.ID] = append(n.ignored, b.ID), true
			w.seen["overruled"]++
		}
		w.start(s, n)
	}
	w.settle(s)
}

// fork makes a cluster from a log of another.
func (w *world) fork(parent *site, size int, from log, imported ...entry) *site {
	s := w.newSite(size, slices.Concat(from, imported))
	s.Ancestors, s.Fork = parent.selfAndAncestorIDs(), Fork{from.index(), from.end(), s.born}
	return s
}

func (w *world) drill() {
	if from := w.store().newestOf(w.production); from != nil && !w.away {
		s := w.fork(w.production, 1, from)
		s.drill = true
		w.startAll(s)
	}
}

func (w *world) copiesDecide() {
	for _, s := range w.sites {
		if s.drill {
			w.commit(s, false)
		}
	}
}

// restore takes any cluster of the archive, as an operator in a hurry may.
func (w *world) restore(until bool) {
	parent := w.sites[w.rand.IntN(len(w.sites))]
	from := w.store().newestOf(parent)
	if from == nil || w.away {
		return
	}
	if until {
		first := slices.Index(from, entry{at: parent.born})
		from = from[:first+1+w.rand.IntN(len(from)-first)]
	}
	w.replace(parent, from)
}

func (w *world) recover() { w.replace(w.production, w.anyNode().log) }

// replace makes a new production, and imports what ran since the time that the command names.
func (w *world) replace(parent *site, from log) {
	w.production.powerOff()
	var copies []string
	for _, s := range w.sites {
		if s.drill && s != parent {
			copies = append(copies, s.ID)
		}
	}
	since, all := from.end(), w.clusters()
	for _, lack := range all.MissingHistories(parent.Cluster, copies) {
		since = min(since, lack.Since)
	}

	var imported log
	for _, at := range slices.Sorted(maps.Keys(w.ran)) {
		order, by := entry{at, true}, w.ran[at]
		switch {
		case slices.Contains(from, order):
		case at > since:
			imported = append(imported, order)
			if at < from.end() {
				w.seen["imported from a fork"]++
			}
		case w.mayForget(parent, by, order):
			delete(w.ran, at)
		default:
			w.fail("the order of %s at %d runs again after a restore of %s: %+v", by.ID, at, parent.ID, all)
		}
	}

	w.production = w.fork(parent, len(w.sites[0].nodes), from, imported...)
	w.startAll(w.production)
}

// mayForget reports whether guarantee 7 names why a restore of parent can miss an order.
func (w *world) mayForget(parent, by *site, order entry) bool {
	if w.wentBack || w.away || !slices.Contains(w.store().newestOf(by), order) {
		return true
	}
	return slices.ContainsFunc(w.sites, func(s *site) bool {
		inLine := slices.Contains(parent.selfAndAncestorIDs(), s.ID)
		tookOver := inLine && s.drill && order.at < s.born // nobody imports into a drill
		return tookOver || (inLine || slices.Contains(by.selfAndAncestorIDs(), s.ID)) && !w.store().announced[s]
	})
}

// siteReturns starts a former production, whose callers have come back with it.
func (w *world) siteReturns() {
	if s := w.sites[w.rand.IntN(len(w.sites))]; s != w.production && !s.drill {
		w.startAll(s)
		w.commit(s, true)
	}
}

func TestLacks(t *testing.T) {
	t.Parallel()
	child := func(id string, end uint64, fork Fork, ancestors ...string) Cluster {
		return Cluster{ClusterCreation: ClusterCreation{ID: id}, Ancestors: ancestors, Fork: fork, End: end, Began: 500, Wrote: 900}
	}
	parent := Cluster{ClusterCreation: ClusterCreation{ID: "p"}, End: 30, Wrote: 300}
	for name, c := range map[string]struct {
		all    Clusters // the first is restored
		copies []string
		want   []MissingHistory
	}{
		"the parent has ended":    {all: Clusters{child("c", 50, Fork{30, 300, 400}, "p"), parent}},
		"after --until":           {all: Clusters{child("c", 50, Fork{10, 100, 400}, "p"), parent}},
		"the parent went on":      {all: Clusters{child("c", 50, Fork{10, 100, 200}, "p"), parent}, want: []MissingHistory{{"p", 100}}},
		"a descendant":            {all: Clusters{parent, child("c", 50, Fork{10, 100, 200}, "p")}, want: []MissingHistory{{"c", 100}}},
		"a copy":                  {all: Clusters{parent, child("c", 50, Fork{10, 100, 200}, "p")}, copies: []string{"c"}},
		"a copy that was deleted": {all: Clusters{parent, child("c", 0, Fork{10, 100, 200}, "p")}},
		"a sibling": {
			all:  Clusters{child("c", 50, Fork{10, 100, 400}, "p"), child("s", 50, Fork{30, 300, 400}, "p")},
			want: []MissingHistory{{"s", 100}},
		},
		"an unrelated cluster":            {all: Clusters{parent, child("c", 50, Fork{10, 100, 200}, "q")}},
		"an unknown fork after the end":   {all: Clusters{child("c", 50, Fork{}, "p"), parent}},
		"an unknown fork of a descendant": {all: Clusters{parent, child("c", 50, Fork{}, "p")}, want: []MissingHistory{{"c", 0}}},
	} {
		if got := c.all.MissingHistories(c.all[0], c.copies); !slices.Equal(got, c.want) {
			t.Errorf("%s: histories that a restore would miss = %v, want %v", name, got, c.want)
		}
	}
}

func TestRivalsHaveWrittenLatelyAndAfterThisClusterBegan(t *testing.T) {
	t.Parallel()
	all := Clusters{
		{ClusterCreation: ClusterCreation{ID: "own"}, Wrote: 900},
		{ClusterCreation: ClusterCreation{ID: "parent"}, Wrote: 100},
		{ClusterCreation: ClusterCreation{ID: "half"}, Wrote: 300},
	}
	if got := all.OtherActiveClusters("own", 200, 1000); len(got) != 1 || got[0].ID != "half" {
		t.Errorf("other active clusters = %+v, want only \"half\", which wrote after this one began", got)
	}
	if got := all.OtherActiveClusters("own", 200, all[2].Wrote.Add(InactiveAfter)); len(got) != 0 {
		t.Errorf("other active clusters two hours after their last write = %+v, want none", got)
	}
}
