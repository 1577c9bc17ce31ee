package history

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
)

// judge checks a decision against what has really happened. Each way in which an old copy may serve
// is a limit that guarantee 7 names.
func (w *world) judge(s *site, n *node, e Evidence, d Decision) {
	f := n.visible()
	witnessKnows := !n.hanging && !f.log.begins(n.log)
	archiveKnows := !w.away && n.lacks(w.store()) && !n.staleArchive
	ownWitness := !n.hanging && (n.wrote == nil || n.wrote == f && f.id == n.note.ID)
	switch {
	case len(d.Successors) > 0:
	case d.Action == Refuse && !n.old:
		w.fail("%s refuses to serve, although its data is current: evidence %+v", n.id, e)
	case d.Action == Refuse:
		w.seen[fmt.Sprint("refused; running: ", e.Running)]++
	case witnessKnows || archiveKnows:
		w.fail("%s does not refuse an old copy of its data that the witness or archive reveals: evidence %+v, data %+v",
			n.id, e, n.data)
	case d.Action == Wait && (ownWitness || s.decides()):
		w.fail("%s waits, although it has its witness file or a quorum runs: evidence %+v", n.id, e)
	case d.Action == Wait:
		w.seen["waited"]++
	case !e.Running && !ownWitness && !s.decides() && n.trusted == 0:
		w.fail("%s starts to serve without its witness file, a quorum or --trust-data: evidence %+v", n.id, e)
	}
}

// operate does what the messages say, until production decides.
func (w *world) operate() {
	s := w.production
	w.startAll(s)
	w.overrule(s)
	for _, n := range s.nodes {
		if n.up && n.action == Wait && w.rand.IntN(2) == 0 {
			n.hanging, n.unmounted = false, n.wrote == n.mountPoint
		}
	}
	w.settle(s)
	for _, n := range s.nodes {
		if n.up && n.action == Wait && !s.decides() { // even a wrong --trust-data must be found out later
			n.up, n.trusted = false, n.log.index()
			w.start(s, n)
		}
	}
	w.settle(s)
	if slices.ContainsFunc(s.nodes, func(n *node) bool { return n.refusal != Loss{} }) {
		w.recover()
		w.overrule(w.production)
	}
	if !w.production.decides() {
		w.fail("production has no quorum after the operator followed every remedy")
	}
}

func (w *world) startAll(s *site) {
	for _, i := range w.rand.Perm(len(s.nodes)) {
		w.start(s, s.nodes[i])
	}
	w.settle(s)
}

func (w *world) takeSnapshots() {
	for _, n := range w.production.nodes {
		n.snapshot, n.shareSnapshot = new(n.data), *n.share
	}
}

// goBack puts the snapshots back. After such an accident, the network is often not up yet.
func (w *world) goBack(sharesToo bool) {
	if w.production.nodes[0].snapshot == nil {
		return
	}
	w.production.powerOff()
	w.wentBack = true
	w.away, w.unmounted = w.rand.IntN(3) == 0, w.rand.IntN(3) == 0
	for _, n := range w.production.nodes {
		n.data, n.unmounted = *n.snapshot, w.rand.IntN(2) == 0
		n.old = true
		if sharesToo {
			*n.share = n.shareSnapshot
		}
	}
	w.operate()
}

func (w *world) anyNode() *node { return w.production.nodes[w.rand.IntN(len(w.production.nodes))] }

var events = []struct {
	name   string
	weight int
	happen func(*world)
}{
	{"an order runs", 6, func(w *world) { w.commit(w.production, true) }},
	{"idle", 1, func(w *world) { w.pass(time.Hour) }},
	{"power loss", 2, func(w *world) { w.production.powerOff() }},
	{"the power is back", 3, func(w *world) { w.startAll(w.production) }},
	{"a node stops", 1, func(w *world) { w.anyNode().up = false }},
	{"a node starts", 2, func(w *world) { w.start(w.production, w.anyNode()) }},
	{"the operator acts", 3, (*world).operate},
	{"snapshots are taken", 1, (*world).takeSnapshots},
	{"the disks go back to their snapshots", 2, func(w *world) { w.goBack(false) }},
	{"the machines go back to their snapshots", 1, func(w *world) { w.goBack(true) }},
	{"a drill writes to the archive", 2, (*world).drill},
	{"a cluster is restored", 2, func(w *world) { w.restore(false) }},
	{"a cluster is restored with --until", 1, func(w *world) { w.restore(true) }},
	{"a disk is recovered", 1, (*world).recover},
	{"the copies decide something", 3, (*world).copiesDecide},
	{"a site returns", 2, (*world).siteReturns},
	{"a share comes or goes", 2, func(w *world) { n := w.anyNode(); n.unmounted = !n.unmounted }},
	{"all shares come or go", 2, func(w *world) {
		unmounted := w.rand.IntN(2) == 0
		for _, n := range w.production.nodes {
			n.unmounted, n.hanging = unmounted, false
		}
	}},
	{"a share hangs or recovers", 1, func(w *world) { n := w.anyNode(); n.hanging = !n.hanging }},
	{"a volume is replaced", 1, func(w *world) { *w.anyNode().share = file{} }},
	{"the bucket comes or goes", 3, func(w *world) { w.away = !w.away }},
	{"the archive's share comes or goes", 3, func(w *world) { w.unmounted = !w.unmounted }},
}

// someEvents leaves out a third of the kinds of events. A rare order of a few is then likely in some history.
func (w *world) someEvents() []int {
	choices := []int{0}
	for i, e := range events {
		if w.rand.IntN(3) > 0 {
			choices = append(choices, slices.Repeat([]int{i}, e.weight)...)
		}
	}
	return choices
}

func TestRandomHistories(t *testing.T) {
	t.Parallel()
	seen := map[string]int{}
	for seed := range uint64(750) {
		w := &world{t: t, rand: rand.New(rand.NewPCG(seed, 0)), seen: seen, ran: map[fsm.Time]*site{}, bucket: newStore(), mountPoint: newStore()}
		size := []int{1, 3, 5}[seed%3]
		w.story = []string{fmt.Sprintf("seed %d, %d nodes", seed, size)}
		w.production = w.newSite(size, log{{at: w.pass(time.Second)}})
		w.operate()
		if seed%2 == 0 {
			w.takeSnapshots()
		}

		choices := w.someEvents()
		for range 30 {
			e := events[choices[w.rand.IntN(len(choices))]]
			w.story = append(w.story, e.name)
			e.happen(w)
			w.settle(w.production)
			for _, s := range w.sites {
				w.settle(s)
			}
		}
		w.operate()
	}

	t.Log(seen)
	for _, outcome := range []string{
		"waited", "refused; running: false", "refused; running: true",
		"replaced; running: false", "replaced; running: true", "overruled", "outlived", "imported from a fork",
	} {
		if seen[outcome] < 5 {
			t.Errorf("the outcome %q occurred fewer than 5 times in the random histories: %v", outcome, seen)
		}
	}
}
