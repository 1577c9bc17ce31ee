package backup

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/cluster/reseed"
	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/internal/archive/restore"
)

// archiveRestoreSource is the cluster of an archive that a restore reads.
type archiveRestoreSource struct {
	ctx    context.Context
	job    *restore.Job
	result restore.Result
}

// openArchiveSource opens the archive, and chooses the cluster that the flags name.
func openArchiveSource(ctx context.Context, a *cli.App, arg string, flags *restoreFlags) (*archiveRestoreSource, error) {
	var until restore.Until
	if flags.untilGiven {
		var err error
		if until, err = restore.ParseUntil(flags.until); err != nil {
			return nil, cli.UsageErrorf("--until %s: %v", strconv.Quote(flags.until), err)
		}
	}

	from, clusters, err := scanArchiveWithRetries(ctx, a, arg)
	if err != nil {
		return nil, err
	}
	flags.checker.FromArchive = from.String()
	if flags.checker.Family, err = restore.Family(ctx, from, clusters); err != nil {
		return nil, archiveReadError(err)
	}
	c, err := restore.ChooseCluster(clusters, flags.clusterID, flags.checker.Family...)
	if err != nil {
		return nil, cli.RestoreOrRecoverRefusedError(err)
	}

	if newest := clusters[0]; newest != c && !slices.Contains(flags.checker.Copies, newest.ID) {
		fmt.Fprintf(a.Stderr, "warning: cluster %s in this archive is newer, up to %v. "+
			"If it has granted real keys, they are forgotten too\n", newest.ID, newest.End)
	}
	if until.Time > c.End.Time {
		fmt.Fprintf(a.Stderr, "warning: the archive ends at %v, before %v\n", c.End, until)
	}

	flags.checker.SourceClusters = clusters
	if err := flags.checker.WatchArchive(clusters); err != nil { // before the long part
		return nil, cli.RestoreOrRecoverRefusedError(err)
	}

	job := newRestoreJob(a, c)
	job.Until, job.OnRetry = until, newThrottledArchiveRetryWarner(a)
	return &archiveRestoreSource{ctx: ctx, job: job}, nil
}

func (s *archiveRestoreSource) restore(r reseed.Seeder, self cluster.Member) (made reseed.NewCluster, err error) {
	made, s.result, err = r.FromArchive(s.ctx, self, s.job)
	return made, err
}

func (s *archiveRestoreSource) dryRun(r reseed.Seeder, self cluster.Member, each reseed.RecordVisitor) (err error) {
	s.result, err = r.RehearseArchive(s.ctx, self, s.job, each)
	return err
}

func (s *archiveRestoreSource) addToReport(a *cli.App, report *restoreReport) string {
	for _, fault := range s.result.Faults {
		fmt.Fprintf(a.Stderr, "warning: %v; other objects were used\n", fault)
	}
	for _, difference := range s.result.Differences {
		fmt.Fprintf(a.Stderr, "warning: %s; another node's objects were used\n", difference)
	}
	report.StateHash = formatStateHash(s.result.StateHash)
	report.BaseIndex, report.Segments = s.result.Base.Index, s.result.Segments
	return fmt.Sprintf("From the archive of cluster %s: base of index %d, then %d segments; state hash %s.\n",
		s.job.ID, s.result.Base.Index, s.result.Segments, report.StateHash)
}
