package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/restore"
	"github.com/onced/onced/internal/backup"
)

// diffAgainstArchive compares old with the state at the end of an archive. It reports whether it has warned
// that the list may lack keys.
func diffAgainstArchive(
	ctx context.Context, a *cli.App, old *backup.Baseline, arg string, flags *backupDiffFlags, each func(backup.Change) error,
) (incomplete bool, err error) {
	var until restore.Until
	if flags.until != "" {
		if until, err = restore.ParseUntil(flags.until); err != nil {
			return false, cli.UsageErrorf("--until %s: %v", strconv.Quote(flags.until), err)
		}
	}

	from, clusters, err := scanArchiveWithRetries(ctx, a, arg)
	if err != nil {
		return false, err
	}
	announced, err := archive.ReadFamily(ctx, from)
	if err != nil {
		return false, archiveReadError(err)
	}
	plan := old.PlanComparison(restore.WithEnds(announced, clusters), flags.clusterID, flags.forImport)
	c, err := restore.ChooseCluster(clusters, plan.ClusterID)
	if err != nil {
		return false, archiveReadError(err)
	}

	for _, id := range plan.Relatives {
		incomplete = true
		fmt.Fprintf(a.Stderr, "warning: this list may lack what cluster %s has decided. "+
			"Unless that is a drill or a test copy, run this again with --cluster-id %[1]s, "+
			"and import those keys too\n", id)
	}
	for _, id := range plan.Ancestors {
		incomplete = true
		fmt.Fprintf(a.Stderr, "warning: this compares with cluster %s, "+
			"so the list lacks what its ancestor %s has decided after the restored time. "+
			"Unless you have imported that, run this again with --cluster-id %[2]s, and import those keys too\n", c.ID, id)
	}

	work, err := os.MkdirTemp(flags.workDir, "onced-diff-")
	if err != nil {
		return false, cli.NewExitError(cli.ExitInternal, "no directory for the trial restore: "+err.Error(), "name one with --work-dir")
	}
	defer os.RemoveAll(work)

	removed := backup.NewRemovals(plan.Since)
	compare := func(since fsm.Time) (restore.Result, error) {
		job := newRestoreJob(a, c)
		job.Until, job.Since, job.OnRetry, job.BeforeEntry = until, since, newThrottledArchiveRetryWarner(a), removed.BeforeEntry
		return newRestoreOrRecoverConfig(work).TryArchive(ctx, job, func(m *fsm.Machine) error {
			return old.DiffMachine(from.String(), m, removed, each)
		})
	}
	got, err := compare(plan.Since)
	if _, refused := errors.AsType[*restore.Refusal](err); refused || plan.Since == 0 {
		incomplete = true
		fmt.Fprintln(a.Stderr, "warning: not all entries since the first state can be replayed, "+
			"so the list may lack the keys of a namespace that was removed")
		if refused {
			got, err = compare(0)
		}
	}
	if err != nil {
		return false, archiveReadError(err)
	}

	fmt.Fprintf(a.Stderr, "compared with cluster %s up to %v; the archive does not know what ran later\n", c.ID, got.Point)
	if got.Point.Index < flags.lastDecision {
		incomplete = true
		fmt.Fprintf(a.Stderr,
			"warning: the archive ends before the last decision, at index %d, so the list lacks what ran in between. "+
				"Run this again with the newest data directory of that cluster in place of the archive, "+
				"and import those keys too\n", flags.lastDecision)
	}
	return incomplete, nil
}
