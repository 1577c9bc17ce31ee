package rollback

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/onced/onced/cluster/internal/identity"
	"github.com/onced/onced/cluster/internal/latest"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/restore"
	"github.com/onced/onced/internal/archive/target"
	"github.com/onced/onced/internal/history"
	"github.com/onced/onced/internal/timeouts"
)

// The other clusters in this node's archive: one that has replaced its own, and those that run beside it.

const (
	// successorProofTimeout is how long a node that has found a successor searches for proof that it is none.
	successorProofTimeout = 15 * time.Second
	// otherClustersPollMax limits how often a node asks where the other clusters end, which takes many listings.
	otherClustersPollMax = 10 * time.Minute
)

// otherClustersInArchive is what a node has found out about the other clusters.
type otherClustersInArchive struct {
	evidence     latest.Value[history.Family]
	failure      latest.Value[error]
	listed       latest.Value[history.Clusters] // at the last read
	ends         latest.Value[history.Clusters] // with where each ends; by scanOtherClustersInArchive
	checkedPause latest.Value[history.Pause]    // the last that had ended before a read began

	mu         sync.Mutex // held during a read
	announceMu sync.Mutex // held during writeClusterAncestryToArchive
	announced  bool       // this process has written all objects of its cluster; announceMu guards it
}

// asArchiveCluster returns the node's cluster as the archive should know it.
func asArchiveCluster(id identity.Identity) history.Cluster {
	birth := history.ClusterCreation{ID: id.ClusterID, Date: id.Origin.Date}
	return history.Cluster{ClusterCreation: birth, Ancestors: strings.Fields(id.RestoredFrom), Fork: id.Origin.Fork}
}

// checkRelatedClustersAtStart refuses the start of a node whose cluster was replaced. The port between
// nodes must be open.
func (c *Checker) checkRelatedClustersAtStart(ctx context.Context) error {
	var listed history.Clusters
	var err error
	switch {
	case !c.hasArchive():
	case c.archive.evidence.Get().Unread:
		err = c.archive.failure.Get() // the start has waited for it once
	default:
		limited, cancel := context.WithTimeout(ctx, timeouts.Of(startReadTimeout))
		defer cancel()
		listed, err = archive.ReadFamily(limited, c.cfg.Archive)
	}
	c.updateRelatedClustersEvidence(ctx, listed, err)
	return c.rememberAndReturnRefusal(c.DecideFromEvidence(false))
}

// haltIfArchiveShowsSuccessor reads the family, and halts the node if its cluster was replaced.
func (c *Checker) haltIfArchiveShowsSuccessor(ctx context.Context) error {
	c.family.mu.Lock()
	defer c.family.mu.Unlock()
	pause, known := c.uptime.Get().LastPause(), c.id.Get().ClusterID != ""
	listed, failure := archive.ReadFamily(ctx, c.cfg.Archive)
	c.updateRelatedClustersEvidence(ctx, listed, failure)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err := c.haltIfEvidenceShowsRollback("the archive"); err != nil {
		return err
	}
	if failure == nil && pause.To != 0 && known {
		c.family.checkedPause.Set(pause)
	}
	return failure
}

// mayHaveMissedSuccessorCluster reports whether a successor may have been made that no read of the family has seen.
func (c *Checker) mayHaveMissedSuccessorCluster() bool {
	last := c.uptime.Get().LastPause()
	return last.To == 0 || last != c.family.checkedPause.Get()
}

// updateRelatedClustersEvidence posts the evidence of a listing, and of the successors that the node
// remembers. Before it takes a relative for a successor, it asks the other nodes and the archive whether
// the cluster went on.
func (c *Checker) updateRelatedClustersEvidence(ctx context.Context, listed history.Clusters, failure error) {
	self := c.id.Get()
	f := history.Family{
		Unread:  failure != nil && c.mayHaveMissedSuccessorCluster(),
		Own:     c.uptime.Get(),
		Ignored: c.cfg.IgnoredSuccessors,
	}
	f.Births = listed.PossibleSuccessors(asArchiveCluster(self))
	for _, b := range self.Successors {
		if !slices.ContainsFunc(f.Births, func(other history.ClusterCreation) bool { return other.ID == b.ID }) {
			f.Births = append(f.Births, b)
		}
	}

	limited, cancel := context.WithTimeout(ctx, successorProofTimeout)
	defer cancel()
	if len(f.Successors()) > 0 {
		f.Peers = c.askPeersForUptime(limited)
	}
	if len(f.Successors()) > 0 && c.hasArchive() && failure == nil {
		clusters, _ := restore.ScanNewest(limited, c.cfg.Archive) // without it there is no proof
		f.Own.Archived = max(f.Own.Archived, restore.WithEnds(nil, clusters).Get(self.ClusterID).Wrote)
	}
	if ctx.Err() != nil {
		return // nobody could be asked
	}

	learned := f.UpdatedUptime()
	// A power cut must not make a relative that the node has outlived look like a successor.
	news := slices.ContainsFunc(f.Births, func(b history.ClusterCreation) bool { return b.Date > self.Uptime.Until })
	c.updateUptime(news, func(r history.Uptime) history.Uptime {
		r.Archived, r.Outlived = learned.Archived, learned.Outlived
		return r
	})
	if len(f.Successors()) == 0 && len(self.Successors) > 0 {
		c.updateIdentityOrWarn(func(id *identity.Identity) { id.Successors = nil })
	}

	c.family.evidence.Set(f)
	c.family.failure.Set(failure)
	if failure == nil {
		c.family.listed.Set(listed)
	}
}

// writeClusterAncestryToArchive makes sure that the archive knows where this cluster comes from.
func (c *Checker) writeClusterAncestryToArchive(ctx context.Context) error {
	c.family.announceMu.Lock()
	defer c.family.announceMu.Unlock()
	self := asArchiveCluster(c.id.Get())
	if len(self.Ancestors) == 0 {
		return nil
	}
	listed := c.family.listed.Get().Get(self.ID)
	if self.Date == 0 && listed.Date != 0 {
		self.Date, self.Fork, c.family.announced = listed.Date, listed.Fork, false
	}
	if c.family.announced && len(listed.Ancestors) == len(self.Ancestors) {
		return nil
	}
	date, err := archive.AnnounceToAncestors(ctx, c.cfg.Archive, self)
	c.updateIdentityOrWarn(func(id *identity.Identity) { id.Origin = identity.ForkPoint{Fork: self.Fork, Date: date} })
	c.family.announced = err == nil
	return err
}

// checkSuccessorsBeforeArchiveWrite holds back an object while a successor may have been missed, so that
// an archived entry proves that the cluster went on. A directory is asked each time, because it may have
// been mounted a moment ago.
func (c *Checker) checkSuccessorsBeforeArchiveWrite(ctx context.Context) error {
	if _, isDirectory := target.Directory(c.cfg.Archive); isDirectory || c.mayHaveMissedSuccessorCluster() {
		if err := c.haltIfArchiveShowsSuccessor(ctx); err != nil {
			return err
		}
	}
	return c.writeClusterAncestryToArchive(ctx)
}

// scanOtherClustersInArchive finds out where the other clusters of the archive end.
func (c *Checker) scanOtherClustersInArchive(ctx context.Context) {
	own := c.id.Get().ClusterID
	folders, err := target.Folders(ctx, c.cfg.Archive, "")
	var clusters []*restore.Cluster
	if err == nil && slices.ContainsFunc(folders, func(name string) bool { return name != own && name != "family" }) {
		clusters, err = restore.ScanNewest(ctx, c.cfg.Archive)
	}
	if err == nil { // otherwise archiving fails too, and warns
		c.family.ends.Set(restore.WithEnds(c.family.listed.Get(), clusters))
	}
}

// sharedArchiveWarnings names the other clusters that write to the archive. It waits for nothing.
func (c *Checker) sharedArchiveWarnings() (warnings []idem.Warning) {
	self, uptime := asArchiveCluster(c.id.Get()), c.uptime.Get()
	if uptime.IsPaused() || self.ID == "" {
		return nil
	}

	began := self.Date
	if began == 0 && len(uptime.Pauses) > 0 {
		began = uptime.Pauses[0].To
	}
	var relatives, unrelated []string
	all := slices.Concat(c.family.listed.Get(), c.family.ends.Get())
	for _, rival := range all.OtherActiveClusters(self.ID, began, fsm.TimeOf(c.cfg.Wall())) {
		if all.Get(rival.ID).IsRelatedTo(self) {
			relatives = append(relatives, rival.ID)
		} else {
			unrelated = append(unrelated, rival.ID)
		}
	}

	list := func(ids []string) string {
		return strings.Join(slices.Compact(slices.Sorted(slices.Values(ids))), ", ")
	}
	if len(relatives) > 0 {
		warnings = append(warnings, idem.Warning{
			Kind: "second_history", Summary: "a copy of this cluster runs elsewhere, as noticed", // "on n1" follows
			Detail: fmt.Sprintf("cluster %s comes from the same data as this one, "+
				"and has written to the archive within two hours: both grant the same keys", list(relatives)),
			Remedy: "if one of them is a drill or a test copy, start it with --archive ''. " +
				"If both have callers, stop one, and import what it has run into the other",
		})
	}
	if len(unrelated) > 0 {
		warnings = append(warnings, idem.Warning{
			Kind: "archive_shared", Summary: "another cluster uses the archive",
			Detail: fmt.Sprintf("cluster %s has written to %s within two hours, "+
				"and a restore could take the wrong one", list(unrelated), c.cfg.Archive),
			Remedy: "give each cluster a prefix of its own in --archive",
		})
	}
	return warnings
}
