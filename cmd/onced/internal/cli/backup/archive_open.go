package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/restore"
	"github.com/onced/onced/internal/archive/target"
	"github.com/onced/onced/internal/backup"
)

// What restore, verify and inspect share when their argument names an archive.

var (
	// urlPattern also matches a mistyped URL, because the error for a missing file would quote its secrets.
	urlPattern       = regexp.MustCompile(`^(?i:s3:|[a-z0-9+.-]+:/)`)
	clusterIDPattern = regexp.MustCompile(`^[0-9a-f]{32}$`)
)

// isArchive reports whether an argument is the URL of an archive, or a directory that holds one.
func isArchive(arg string) bool {
	if info, err := os.Stat(arg); err != nil || !info.IsDir() {
		return err != nil && urlPattern.MatchString(arg)
	}
	clusters, _ := os.ReadDir(arg)
	for _, c := range clusters {
		instances, err := os.ReadDir(filepath.Join(arg, c.Name()))
		if errors.Is(err, fs.ErrPermission) && clusterIDPattern.MatchString(c.Name()) {
			return true // its listing names the cause
		}
		for _, in := range instances {
			for _, kind := range []archive.Kind{archive.KindBase, archive.KindSegment, archive.KindFile} {
				if info, err := os.Stat(filepath.Join(arg, c.Name(), in.Name(), string(kind))); err == nil && info.IsDir() {
					return true
				}
			}
		}
	}
	return false
}

// refuseShellMangledBackupArg explains an argument that is empty or has a carriage return. A shell produces these
// from an archive.env that only systemd reads correctly. A file that really has such a name passes.
func refuseShellMangledBackupArg(arg string) error {
	if arg == "" {
		return cli.NewExitError(
			cli.ExitNotFound, "the argument that names the backup or the archive is empty",
			"if it is $ONCED_ARCHIVE, read archive.env first, and put the URL into single quotes there: a shell ends it at an &",
		)
	}
	if _, err := os.Stat(arg); errors.Is(err, fs.ErrNotExist) && strings.Contains(arg, "\r") {
		return cli.NewExitError(cli.ExitNotFound, strconv.Quote(arg)+" does not exist, and "+target.CarriageReturnHint, "")
	}
	return nil
}

// scanArchive opens the archive that an argument names, and lists all of it.
func scanArchive(ctx context.Context, a *cli.App, arg string) (target.Target, []*restore.Cluster, error) {
	return openAndScanArchive(ctx, arg, func(ctx context.Context, from target.Target) ([]*restore.Cluster, error) {
		return restore.Scan(ctx, targetWithListingProgress{from, a.NewThrottledProgressPrinter()})
	})
}

// scanArchiveWithRetries is scanArchive for a command that an operator watches: after a failure it
// tries again until it is interrupted.
func scanArchiveWithRetries(ctx context.Context, a *cli.App, arg string) (target.Target, []*restore.Cluster, error) {
	return openAndScanArchive(ctx, arg, func(ctx context.Context, from target.Target) ([]*restore.Cluster, error) {
		show := a.NewThrottledProgressPrinter()
		return newThrottledArchiveRetryWarner(a).Scan(ctx, from, func(objects int64) {
			show(func() string { return formatArchiveListingProgress(objects) })
		})
	})
}

// newThrottledArchiveRetryWarner returns a function that prints the first failure at once, and then at most
// one every ten seconds.
func newThrottledArchiveRetryWarner(a *cli.App) restore.RetryNotifier {
	var mu sync.Mutex
	var last time.Time
	return func(cause error) {
		mu.Lock()
		defer mu.Unlock()
		if time.Since(last) >= 10*time.Second {
			last = time.Now()
			fmt.Fprintf(a.Stderr, "warning: %v; trying again until you interrupt\n", cause)
		}
	}
}

// openAndScanArchive opens the archive that an argument names, and lists it with scan.
func openAndScanArchive(
	ctx context.Context, arg string, scan func(context.Context, target.Target) ([]*restore.Cluster, error),
) (target.Target, []*restore.Cluster, error) {
	from, err := target.Open(arg)
	if err != nil {
		return nil, nil, cli.UsageErrorf("%v", err)
	}
	clusters, err := scan(ctx, from)
	switch {
	case err != nil:
		return nil, nil, archiveReadError(err)
	case len(clusters) == 0 && strings.Contains(arg, "\r"):
		return nil, nil, cli.NewExitError(
			cli.ExitNotFound,
			"there is no archive at "+strconv.Quote(from.String())+", which "+target.CarriageReturnHint,
			"",
		)
	case len(clusters) == 0:
		return nil, nil, cli.NewExitError(
			cli.ExitNotFound,
			"there is no archive at "+from.String(),
			"give the URL that the nodes have in --archive",
		)
	}
	return from, clusters, nil
}

// archiveReadError returns the error of a command that could not read an archive.
func archiveReadError(err error) error {
	if errors.Is(err, context.Canceled) {
		return cli.NewExitError(cli.ExitInterrupted, "interrupted", "")
	}
	if refusal, ok := errors.AsType[*restore.Refusal](err); ok {
		return cli.NewExitError(cli.ExitInternal, refusal.Why, refusal.Hint)
	}
	return cli.NewExitError(cli.ExitInternal, err.Error(), "")
}

// refuseArchiveFlagsForBackup returns an error if one of these flags was given for a backup file.
func refuseArchiveFlagsForBackup(cmd *cobra.Command, arg string, flags ...string) error {
	if err := refuseShellMangledBackupArg(arg); err != nil {
		return err
	}
	for _, name := range flags {
		if cmd.Flag(name).Changed {
			return cli.UsageErrorf("--%s is for an archive, and %s holds none", name, strconv.Quote(arg))
		}
	}
	return nil
}

// targetWithListingProgress shows the progress of a listing: two days of three nodes are half a million objects.
type targetWithListingProgress struct {
	target.Target
	show func(line func() string)
}

func (l targetWithListingProgress) List(ctx context.Context, prefix string, each func(target.Object) error) error {
	var count int64
	return l.Target.List(ctx, prefix, func(o target.Object) error {
		count++
		l.show(func() string { return formatArchiveListingProgress(count) })
		return each(o)
	})
}

func formatArchiveListingProgress(objects int64) string {
	return "listing the archive: " + cli.FormatThousands(objects) + " objects"
}

// newRestoreJob returns a job that shows its progress.
func newRestoreJob(a *cli.App, c *restore.Cluster) *restore.Job {
	job := restore.NewJob(c)
	job.Progress = newRestoreProgressPrinter(a)
	return job
}

func newRestoreProgressPrinter(a *cli.App) func(step restore.Step, done, total int64) {
	show := a.NewThrottledProgressPrinter()
	return func(step restore.Step, done, total int64) {
		show(func() string { return formatRestoreProgress(step, done, total) })
	}
}

func formatRestoreProgress(step restore.Step, done, total int64) string {
	amount := fmt.Sprintf("%s of %s %s", cli.FormatThousands(done), cli.FormatThousands(total), step.Unit)
	if step.Unit == restore.Bytes {
		amount = backup.SizeText(done) + " of " + backup.SizeText(total)
	}
	return fmt.Sprintf("%s: %s (%d%%)", step.Doing, amount, 100*done/max(1, total))
}

func formatStateHash(stateHash uint64) string { return fmt.Sprintf("%016x", stateHash) }
