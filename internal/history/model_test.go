package history

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
)

// A model of machines, shares and a bucket. Its nodes keep their notes and decide by this package.
// The model knows what really happened, and judges them by that alone.

// modelEntry is one of a log. Each has its own time.
type modelEntry struct {
	at    fsm.Time
	order bool // an effect has run; otherwise it only tells the time
}

type modelLog []modelEntry

func (l modelLog) lastIndex() uint64 { return uint64(len(l)) }

func (l modelLog) lastTime() fsm.Time { return l[len(l)-1].at }

func (l modelLog) isPrefixOf(whole modelLog) bool {
	return len(l) <= len(whole) && slices.Equal(l, whole[:len(l)])
}

// modelWitnessFile is a location of a witness file: a share, or the mount point below it.
type modelWitnessFile struct {
	id  string
	log modelLog // that the node had when it wrote the file
}

// modelDataDir is a data directory. A copy of it is a snapshot.
type modelDataDir struct {
	log           modelLog
	witnessRecord WitnessRecord
	unseen        uint64 // by the witness; 0: it has seen every start
	unarchived    uint64 // the same for the archive
	emptyStarts   EmptyStarts
	remembered    Loss
	uptime        Uptime
	successors    []ClusterCreation

	// What only the model knows.
	wrote    *modelWitnessFile // last
	archived bool
	old      bool // it was put back from a snapshot
	// staleArchive means that a start has read an archive with nothing of a loss, and no sign of being the wrong one.
	staleArchive bool
}

type modelNode struct {
	modelDataDir
	id            string
	snapshot      *modelDataDir
	shareSnapshot modelWitnessFile

	share, mountPoint  *modelWitnessFile
	unmounted, hanging bool

	action           Action // of the process
	fresh            bool   // nothing was logged since its start
	up, compared     bool
	archive          Archive
	started, trusted uint64
	start            Start
	refusal          Loss
	ignored          []string
}

func (n *modelNode) isServing() bool { return n.up && n.action == Serve }

func (n *modelNode) visibleWitnessFile() *modelWitnessFile {
	if n.unmounted {
		return n.mountPoint
	}
	return n.share
}

type modelSite struct {
	Cluster
	nodes []*modelNode

	// What only the model knows.
	createdAt fsm.Time
	drill     bool
	// present has, by the id of each later cluster, the nodes that were with a majority at its date.
	present         map[string][]*modelNode
	down, overruled map[string]bool
}

func (s *modelSite) servingNodes() (nodes []*modelNode) {
	for _, n := range s.nodes {
		if n.isServing() {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

func (s *modelSite) hasQuorum() bool { return len(s.servingNodes()) > len(s.nodes)/2 }

// modelArchive is an archive, or the mount point below one.
type modelArchive struct {
	objects   map[*modelNode][]modelLog
	announced map[*modelSite]bool
}

func newModelArchive() *modelArchive {
	return &modelArchive{map[*modelNode][]modelLog{}, map[*modelSite]bool{}}
}

type worldModel struct {
	t        *testing.T
	rand     *rand.Rand
	now      fsm.Time
	eventLog []string
	seen     map[string]int // how often each outcome occurred, in all histories

	production *modelSite
	sites      []*modelSite
	ran        map[fsm.Time]*modelSite // the orders that a restore must not forget
	reverted   bool

	bucket, mountPoint     *modelArchive
	archiveDown, unmounted bool
}

func (w *worldModel) failWithEventLog(format string, args ...any) {
	w.t.Helper()
	w.t.Fatalf("%s\nafter these events:\n%s", fmt.Sprintf(format, args...), strings.Join(w.eventLog, "\n"))
}

func (w *worldModel) visibleArchive() *modelArchive {
	if w.unmounted {
		return w.mountPoint
	}
	return w.bucket
}

func (w *worldModel) advanceTime(d time.Duration) fsm.Time {
	w.now = w.now.Add(d)
	return w.now
}

func (w *worldModel) newSite(size int, from modelLog) *modelSite {
	s := &modelSite{
		createdAt: w.advanceTime(time.Second), present: map[string][]*modelNode{},
		down: map[string]bool{}, overruled: map[string]bool{},
	}
	s.ID = fmt.Sprint("c", len(w.sites))
	w.sites = append(w.sites, s)
	from = append(slices.Clone(from), modelEntry{at: s.createdAt})
	for i := range size {
		s.nodes = append(s.nodes, &modelNode{
			id: fmt.Sprint("n", i+1), modelDataDir: modelDataDir{log: from},
			share: &modelWitnessFile{}, mountPoint: &modelWitnessFile{},
		})
	}
	return s
}

func firstNonZero(index, other uint64) uint64 {
	if index == 0 {
		return other
	}
	return index
}

func (w *worldModel) startNode(s *modelSite, n *modelNode) {
	if n.up {
		return
	}
	w.advanceTime(time.Second)
	n.up, n.fresh, n.action, n.compared = true, true, Wait, false
	n.started = firstNonZero(n.unseen, n.log.lastIndex())
	n.start, n.archive = Start{Has: firstNonZero(n.unarchived, n.log.lastIndex())}, Archive{Unread: true}
	n.unarchived, n.uptime = n.start.Has, n.uptime.BeginPause(n.log.lastTime())
	w.runAndVerifyRollbackCheck(s, n)
}

// runAndVerifyRollbackCheck is what a node does every few seconds.
func (w *worldModel) runAndVerifyRollbackCheck(s *modelSite, n *modelNode) {
	if !n.up {
		return
	}

	witness := Witness{State: Failing}
	f := n.visibleWitnessFile()
	if !n.hanging {
		witness = n.witnessRecord.CompareFile("path", WitnessFile{
			ID: f.id, Index: f.log.lastIndex(), Current: n.compared && f == n.wrote && f.id == n.witnessRecord.ID,
		}, n.started)
	}
	witness.Regular = true
	w.detectNodeRollbackFromArchive(n)

	e := Evidence{
		NodeID: n.id, Index: n.log.lastIndex(), Running: n.isServing(), OthersAreMajority: len(s.nodes) > 1,
		Remembered: n.remembered, Witnesses: []Witness{witness}, Archive: n.archive,
		Vouched: s.hasQuorum(), TrustedIndex: n.trusted,
		Family: w.gatherSuccessorEvidence(s, n),
	}
	d := Decide(e)
	w.checkRollbackDecision(s, n, e, d)
	w.checkSuccessorDecision(s, n, e, d)

	n.action, n.refusal, n.uptime = d.Action, d.Loss, e.Family.UpdatedUptime()
	if d.Remember || d.Action != Refuse {
		n.remembered, n.successors = d.Loss, d.Successors
	}
	n.up = d.Action != Refuse
	if witness.State == Compared {
		n.compared, n.unseen = true, 0
	}
	if !n.isServing() {
		return
	}

	if s.hasQuorum() {
		n.uptime = n.uptime.RecordRunning(w.now)
	} else {
		n.uptime = n.uptime.BeginPause(0)
	}
	if !n.compared {
		n.unseen = n.started
	}
	if !n.hanging {
		w.writeWitness(n, witness.State)
	}
	if !d.Unverified && !w.archiveDown {
		w.announceClusterInArchive(s)
		w.archiveNodeLog(n)
	}
}

func (w *worldModel) writeWitness(n *modelNode, state WitnessState) {
	f := n.visibleWitnessFile()
	if state != Compared {
		if f.id == "" {
			f.id = fmt.Sprint(w.advanceTime(time.Microsecond))
		}
		left := n.started
		if n.compared {
			left = n.log.lastIndex()
		}
		n.witnessRecord = n.witnessRecord.Adopt("path", f.id, left)
		n.compared, n.unseen, n.started = true, 0, n.log.lastIndex()
	}
	f.log, n.wrote = n.log, f
}

func (w *worldModel) detectNodeRollbackFromArchive(n *modelNode) {
	if w.archiveDown {
		return
	}
	starts, objects := slices.Clone(n.emptyStarts), w.visibleArchive().objects[n]
	if n.archive.Unread {
		starts = append(starts, n.start)
	}
	for _, start := range starts {
		for _, o := range objects {
			if loss := start.LossShownByObject(o.lastIndex(), o.lastTime()); loss.Had > 0 {
				n.archive.Loss = loss
				return
			}
		}
	}
	if !n.archive.Unread {
		return
	}
	n.archive.Unread, n.unarchived = false, 0
	if n.archived && len(objects) == 0 {
		n.emptyStarts = n.emptyStarts.With(n.start)
	} else if n.lacksEntriesItOnceArchived(w.bucket) || n.lacksEntriesItOnceArchived(w.mountPoint) {
		n.staleArchive = true
	}
}

// lacksEntriesItOnceArchived reports whether the node has archived what its data does not have.
func (n *modelNode) lacksEntriesItOnceArchived(in *modelArchive) bool {
	return slices.ContainsFunc(in.objects[n], func(o modelLog) bool { return !o.isPrefixOf(n.log) })
}

func (w *worldModel) archiveNodeLog(n *modelNode) {
	objects := w.visibleArchive().objects[n]
	if len(objects) > 0 && slices.Equal(objects[len(objects)-1], n.log) {
		return
	}
	n.emptyStarts = n.emptyStarts.BeforeArchiving(n.log.lastIndex(), n.log.lastTime())
	w.visibleArchive().objects[n], n.archived = append(objects, n.log), true
}

// commitEntryIfQuorum adds an entry, if a majority serves.
func (w *worldModel) commitEntryIfQuorum(s *modelSite, order bool) {
	if !s.hasQuorum() {
		return
	}
	longest := slices.MaxFunc(s.servingNodes(), func(a, b *modelNode) int { return int(a.log.lastTime() - b.log.lastTime()) }).log
	next := append(slices.Clone(longest), modelEntry{w.advanceTime(time.Second), order})
	for _, n := range s.servingNodes() {
		n.log, n.fresh = next, false
	}
	if order {
		w.ran[next.lastTime()] = s
	}
}

// runRollbackChecksOnAllNodes lets the nodes of a site find each other.
func (w *worldModel) runRollbackChecksOnAllNodes(s *modelSite) {
	for range 2 {
		for _, n := range s.nodes {
			w.runAndVerifyRollbackCheck(s, n)
		}
		if slices.ContainsFunc(s.servingNodes(), func(n *modelNode) bool { return n.fresh }) {
			w.commitEntryIfQuorum(s, false) // otherwise an idle cluster logs nothing
		}
	}
	for _, n := range s.nodes {
		w.runAndVerifyRollbackCheck(s, n)
	}
}

func (s *modelSite) powerOff() {
	for _, n := range s.nodes {
		n.up, n.trusted, n.ignored = false, 0, nil
	}
}
