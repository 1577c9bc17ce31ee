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

// entry is one of a log. Each has its own time.
type entry struct {
	at    fsm.Time
	order bool // an effect has run; otherwise it only tells the time
}

type log []entry

func (l log) index() uint64 { return uint64(len(l)) }

func (l log) end() fsm.Time { return l[len(l)-1].at }

func (l log) begins(whole log) bool { return len(l) <= len(whole) && slices.Equal(l, whole[:len(l)]) }

// file is a location of a witness file: a share, or the mount point below it.
type file struct {
	id  string
	log log // that the node had when it wrote the file
}

// data is a data directory. A copy of it is a snapshot.
type data struct {
	log         log
	note        WitnessRecord
	unseen      uint64 // by the witness; 0: it has seen every start
	unarchived  uint64 // the same for the archive
	emptyStarts EmptyStarts
	remembered  Loss
	runs        Uptime
	successors  []ClusterCreation

	// What only the model knows.
	wrote    *file // last
	archived bool
	old      bool // it was put back from a snapshot
	// staleArchive means that a start has read an archive with nothing of a loss, and no sign of being the wrong one.
	staleArchive bool
}

type node struct {
	data
	id            string
	snapshot      *data
	shareSnapshot file

	share, mountPoint  *file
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

func (n *node) serves() bool { return n.up && n.action == Serve }

func (n *node) visible() *file {
	if n.unmounted {
		return n.mountPoint
	}
	return n.share
}

type site struct {
	Cluster
	nodes []*node

	// What only the model knows.
	born  fsm.Time
	drill bool
	// present has, by the id of each later cluster, the nodes that were with a majority at its date.
	present         map[string][]*node
	down, overruled map[string]bool
}

func (s *site) serving() (nodes []*node) {
	for _, n := range s.nodes {
		if n.serves() {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

func (s *site) decides() bool { return len(s.serving()) > len(s.nodes)/2 }

// store is an archive, or the mount point below one.
type store struct {
	objects   map[*node][]log
	announced map[*site]bool
}

func newStore() *store { return &store{map[*node][]log{}, map[*site]bool{}} }

type world struct {
	t     *testing.T
	rand  *rand.Rand
	now   fsm.Time
	story []string
	seen  map[string]int // how often each outcome occurred, in all histories

	production *site
	sites      []*site
	ran        map[fsm.Time]*site // the orders that a restore must not forget
	wentBack   bool

	bucket, mountPoint *store
	away, unmounted    bool
}

func (w *world) fail(format string, args ...any) {
	w.t.Helper()
	w.t.Fatalf("%s\nafter these events:\n%s", fmt.Sprintf(format, args...), strings.Join(w.story, "\n"))
}

func (w *world) store() *store {
	if w.unmounted {
		return w.mountPoint
	}
	return w.bucket
}

func (w *world) pass(d time.Duration) fsm.Time {
	w.now = w.now.Add(d)
	return w.now
}

func (w *world) newSite(size int, from log) *site {
	s := &site{born: w.pass(time.Second), present: map[string][]*node{}, down: map[string]bool{}, overruled: map[string]bool{}}
	s.ID = fmt.Sprint("c", len(w.sites))
	w.sites = append(w.sites, s)
	from = append(slices.Clone(from), entry{at: s.born})
	for i := range size {
		s.nodes = append(s.nodes, &node{id: fmt.Sprint("n", i+1), data: data{log: from}, share: &file{}, mountPoint: &file{}})
	}
	return s
}

func orElse(index, other uint64) uint64 {
	if index == 0 {
		return other
	}
	return index
}

func (w *world) start(s *site, n *node) {
	if n.up {
		return
	}
	w.pass(time.Second)
	n.up, n.fresh, n.action, n.compared = true, true, Wait, false
	n.started = orElse(n.unseen, n.log.index())
	n.start, n.archive = Start{Has: orElse(n.unarchived, n.log.index())}, Archive{Unread: true}
	n.unarchived, n.runs = n.start.Has, n.runs.BeginPause(n.log.end())
	w.beat(s, n)
}

// beat is what a node does every few seconds.
func (w *world) beat(s *site, n *node) {
	if !n.up {
		return
	}

	witness := Witness{State: Failing}
	f := n.visible()
	if !n.hanging {
		witness = n.note.CompareFile("path", WitnessFile{ID: f.id, Index: f.log.index(), Current: n.compared && f == n.wrote && f.id == n.note.ID}, n.started)
	}
	witness.Regular = true
	w.look(n)

	e := Evidence{
		NodeID: n.id, Index: n.log.index(), Running: n.serves(), OthersAreMajority: len(s.nodes) > 1,
		Remembered: n.remembered, Witnesses: []Witness{witness}, Archive: n.archive, Vouched: s.decides(), TrustedIndex: n.trusted,
		Family: w.lookAtFamily(s, n),
	}
	d := Decide(e)
	w.judge(s, n, e, d)
	w.judgeFamily(s, n, e, d)

	n.action, n.refusal, n.runs = d.Action, d.Loss, e.Family.UpdatedUptime()
	if d.Remember || d.Action != Refuse {
		n.remembered, n.successors = d.Loss, d.Successors
	}
	n.up = d.Action != Refuse
	if witness.State == Compared {
		n.compared, n.unseen = true, 0
	}
	if !n.serves() {
		return
	}

	if s.decides() {
		n.runs = n.runs.RecordRunning(w.now)
	} else {
		n.runs = n.runs.BeginPause(0)
	}
	if !n.compared {
		n.unseen = n.started
	}
	if !n.hanging {
		w.writeWitness(n, witness.State)
	}
	if !d.Unverified && !w.away {
		w.announce(s)
		w.archive(n)
	}
}

func (w *world) writeWitness(n *node, state WitnessState) {
	f := n.visible()
	if state != Compared {
		if f.id == "" {
			f.id = fmt.Sprint(w.pass(time.Microsecond))
		}
		left := n.started
		if n.compared {
			left = n.log.index()
		}
		n.note = n.note.Adopt("path", f.id, left)
		n.compared, n.unseen, n.started = true, 0, n.log.index()
	}
	f.log, n.wrote = n.log, f
}

func (w *world) look(n *node) {
	if w.away {
		return
	}
	starts, objects := slices.Clone(n.emptyStarts), w.store().objects[n]
	if n.archive.Unread {
		starts = append(starts, n.start)
	}
	for _, start := range starts {
		for _, o := range objects {
			if loss := start.LossShownByObject(o.index(), o.end()); loss.Had > 0 {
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
	} else if n.lacks(w.bucket) || n.lacks(w.mountPoint) {
		n.staleArchive = true
	}
}

// lacks reports whether the node has archived what its data does not have.
func (n *node) lacks(in *store) bool {
	return slices.ContainsFunc(in.objects[n], func(o log) bool { return !o.begins(n.log) })
}

func (w *world) archive(n *node) {
	objects := w.store().objects[n]
	if len(objects) > 0 && slices.Equal(objects[len(objects)-1], n.log) {
		return
	}
	n.emptyStarts = n.emptyStarts.BeforeArchiving(n.log.index(), n.log.end())
	w.store().objects[n], n.archived = append(objects, n.log), true
}

// commit adds an entry, if a majority serves.
func (w *world) commit(s *site, order bool) {
	if !s.decides() {
		return
	}
	longest := slices.MaxFunc(s.serving(), func(a, b *node) int { return int(a.log.end() - b.log.end()) }).log
	next := append(slices.Clone(longest), entry{w.pass(time.Second), order})
	for _, n := range s.serving() {
		n.log, n.fresh = next, false
	}
	if order {
		w.ran[next.end()] = s
	}
}

// settle lets the nodes of a site find each other.
func (w *world) settle(s *site) {
	for range 2 {
		for _, n := range s.nodes {
			w.beat(s, n)
		}
		if slices.ContainsFunc(s.serving(), func(n *node) bool { return n.fresh }) {
			w.commit(s, false) // otherwise an idle cluster logs nothing
		}
	}
	for _, n := range s.nodes {
		w.beat(s, n)
	}
}

func (s *site) powerOff() {
	for _, n := range s.nodes {
		n.up, n.trusted, n.ignored = false, 0, nil
	}
}
