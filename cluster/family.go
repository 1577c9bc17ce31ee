package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/restore"
	"github.com/onced/onced/internal/archive/target"
	"github.com/onced/onced/internal/history"
)

// The other clusters in this node's archive: one that has replaced its own, and those that run beside it.

const (
	// doubtLimit is how long a node that has found a successor looks for proof that it is none.
	doubtLimit = 15 * time.Second
	// rivalsEvery limits how often a node asks where the other clusters end, which takes many listings.
	rivalsEvery = 10 * time.Minute
)

// origin is where and when a restored or recovered cluster began. A node that joins learns it from the archive.
type origin struct {
	Fork history.Fork `json:"fork"`
	Date fsm.Time     `json:"dateUs,omitzero"`
}

// familyLooks is what a node has found out about the other clusters.
type familyLooks struct {
	evidence  posted[history.Family]
	failure   posted[error]
	announced posted[history.Clusters] // at the last look
	ends      posted[history.Clusters]
	covered   posted[history.Pause] // the last that had ended before a look began

	mu         sync.Mutex // held during a look
	announcing sync.Mutex
	complete   bool // this process has written all objects of its cluster; announcing guards it
}

// self returns the node's cluster as the archive should know it.
func (id identity) self() history.Cluster {
	birth := history.Birth{ID: id.ClusterID, Date: id.Origin.Date}
	return history.Cluster{Birth: birth, Ancestors: strings.Fields(id.RestoredFrom), Fork: id.Origin.Fork}
}

// checkFamily refuses the start of a node whose cluster was replaced. The port between nodes must be open.
func (n *Node) checkFamily(ctx context.Context) error {
	var listed history.Clusters
	var err error
	switch a := n.archiver; {
	case a == nil:
	case a.evidence().Unread:
		err = a.looks.failure.get() // the start has waited for it once
	default:
		limited, cancel := context.WithTimeout(ctx, placeAtStart)
		defer cancel()
		listed, err = archive.ReadFamily(limited, n.cfg.Archive.Target)
	}
	n.judgeFamily(ctx, listed, err)
	return n.refusal(n.decide(false))
}

// lookAtFamily reads the family, and halts the node if its cluster was replaced.
func (a *archiver) lookAtFamily(ctx context.Context) error {
	n := a.node
	n.family.mu.Lock()
	defer n.family.mu.Unlock()
	pause, known := n.runs.get().Last(), n.id.get().ClusterID != ""
	listed, failure := archive.ReadFamily(ctx, n.cfg.Archive.Target)
	n.judgeFamily(ctx, listed, failure)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err := n.haltIfRefused("the archive"); err != nil {
		return err
	}
	if failure == nil && pause.To != 0 && known {
		n.family.covered.post(pause)
	}
	return failure
}

// mayHaveMissed reports whether a successor may have been made that no look has seen.
func (n *Node) mayHaveMissed() bool {
	last := n.runs.get().Last()
	return last.To == 0 || last != n.family.covered.get()
}

// judgeFamily posts the evidence of a listing, and of the successors that the node remembers. Before
// it takes a relative for a successor, it asks the other nodes and the archive whether the cluster went on.
func (n *Node) judgeFamily(ctx context.Context, listed history.Clusters, failure error) {
	self := n.id.get()
	f := history.Family{Unread: failure != nil && n.mayHaveMissed(), Own: n.runs.get(), Ignored: n.cfg.IgnoredSuccessors}
	f.Births = listed.Births(self.self())
	for _, b := range self.Successors {
		if !slices.ContainsFunc(f.Births, func(other history.Birth) bool { return other.ID == b.ID }) {
			f.Births = append(f.Births, b)
		}
	}
	limited, cancel := context.WithTimeout(ctx, doubtLimit)
	defer cancel()
	if len(f.Successors()) > 0 {
		f.Peers = n.askRuns(limited)
	}
	if len(f.Successors()) > 0 && n.archiver != nil && failure == nil {
		clusters, _ := restore.ScanNewest(limited, n.cfg.Archive.Target) // without it there is no proof
		f.Own.Archived = max(f.Own.Archived, restore.WithEnds(nil, clusters).Get(self.ClusterID).Wrote)
	}
	if ctx.Err() != nil {
		return // nobody could be asked
	}
	learned := f.Learned()
	// A power cut must not make a relative that the node has outlived look like a successor.
	news := slices.ContainsFunc(f.Births, func(b history.Birth) bool { return b.Date > self.Runs.Until })
	n.noteRuns(news, func(r history.Runs) history.Runs {
		r.Archived, r.Outlived = learned.Archived, learned.Outlived
		return r
	})
	if len(f.Successors()) == 0 && len(self.Successors) > 0 {
		n.note(func(id *identity) { id.Successors = nil })
	}
	n.family.evidence.post(f)
	n.family.failure.post(failure)
	if failure == nil {
		n.family.announced.post(listed)
	}
}

// announce makes sure that the archive knows where this cluster comes from.
func (a *archiver) announce(ctx context.Context) error {
	n := a.node
	n.family.announcing.Lock()
	defer n.family.announcing.Unlock()
	self := n.id.get().self()
	if len(self.Ancestors) == 0 {
		return nil
	}
	listed := n.family.announced.get().Get(self.ID)
	if self.Date == 0 && listed.Date != 0 {
		self.Date, self.Fork, n.family.complete = listed.Date, listed.Fork, false
	}
	if n.family.complete && len(listed.Ancestors) == len(self.Ancestors) {
		return nil
	}
	date, err := archive.Announce(ctx, n.cfg.Archive.Target, self)
	n.note(func(id *identity) { id.Origin = origin{self.Fork, date} })
	n.family.complete = err == nil
	return err
}

// admitInFamily holds back an object while a successor may have been missed, so that an archived entry proves
// that the cluster went on. A directory is asked each time, because it may have been mounted a moment ago.
func (a *archiver) admitInFamily(ctx context.Context) error {
	n := a.node
	if _, isDirectory := target.Directory(n.cfg.Archive.Target); isDirectory || n.mayHaveMissed() {
		if err := a.lookAtFamily(ctx); err != nil {
			return err
		}
	}
	return a.announce(ctx)
}

// lookForRivals finds out where the other clusters of the archive end.
func (a *archiver) lookForRivals(ctx context.Context) {
	n := a.node
	own := n.id.get().ClusterID
	folders, err := target.Folders(ctx, n.cfg.Archive.Target, "")
	var clusters []*restore.Cluster
	if err == nil && slices.ContainsFunc(folders, func(name string) bool { return name != own && name != "family" }) {
		clusters, err = restore.ScanNewest(ctx, n.cfg.Archive.Target)
	}
	if err == nil { // otherwise archiving fails too, and warns
		n.family.ends.post(restore.WithEnds(n.family.announced.get(), clusters))
	}
}

// rivalWarnings names the other clusters that write to the archive. It waits for nothing.
func (a *archiver) rivalWarnings() (warnings []idem.Warning) {
	n := a.node
	self, runs := n.id.get().self(), n.runs.get()
	if runs.Paused() || self.ID == "" {
		return nil
	}
	began := self.Date
	if began == 0 && len(runs.Pauses) > 0 {
		began = runs.Pauses[0].To
	}
	var relatives, unrelated []string
	all := slices.Concat(n.family.announced.get(), n.family.ends.get())
	for _, c := range all.Rivals(self.ID, began, fsm.TimeOf(n.cfg.Wall())) {
		if all.Get(c.ID).Related(self) {
			relatives = append(relatives, c.ID)
		} else {
			unrelated = append(unrelated, c.ID)
		}
	}
	list := func(ids []string) string {
		return strings.Join(slices.Compact(slices.Sorted(slices.Values(ids))), ", ")
	}
	if len(relatives) > 0 {
		warnings = append(warnings, idem.Warning{
			Kind: "second_history", Summary: "a copy of this cluster runs elsewhere, as noticed", // "on n1" follows
			Detail: fmt.Sprintf("cluster %s comes from the same data as this one, and has written to the archive within two hours: both grant the same keys", list(relatives)),
			Remedy: "if one of them is a drill or a test copy, start it with --archive ''. If both have callers, stop one, and import what it has run into the other",
		})
	}
	if len(unrelated) > 0 {
		warnings = append(warnings, idem.Warning{
			Kind: "archive_shared", Summary: "another cluster uses the archive",
			Detail: fmt.Sprintf("cluster %s has written to %s within two hours, and a restore could take the wrong one", list(unrelated), n.cfg.Archive.Target),
			Remedy: "give each cluster a prefix of its own in --archive",
		})
	}
	return warnings
}
