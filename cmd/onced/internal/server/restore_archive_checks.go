package server

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/onced/onced/cluster/reseed"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/archive/restore"
	"github.com/onced/onced/internal/cmdline"
	"github.com/onced/onced/internal/sleep"
	"github.com/onced/onced/internal/timeouts"
)

const (
	// archiveScanTimeout keeps a large archive from delaying a restore that does not use it.
	archiveScanTimeout = 15 * time.Second
	// archiveWatchTime lets a busy node write two segments.
	archiveWatchTime = 2500 * time.Millisecond
	// archiveQuietAfter is the age of its last object from which an archive is not waited for.
	archiveQuietAfter = 15 * time.Second
)

// scanOwnArchive returns the clusters in the node's archive, unless that is the source of the data. It warns if
// the archive cannot be read.
func (r *RestoreChecker) scanOwnArchive() []*restore.Cluster {
	if r.Config.archive == nil || r.Config.archive.Target.String() == r.FromArchive {
		return nil
	}
	ctx, cancel := context.WithTimeout(r.Context, archiveScanTimeout)
	defer cancel()
	clusters, err := restore.ScanNewest(ctx, r.Config.archive.Target)
	if err != nil {
		r.Warn("the archive may be newer than this data: " + err.Error() + r.inspectArchiveAdvice())
	}
	return clusters
}

func (r *RestoreChecker) inspectArchiveAdvice() string {
	return "; see: onced backup inspect " + cmdline.Quote(r.Config.archive.Target.String())
}

// checkArchives refuses if a cluster still writes to the source or to the node's archive, or if a backup is
// older than that archive.
func (r *RestoreChecker) checkArchives(o reseed.Outline) error {
	own := r.scanOwnArchive()
	if err := r.refuseIfArchiveGrows(r.SourceClusters); err != nil {
		return err
	}
	if err := r.WatchArchive(own); err != nil {
		return err
	}

	if r.FromArchive == "" && !o.FromDisk && !r.IgnoreNewerArchive {
		if err := r.refuseBackupOlderThanArchive(o, own); err != nil {
			return err
		}
	}
	r.warnOfNewerClusters(o, own)
	r.ownClusters = own
	return nil
}

// WatchArchive refuses if clusters that were just listed go on writing. Their nodes may be out of this
// machine's reach.
func (r *RestoreChecker) WatchArchive(clusters []*restore.Cluster) error {
	wroteRecently := func(c *restore.Cluster) bool {
		return time.Since(c.Written) < archiveQuietAfter && time.Since(c.End.Time.Std()) < archiveQuietAfter
	}
	if !r.IgnoreRunning && slices.ContainsFunc(clusters, wroteRecently) {
		_ = sleep.For(r.Context, archiveWatchTime)
	}
	return r.refuseIfArchiveGrows(clusters)
}

func (r *RestoreChecker) refuseIfArchiveGrows(clusters []*restore.Cluster) error {
	ctx, cancel := context.WithTimeout(r.Context, timeouts.Of(archiveScanTimeout))
	defer cancel()
	for _, c := range clusters {
		if slices.Contains(r.Copies, c.ID) || slices.Contains(r.growing, c.ID) || !c.HasGrown(ctx) {
			continue
		}
		found := "cluster " + c.ID + " still runs: it has just written to the archive"
		if !r.IgnoreRunning {
			return &ConfigError{
				found + ". A second cluster would grant the same keys",
				"stop all its nodes, and try again; for a drill, or if no caller can reach those nodes, add --ignore-running",
			}
		}
		r.Warn(found + ". Keep its callers away from this node")
		r.growing = append(r.growing, c.ID)
	}
	return nil
}

// isNewerThanData reports whether a point in the log of a cluster is after the data.
func isNewerThanData(c *restore.Cluster, p restore.Point, o reseed.Outline) bool {
	if c.ID == o.ClusterID {
		return p.Index > o.Index
	}
	return p.Time.Std().After(o.Time)
}

func (r *RestoreChecker) refuseBackupOlderThanArchive(o reseed.Outline, clusters []*restore.Cluster) error {
	ctx, cancel := context.WithTimeout(r.Context, timeouts.Of(archiveScanTimeout))
	defer cancel()
	for _, c := range clusters {
		if slices.Contains(r.Copies, c.ID) || !isNewerThanData(c, c.End, o) {
			continue
		}
		reach, err := c.Reach(ctx)
		if err != nil || !isNewerThanData(c, reach, o) || c.ID == o.ClusterID && !mayHaveDecidedUpTo(ctx, c, o.Index, reach) {
			continue
		}

		instead := "onced backup restore " + cmdline.Quote(r.Config.archive.Target.String()) + " --cluster-id " + c.ID
		if reach != c.End {
			instead += fmt.Sprint(" --until ", reach.Index)
		}
		return &ConfigError{
			fmt.Sprintf("the archive is newer than this backup of %s: it can restore cluster %s up to %v",
				idem.Timestamp(o.Time), c.ID, reach),
			"restore the archive: " + instead + r.Config.Flags +
				"\n  to restore the backup although it lacks the later keys, add --ignore-newer-archive",
		}
	}
	return nil
}

// mayHaveDecidedUpTo reports whether the entries from after an index to reach may be more than housekeeping,
// which follows every backup.
func mayHaveDecidedUpTo(ctx context.Context, c *restore.Cluster, after uint64, reach restore.Point) (decided bool) {
	gaps, err := c.ReadAfter(ctx, restore.Point{Index: after}, nil, func(index uint64, e *fsm.Entry) error {
		decided = index <= reach.Index && reseed.IsDecision(e)
		if decided || index >= reach.Index {
			return restore.ErrEnoughRead
		}
		return nil
	})
	return decided || err != nil || len(gaps) > 0
}

// WarnOfNewerArchive warns if the node's archive goes further than the data.
func (r *RestoreChecker) WarnOfNewerArchive(o reseed.Outline) {
	r.warnOfNewerClusters(o, r.scanOwnArchive())
}

func (r *RestoreChecker) warnOfNewerClusters(o reseed.Outline, clusters []*restore.Cluster) {
	for _, c := range clusters {
		if isNewerThanData(c, c.End, o) {
			r.Warn(fmt.Sprintf("the archive is newer than this data: it has cluster %s up to %v%s",
				c.ID, c.End, r.inspectArchiveAdvice()))
			return
		}
	}
}

// LaterChanges implements reseed.LaterChangeFinder. It reads the archive that has most of the log of m.
func (r *RestoreChecker) LaterChanges(m *fsm.Machine) (*fsm.LaterChanges, error) {
	var from *restore.Cluster
	for _, c := range slices.Concat(r.SourceClusters, r.ownClusters) {
		if c.ID == m.ClusterID() && c.End.Index > m.Index() && (from == nil || c.End.Index > from.End.Index) {
			from = c
		}
	}
	if from == nil {
		return nil, nil
	}

	var onRetry restore.RetryNotifier // only the source is worth waiting for
	if slices.Contains(r.SourceClusters, from) {
		onRetry = func(cause error) { r.Warn(cause.Error() + "; trying again") }
	}
	changes, read := fsm.NewLaterChanges(m), restore.Point{Index: m.Index(), Time: m.Now()}
	start, wholeUpTo := read, read
	gaps, err := from.ReadAfter(r.Context, start, onRetry, func(index uint64, e *fsm.Entry) error {
		changes.Read(index, e)
		read = restore.Point{Index: index, Time: max(read.Time, fsm.Time(e.GetTimeUs()))}
		if index == wholeUpTo.Index+1 {
			wholeUpTo = read
		}
		if r.Progress != nil {
			r.Progress(restore.ReadingLater, int64(index-start.Index), int64(from.End.Index-start.Index))
		}
		return nil
	})
	if len(gaps) > 0 {
		r.Warn(fmt.Sprintf("the archive's later entries can be read without a gap only up to %v: %s missing or unreadable. "+
			"Revocations and redactions among them are undone", wholeUpTo, describeGaps(gaps)))
	}
	r.Later, r.LaterKnownUpTo = changes, wholeUpTo
	return changes, err
}

func describeGaps(gaps []restore.Gap) string {
	first, last := gaps[0].First, gaps[len(gaps)-1].Last
	if len(gaps) == 1 {
		return fmt.Sprintf("the entries %d to %d are", first, last)
	}
	return fmt.Sprintf("%d runs of entries between %d and %d are", len(gaps), first, last)
}
