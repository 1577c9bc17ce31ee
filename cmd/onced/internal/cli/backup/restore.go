package backup

import (
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/cluster/reseed"
	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/backup"
)

// restoreFlags are those of onced backup restore.
type restoreFlags struct {
	restoreOrRecoverFlags
	clusterID, until string
	untilGiven       bool // an empty --until is a mistake, not the end of the archive
	dryRun           bool
	out              cli.OutputFormat
}

// restoreSource is a backup or an archive.
type restoreSource interface {
	restore(reseed.Seeder, cluster.Member) (reseed.NewCluster, error)
	dryRun(reseed.Seeder, cluster.Member, reseed.RecordVisitor) error
	// addToReport adds to the report what only this kind of source knows, and returns it as text.
	addToReport(*cli.App, *restoreReport) string
}

// restoreReport is the JSON of a restore. Index, time and state hash are those that the
// former cluster had.
type restoreReport struct {
	ClusterID       string   `json:"clusterId,omitzero"` // none in a dry run
	FormerClusterID string   `json:"formerClusterId"`
	NodeID          string   `json:"nodeId"`
	Index           uint64   `json:"index"`
	Time            string   `json:"time"`
	StateHash       string   `json:"stateHash,omitzero"`
	Held            []string `json:"held,omitempty"`
	UnknownAfter    string   `json:"unknownAfter,omitzero"` // find what ran from then on
	BaseIndex       uint64   `json:"baseIndex,omitzero"`
	Segments        int      `json:"segments,omitzero"`

	DryRun     bool                `json:"dryRun,omitzero"`
	Namespaces []*backup.Namespace `json:"namespaces,omitempty"` // only in a dry run
}

func backupRestoreCommand(a *cli.App) *cobra.Command {
	var flags restoreFlags
	cmd := &cobra.Command{
		Use:   "restore FILE|DIR|URL|-",
		Short: "Restore a backup or an archive as a new single-node cluster",
		Long: `Restore a backup or an archive into an empty data directory, as a new single-node
cluster. The other nodes then join with empty data directories. Every node of the former
cluster must be stopped; the command checks this. Run it as the node's user or as root,
with the node's --config. See docs/repair/restore.md.

Of a directory of backups it restores the newest intact one, and says which. It looks
at the files that have .onced in their names. A backup is refused if the node's archive
can restore later keys.

An archive is a URL as in --archive of onced server, or a directory that holds one. The
restore takes the newest base, and replays the log to its end or to --until. It replaces
a damaged object by another node's copy. It refuses to pass a gap, and names the
--until that works.

Later writes are lost, so every namespace is held: outcomes are replayed, but unknown
keys do not run until you import the keys that ran since and open the namespace. The
command prints these steps. API tokens and redactions do not go back in time if the
archive has the later entries.`,
		Example: `  onced backup restore payments.onced --config n1/onced.toml --dry-run
  onced backup restore payments.onced --config n1/onced.toml
  onced backup restore n1/backups --config n1/onced.toml
  onced backup restore payments.onced.gz --data-dir ./n1-data --node-id n1
  onced backup restore s3://backups/onced --config n1/onced.toml
  onced backup restore /mnt/archive --config n1/onced.toml --until 2026-12-17T13:00:00Z`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return runRestore(a, cmd, args[0], &flags) },
	}
	flags.addFlags(cmd, "data-dir", "node-id", "peer-advertise")
	cmd.Flags().StringVar(&flags.until, "until", "",
		"of an archive: the index or the log time of the last decision to restore, such as 2026-12-17T13:00:00Z")
	cmd.Flags().StringVar(&flags.clusterID, "cluster-id", "", "of an archive with several clusters: the one to restore")
	cmd.Flags().BoolVar(&flags.checker.IgnoreNewerArchive, "ignore-newer-archive", false,
		"of a backup: restore it even if the node's archive can restore later keys")
	cmd.Flags().BoolVar(&flags.dryRun, "dry-run", false,
		"run all checks and show counts and samples, but change nothing; an archive needs the free space of a restore")
	flags.out.AddFlag(cmd)
	return cmd
}

func runRestore(a *cli.App, cmd *cobra.Command, arg string, flags *restoreFlags) error {
	c, r, err := flags.loadNodeConfig(a, cmd)
	if err != nil {
		return err
	}
	flags.untilGiven = cmd.Flag("until").Changed

	textApp := a
	if flags.out.JSON { // the notes on tokens and keys still matter
		textApp = &cli.App{Stdin: a.Stdin, Stdout: a.Stderr, Stderr: a.Stderr}
	}
	from, done, err := openRestoreSource(textApp, cmd, arg, flags)
	if err != nil {
		return err
	}
	defer done()

	self := cluster.Member{ID: c.NodeID, Address: c.PeerAdvertise}
	var report restoreReport
	if flags.dryRun {
		report, err = dryRunRestore(textApp, r, &flags.restoreOrRecoverFlags, self, from)
	} else {
		report, err = restoreAsNewCluster(textApp, cmd, r, flags, self, from)
	}
	if err != nil || !flags.out.JSON {
		return err
	}
	return a.PrintJSON(report)
}

// openRestoreSource opens what an argument names. The caller must call done.
func openRestoreSource(
	a *cli.App, cmd *cobra.Command, arg string, flags *restoreFlags,
) (from restoreSource, done func(), err error) {
	if isArchive(arg) {
		from, err = openArchiveSource(cmd.Context(), a, arg, flags)
		return from, func() {}, err
	}
	if err := refuseArchiveFlagsForBackup(cmd, arg, "until", "cluster-id"); err != nil {
		return nil, nil, err
	}
	name, err := chooseNewestBackup(a, arg)
	if err != nil {
		return nil, nil, err
	}
	file, err := openBackupArg(cmd.Context(), a, name)
	if err != nil {
		return nil, nil, err
	}
	plain, err := backup.Unpack(file)
	if err != nil {
		_ = file.Close()
		return nil, nil, cli.NewExitError(cli.ExitRefused, name+": "+err.Error(), "nothing was changed")
	}
	return backupRestoreSource{plain}, func() { _ = file.Close() }, nil
}

// backupRestoreSource is the content of a backup file.
type backupRestoreSource struct{ io.Reader }

func (s backupRestoreSource) restore(r reseed.Seeder, self cluster.Member) (reseed.NewCluster, error) {
	return r.FromBackup(self, s.Reader)
}

func (s backupRestoreSource) dryRun(r reseed.Seeder, self cluster.Member, each reseed.RecordVisitor) error {
	return r.Rehearse(self, s.Reader, each)
}

func (backupRestoreSource) addToReport(*cli.App, *restoreReport) string { return "" }

func newRestoreReport(o reseed.Outline) restoreReport {
	return restoreReport{FormerClusterID: o.ClusterID, NodeID: o.Self.ID, Index: o.Index, Time: idem.Timestamp(o.Time)}
}

// restoreAsNewCluster restores into the data directory, and prints the next steps.
func restoreAsNewCluster(
	a *cli.App, cmd *cobra.Command, r reseed.Seeder, flags *restoreFlags, self cluster.Member, from restoreSource,
) (restoreReport, error) {
	made, err := from.restore(r, self)
	if err != nil {
		return restoreReport{}, cli.RestoreOrRecoverRefusedError(err)
	}
	report := newRestoreReport(flags.checker.Outline)
	report.ClusterID, report.StateHash = made.ID, formatStateHash(made.StateHash)
	report.Held, report.UnknownAfter = made.Held, idem.Timestamp(made.UnknownAfter)
	fmt.Fprintf(a.Stdout,
		"restored as a new cluster of one (%s): index %d, log time %s. Everything decided since is forgotten.\n%s",
		made.NodeID, made.Index, idem.Timestamp(made.Time), from.addToReport(a, &report))
	printRestoreSideEffects(a, &flags.restoreOrRecoverFlags)
	return report, printStepsAfterRestore(a, cmd, &flags.restoreOrRecoverFlags, made)
}

// chooseNewestBackup returns the newest backup in a directory, and any other argument as it is.
func chooseNewestBackup(a *cli.App, arg string) (string, error) {
	info, err := os.Stat(arg)
	if arg == "-" || err != nil || !info.IsDir() {
		return arg, nil
	}
	file, err := backup.Newest(arg, func(path string, why error) {
		fmt.Fprintf(a.Stderr, "warning: skipping %s: %v\n", path, why)
	})
	if err != nil {
		return "", cli.NewExitError(
			cli.ExitRefused,
			err.Error(),
			"nothing was changed; for an archive, name the directory that the nodes have in --archive",
		)
	}
	fmt.Fprintf(a.Stdout, "the newest intact backup is %s\n", file)
	return file, nil
}

// dryRunRestore prints what a restore would do.
func dryRunRestore(
	a *cli.App, r reseed.Seeder, flags *restoreOrRecoverFlags, self cluster.Member, from restoreSource,
) (restoreReport, error) {
	const samples = 3
	var info backup.Info
	var kept, ended []string
	err := from.dryRun(r, self, func(m *fsm.Machine, record *fsm.Record, ends bool) {
		info.Count(m, record)
		list := &kept
		if ends {
			list = &ended
		}
		if len(*list) < samples {
			*list = append(*list, record.Namespace+" "+strconv.Quote(record.Key))
		}
	})
	if err != nil {
		return restoreReport{}, cli.RestoreOrRecoverRefusedError(err)
	}

	o := flags.checker.Outline
	report := newRestoreReport(o)
	report.DryRun, report.Namespaces = true, info.Namespaces
	fmt.Fprintf(a.Stdout, "would restore cluster %s as a new cluster of one (%s): index %d, log time %s; records: %s\n%s",
		o.ClusterID, self.ID, o.Index, idem.Timestamp(o.Time), cli.FormatThousands(info.Records), from.addToReport(a, &report))
	printRestoreSideEffects(a, flags)
	if err := printBackupRecordCounts(a, &info); err != nil {
		return report, err
	}

	fmt.Fprintln(a.Stdout)
	if len(kept) > 0 {
		fmt.Fprintln(a.Stdout, "Kept, for example:", strings.Join(kept, ", "))
	}
	if len(ended) > 0 {
		fmt.Fprintln(a.Stdout, "Past their retention, for example:", strings.Join(ended, ", "))
	}

	hold := "Every namespace would be held."
	if r.NoHold != "" {
		hold = "No namespace would be held: keys that ran since would run again."
	}
	_, err = fmt.Fprintln(a.Stdout, hold, "Nothing was changed: to restore, leave out --dry-run.")
	return report, err
}

// printRestoreSideEffects prints what a restore or a recovery does besides bringing records back.
func printRestoreSideEffects(a *cli.App, flags *restoreOrRecoverFlags) {
	checker := &flags.checker
	o := checker.Outline
	fmt.Fprintf(a.Stdout, "Data directory: %s. Log time goes on at %s; records whose retention ends by then: %s.\n",
		checker.Config.DataDir, idem.Timestamp(o.Continues), cli.FormatThousands(o.Ended))
	printTokensAndRedactions(a, flags)
	printEncryptionAfterRestore(a, checker)
}
