package rollback

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/onced/onced/cluster/internal/identity"
	"github.com/onced/onced/cluster/internal/latest"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/history"
	"github.com/onced/onced/internal/sleep"
	"github.com/onced/onced/internal/timeouts"
)

// The archive as evidence. It outlives even a snapshot of the whole machine. If it cannot be read,
// the node serves, writes nothing there, and halts if its data proves to be old later.

const (
	// A node that has not read the archive asks at each archivePollMin. After that, its pauses grow with
	// the time since its start, up to archivePollMax: a share that is mounted late usually comes soon.
	archivePollMin = time.Second
	archivePollMax = time.Minute
)

// archiveRollbackEvidence is what a node has found in its archive about its own data.
type archiveRollbackEvidence struct {
	evidence latest.Value[history.Archive]
	failure  latest.Value[error] // of the last read
	emptied  atomic.Bool         // the node had archived there, and its objects were gone at this start

	mu         sync.Mutex    // held during a read
	start      history.Start // this one
	usedBefore bool          // the node had archived to this target before
}

// readArchiveEvidenceAtStart gives the archive a short time to show that the data is old.
func (c *Checker) readArchiveEvidenceAtStart(ctx context.Context) {
	if !c.hasArchive() {
		return
	}
	self := c.id.Get()
	if !self.Initialised || self.ClusterID == "" {
		c.updateIdentityOrWarn(func(id *identity.Identity) {
			id.Unchecked = identity.WithMapEntry(id.Unchecked, sourceArchive, allStartsChecked)
		})
		return
	}

	bookmark := c.archiveWriter.Bookmark(archiveOwner(self))
	c.archive.start, c.archive.usedBefore = history.Start{Has: indexAtFirstUncheckedStart(self, sourceArchive)}, bookmark > 0
	if bookmark <= c.archive.start.Has {
		c.archive.start.After = bookmark
	}
	c.archive.evidence.Set(history.Archive{Unread: true})

	ctx, cancel := context.WithTimeout(ctx, timeouts.Of(startReadTimeout))
	defer cancel()
	err := c.refreshArchiveEvidence(ctx)
	if err == nil {
		return
	}

	c.log.Warn("the archive cannot be read: starting without comparing this node's data with it", "error", err)
	// Soon the node has more entries than an old copy had lost, and then only this index shows the loss.
	err = c.id.Update(func(id *identity.Identity) {
		id.Unchecked = identity.WithMapEntry(id.Unchecked, sourceArchive, c.archive.start.Has)
	})
	if err != nil {
		c.log.Warn("cannot note that the archive was not read: after another restart, it may not show that the data was old",
			"error", err)
	}
}

func archiveOwner(id identity.Identity) archive.Owner {
	return archive.Owner{ClusterID: id.ClusterID, Instance: id.Instance}
}

// startPollingArchive starts the goroutines that read the archive until the node closes.
func (c *Checker) startPollingArchive() {
	urgent := func() bool { return c.archive.evidence.Get().Unread || c.mayHaveMissedSuccessorCluster() }
	c.startArchivePollerWithBackoff(archivePollMax, urgent, func(ctx context.Context) {
		// archiveReadWarnings reports a failure.
		if c.haltIfArchiveShowsRollback(ctx) == nil && c.haltIfArchiveShowsSuccessor(ctx) == nil &&
			c.host.RaftStarted() {
			_ = c.writeClusterAncestryToArchive(ctx) // the next object tries again, and reports it
		}
	})
	c.startArchivePollerWithBackoff(otherClustersPollMax, func() bool { return false }, c.scanOtherClustersInArchive)
}

// startArchivePollerWithBackoff starts a goroutine that calls read after pauses that grow to longest, and at each
// archivePollMin while it is urgent.
func (c *Checker) startArchivePollerWithBackoff(longest time.Duration, urgent func() bool, read func(context.Context)) {
	c.host.StartTask(func(ctx context.Context) {
		began := time.Now()
		for last := began; !sleep.UntilBoundary(ctx, archivePollMin) && !c.host.IsHalted(); {
			if urgent() || time.Since(last) >= min(time.Since(began)/10, longest) {
				read(ctx)
				last = time.Now()
			}
		}
	})
}

// haltIfArchiveShowsRollback reads the archive, and halts the node if its data must be refused.
func (c *Checker) haltIfArchiveShowsRollback(ctx context.Context) error {
	failure := c.refreshArchiveEvidence(ctx)
	if err := c.haltIfEvidenceShowsRollback("the archive"); err != nil {
		return err
	}
	return failure
}

// refreshArchiveEvidence reads the archive, and posts what it shows.
func (c *Checker) refreshArchiveEvidence(ctx context.Context) error {
	c.archive.mu.Lock()
	defer c.archive.mu.Unlock()
	e := c.archive.evidence.Get()
	if e.Loss != (history.Loss{}) {
		return nil
	}
	var err error
	e.Loss, err = c.findLogLossInArchive(ctx, e.Unread)
	e.Unread = e.Unread && (err != nil || e.Loss != history.Loss{})
	c.archive.evidence.Set(e)
	c.archive.failure.Set(err)
	return err
}

// findLogLossInArchive compares the archive with the starts that found it empty, and if it is unread, with this one.
func (c *Checker) findLogLossInArchive(ctx context.Context, unread bool) (history.Loss, error) {
	self := c.id.Get()
	for i, start := range self.EmptyStarts {
		names, err := archive.ListAroundIndex(ctx, c.cfg.Archive, archiveOwner(self), start.After, start.Has)
		start = c.id.Get().EmptyStarts[i] // the node may have archived during the listing
		if loss := largestLogLoss(start, names); loss != (history.Loss{}) {
			return loss, nil
		}
		if err != nil {
			return history.Loss{}, err
		}
	}
	if !unread {
		return history.Loss{}, nil
	}

	start := c.archive.start
	names, err := archive.ListAroundIndex(ctx, c.cfg.Archive, archiveOwner(self), start.After, start.Has)
	if loss := largestLogLoss(start, names); loss != (history.Loss{}) {
		return loss, nil
	}
	if err != nil {
		return history.Loss{}, err
	}

	emptied := c.archive.usedBefore && len(names) == 0
	err = c.id.Update(func(id *identity.Identity) {
		id.Unchecked = identity.WithMapEntry(id.Unchecked, sourceArchive, allStartsChecked)
		if emptied {
			id.EmptyStarts = id.EmptyStarts.With(start)
		}
	})
	if emptied && err == nil {
		c.archive.emptied.Store(true)
		c.log.Warn("the archive has no base of this node, although the node has archived there: a new base follows. If it is a share that is not mounted, mount it",
			"archive", c.cfg.Archive.String())
	}
	return history.Loss{}, err
}

// largestLogLoss returns the largest loss that these objects of the node show.
func largestLogLoss(start history.Start, names []archive.Name) (largest history.Loss) {
	for _, name := range names {
		if loss := start.LossShownByObject(name.Last, name.Time); loss.Had > largest.Had {
			largest = loss
		}
	}
	return largest
}

// checkBeforeArchiveWrite holds back every object until the archive has been read. So whatever a read finds
// after the end of the data was written before, and old data never gives the archive a second history.
func (c *Checker) checkBeforeArchiveWrite(ctx context.Context, name archive.Name) error {
	if c.archive.evidence.Get().Unread {
		if err := c.haltIfArchiveShowsRollback(ctx); err != nil {
			return err
		}
	}
	if err := c.checkSuccessorsBeforeArchiveWrite(ctx); err != nil {
		return err
	}
	starts := c.id.Get().EmptyStarts
	if slices.Equal(starts, starts.BeforeArchiving(name.Last, name.Time)) {
		return nil
	}
	return c.id.Update(func(id *identity.Identity) { id.EmptyStarts = id.EmptyStarts.BeforeArchiving(name.Last, name.Time) })
}

// ArchiveWarnings returns the warnings of the checks that need an archive. It waits for nothing.
func (c *Checker) ArchiveWarnings() []idem.Warning {
	return slices.Concat(c.archiveReadWarnings(), c.sharedArchiveWarnings())
}

// archiveReadWarnings returns what an operator must know about the reads of the archive. It waits for nothing.
func (c *Checker) archiveReadWarnings() []idem.Warning {
	location := c.cfg.Archive
	err := c.archive.failure.Get()
	if err == nil {
		err = c.family.failure.Get()
	}
	if err != nil && c.DecideFromEvidence(false).Unverified {
		return []idem.Warning{{
			Kind: "archive_unread", Summary: "old data would go unnoticed",
			Detail: "the node has started without reading the archive, " +
				"so it does not know whether its data is current: " + err.Error(),
			Remedy: fmt.Sprintf("make %s readable; the node asks each second. "+
				"If its data was put back from a snapshot, or its cluster was restored elsewhere, stop it now",
				location),
		}}
	}
	if c.archive.emptied.Load() && c.archiveWriter.Status().Index == 0 {
		return []idem.Warning{{
			Kind: "archive_emptied", Summary: "the archive was empty",
			Detail: "the node has archived there before, but found no base of its own at its start, and writes a new one",
			Remedy: fmt.Sprintf("if %s is a share that is not mounted, mount it; "+
				"otherwise find out who has deleted the objects", location),
		}}
	}
	return nil
}
