package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/archive/restore"
)

type backupVerifyFlags struct {
	clusterID, workDir string
	out                cli.OutputFormat
}

// archiveVerifyResult is what verify says about one cluster of an archive.
type archiveVerifyResult struct {
	ClusterID string      `json:"clusterId"`
	Whole     bool        `json:"whole"`
	Faults    []string    `json:"faults,omitempty"`
	Gaps      [][2]uint64 `json:"gaps,omitempty"`   // as in archivedClusterSummary
	Refusal   string      `json:"refusal,omitzero"` // of a restore; without it, the fields below describe its state
	Index     uint64      `json:"index,omitzero"`
	Time      string      `json:"time,omitzero"`
	StateHash string      `json:"stateHash,omitzero"`
	Records   int64       `json:"records"`
}

// verifyArchive verifies each cluster of an archive, or the one that the flags name.
func verifyArchive(ctx context.Context, a *cli.App, arg string, flags *backupVerifyFlags) error {
	from, clusters, err := scanArchive(ctx, a, arg)
	if err != nil {
		return err
	}
	if flags.clusterID != "" {
		family, err := restore.Family(ctx, from, clusters)
		if err != nil {
			return archiveReadError(err)
		}
		c, err := restore.ChooseCluster(clusters, flags.clusterID, family...)
		if err != nil {
			return archiveReadError(err)
		}
		clusters = []*restore.Cluster{c}
	}

	work, err := os.MkdirTemp(flags.workDir, "onced-verify-")
	if err != nil {
		return cli.NewExitError(cli.ExitInternal, "no directory for the trial restore: "+err.Error(), "name one with --work-dir")
	}
	defer os.RemoveAll(work)

	var bad []string
	for _, c := range clusters {
		v, err := verifyArchivedCluster(ctx, a, c, work)
		if err != nil {
			return archiveReadError(err)
		}
		if !v.Whole {
			bad = append(bad, c.ID)
		}
		if err := printArchiveVerifyResult(a, from.String(), v, flags.out); err != nil {
			return err
		}
	}

	if len(bad) > 0 {
		return cli.NewExitError(
			cli.ExitInternal,
			fmt.Sprintf("%s: the archive of cluster %s is not whole", from, strings.Join(bad, ", ")),
			"",
		)
	}
	return nil
}

// verifyArchivedCluster makes a trial restore in work, and then reads all other objects. The restore
// comes first, because nodes may remove old objects meanwhile.
func verifyArchivedCluster(ctx context.Context, a *cli.App, c *restore.Cluster, work string) (archiveVerifyResult, error) {
	v := archiveVerifyResult{ClusterID: c.ID, Gaps: gapsAsIndexPairs(c.Gaps())}
	job := newRestoreJob(a, c)
	got, err := newRestoreOrRecoverConfig(work).TryArchive(ctx, job, func(*fsm.Machine) error { return nil })
	refusal, refused := errors.AsType[*restore.Refusal](err)
	switch {
	case refused:
		v.Refusal = refusal.Why + "\n  " + refusal.Hint
	case err != nil:
		return v, fmt.Errorf("the trial restore in %s (see --work-dir) failed: %w", work, err)
	default:
		v.Index, v.Time = got.Index, idem.Timestamp(got.Time.Std())
		v.StateHash, v.Records = formatStateHash(got.StateHash), got.Records
	}
	faults, err := job.Verify(ctx)
	for _, fault := range faults {
		v.Faults = append(v.Faults, fault.Error())
	}
	v.Faults = append(v.Faults, got.Differences...)
	v.Whole = !refused && len(v.Faults) == 0
	return v, err
}

func printArchiveVerifyResult(a *cli.App, name string, v archiveVerifyResult, out cli.OutputFormat) (err error) {
	if out.JSON {
		return a.PrintJSON(v)
	}
	for _, fault := range v.Faults {
		fmt.Fprintln(a.Stdout, fault)
	}
	printArchiveGaps(a, v.Gaps)
	state := fmt.Sprintf("cluster %s, index %d, log time %s, state hash %s, records: %s",
		v.ClusterID, v.Index, v.Time, v.StateHash, cli.FormatThousands(v.Records))
	switch {
	case v.Whole:
		_, err = fmt.Fprintf(a.Stdout, "%s: whole: %s\n", name, state)
	case v.Refusal == "":
		_, err = fmt.Fprintf(a.Stdout, "%s: damaged, but a restore works with other objects: %s\n", name, state)
	default:
		_, err = fmt.Fprintf(a.Stdout, "%s: a restore of cluster %s is refused: %s\n", name, v.ClusterID, v.Refusal)
	}
	return err
}
