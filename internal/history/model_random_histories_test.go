package history

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
)

// checkRollbackDecision checks a decision against what has really happened. Each way in which an old copy may serve
// is a limit that guarantee 7 names.
func (w *worldModel) checkRollbackDecision(s *modelSite, n *modelNode, e Evidence, d Decision) {
	f := n.visibleWitnessFile()
	witnessKnows := !n.hanging && !f.log.isPrefixOf(n.log)
	archiveKnows := !w.archiveDown && n.lacksEntriesItOnceArchived(w.visibleArchive()) && !n.staleArchive
	ownWitness := !n.hanging && (n.wrote == nil || n.wrote == f && f.id == n.witnessRecord.ID)
	switch {
	case len(d.Successors) > 0:
	case d.Action == Refuse && !n.old:
		w.failWithEventLog("%s refuses to serve, although its data is current: evidence %+v", n.id, e)
	case d.Action == Refuse:
		w.seen[fmt.Sprint("refused; running: ", e.Running)]++
	case witnessKnows || archiveKnows:
		w.failWithEventLog("%s does not refuse an old copy of its data that the witness or archive reveals: "+
			"evidence %+v, data %+v",
			n.id, e, n.modelDataDir)
	case d.Action == Wait && (ownWitness || s.hasQuorum()):
		w.failWithEventLog("%s waits, although it has its witness file or a quorum runs: evidence %+v", n.id, e)
	case d.Action == Wait:
		w.seen["waited"]++
	case !e.Running && !ownWitness && !s.hasQuorum() && n.trusted == 0:
		w.failWithEventLog("%s starts to serve without its witness file, a quorum or --trust-data: evidence %+v",
			n.id, e)
	}
}

// followRemediesUntilQuorum does what the messages say, until production decides.
func (w *worldModel) followRemediesUntilQuorum() {
	s := w.production
	w.startAllNodes(s)
	w.restartIgnoringSuccessors(s)
	for _, n := range s.nodes {
		if n.up && n.action == Wait && w.rand.IntN(2) == 0 {
			n.hanging, n.unmounted = false, n.wrote == n.mountPoint
		}
	}
	w.runRollbackChecksOnAllNodes(s)
	for _, n := range s.nodes {
		if n.up && n.action == Wait && !s.hasQuorum() { // even a wrong --trust-data must be found out later
			n.up, n.trusted = false, n.log.lastIndex()
			w.startNode(s, n)
		}
	}
	w.runRollbackChecksOnAllNodes(s)
	if slices.ContainsFunc(s.nodes, func(n *modelNode) bool { return n.refusal != Loss{} }) {
		w.recoverFromRandomNode()
		w.restartIgnoringSuccessors(w.production)
	}
	if !w.production.hasQuorum() {
		w.failWithEventLog("production has no quorum after the operator followed every remedy")
	}
}

func (w *worldModel) startAllNodes(s *modelSite) {
	for _, i := range w.rand.Perm(len(s.nodes)) {
		w.startNode(s, s.nodes[i])
	}
	w.runRollbackChecksOnAllNodes(s)
}

func (w *worldModel) takeDiskSnapshots() {
	for _, n := range w.production.nodes {
		n.snapshot, n.shareSnapshot = new(n.modelDataDir), *n.share
	}
}

// rollBackDisksAndFollowRemedies puts the snapshots back. After such an accident, the network is often not up yet.
func (w *worldModel) rollBackDisksAndFollowRemedies(sharesToo bool) {
	if w.production.nodes[0].snapshot == nil {
		return
	}
	w.production.powerOff()
	w.reverted = true
	w.archiveDown, w.unmounted = w.rand.IntN(3) == 0, w.rand.IntN(3) == 0
	for _, n := range w.production.nodes {
		n.modelDataDir, n.unmounted = *n.snapshot, w.rand.IntN(2) == 0
		n.old = true
		if sharesToo {
			*n.share = n.shareSnapshot
		}
	}
	w.followRemediesUntilQuorum()
}

func (w *worldModel) randomProductionNode() *modelNode {
	return w.production.nodes[w.rand.IntN(len(w.production.nodes))]
}

var modelEvents = []struct {
	name   string
	weight int
	happen func(*worldModel)
}{
	{"an order runs", 6, func(w *worldModel) { w.commitEntryIfQuorum(w.production, true) }},
	{"idle", 1, func(w *worldModel) { w.advanceTime(time.Hour) }},
	{"power loss", 2, func(w *worldModel) { w.production.powerOff() }},
	{"the power is back", 3, func(w *worldModel) { w.startAllNodes(w.production) }},
	{"a node stops", 1, func(w *worldModel) { w.randomProductionNode().up = false }},
	{"a node starts", 2, func(w *worldModel) { w.startNode(w.production, w.randomProductionNode()) }},
	{"the operator acts", 3, (*worldModel).followRemediesUntilQuorum},
	{"snapshots are taken", 1, (*worldModel).takeDiskSnapshots},
	{"the disks go back to their snapshots", 2, func(w *worldModel) { w.rollBackDisksAndFollowRemedies(false) }},
	{"the machines go back to their snapshots", 1, func(w *worldModel) { w.rollBackDisksAndFollowRemedies(true) }},
	{"a drill writes to the archive", 2, (*worldModel).runRestoreDrill},
	{"a cluster is restored", 2, func(w *worldModel) { w.restoreRandomClusterAsProduction(false) }},
	{"a cluster is restored with --until", 1, func(w *worldModel) { w.restoreRandomClusterAsProduction(true) }},
	{"a disk is recovered", 1, (*worldModel).recoverFromRandomNode},
	{"the copies decide something", 3, (*worldModel).commitOnDrillClusters},
	{"a site returns", 2, (*worldModel).runOrderOnFormerProduction},
	{"a share comes or goes", 2, func(w *worldModel) { n := w.randomProductionNode(); n.unmounted = !n.unmounted }},
	{"all shares come or go", 2, func(w *worldModel) {
		unmounted := w.rand.IntN(2) == 0
		for _, n := range w.production.nodes {
			n.unmounted, n.hanging = unmounted, false
		}
	}},
	{"a share hangs or recovers", 1, func(w *worldModel) { n := w.randomProductionNode(); n.hanging = !n.hanging }},
	{"a volume is replaced", 1, func(w *worldModel) { *w.randomProductionNode().share = modelWitnessFile{} }},
	{"the bucket comes or goes", 3, func(w *worldModel) { w.archiveDown = !w.archiveDown }},
	{"the archive's share comes or goes", 3, func(w *worldModel) { w.unmounted = !w.unmounted }},
}

// randomWeightedEventSubset leaves out a third of the kinds of events.
// A rare order of a few is then likely in some history.
func (w *worldModel) randomWeightedEventSubset() []int {
	choices := []int{0}
	for i, e := range modelEvents {
		if w.rand.IntN(3) > 0 {
			choices = append(choices, slices.Repeat([]int{i}, e.weight)...)
		}
	}
	return choices
}

func TestRandomHistoriesRefuseOldDataAndReplacedClusters(t *testing.T) {
	t.Parallel()
	seen := map[string]int{}
	for seed := range uint64(750) {
		w := &worldModel{
			t: t, rand: rand.New(rand.NewPCG(seed, 0)), seen: seen, ran: map[fsm.Time]*modelSite{},
			bucket: newModelArchive(), mountPoint: newModelArchive(),
		}
		size := []int{1, 3, 5}[seed%3]
		w.eventLog = []string{fmt.Sprintf("seed %d, %d nodes", seed, size)}
		w.production = w.newSite(size, modelLog{{at: w.advanceTime(time.Second)}})
		w.followRemediesUntilQuorum()
		if seed%2 == 0 {
			w.takeDiskSnapshots()
		}

		choices := w.randomWeightedEventSubset()
		for range 30 {
			e := modelEvents[choices[w.rand.IntN(len(choices))]]
			w.eventLog = append(w.eventLog, e.name)
			e.happen(w)
			w.runRollbackChecksOnAllNodes(w.production)
			for _, s := range w.sites {
				w.runRollbackChecksOnAllNodes(s)
			}
		}
		w.followRemediesUntilQuorum()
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
