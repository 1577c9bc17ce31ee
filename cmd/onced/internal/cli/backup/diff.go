package backup

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/server"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/backup"
	"github.com/onced/onced/internal/cmdline"
)

type backupDiffFlags struct {
	sent                      cli.SentKeyFlags
	out                       cli.OutputFormat
	forImport                 string
	clusterID, until, workDir string
	lastDecision              uint64
}

func backupDiffCommand(a *cli.App) *cobra.Command {
	var flags backupDiffFlags
	cmd := &cobra.Command{
		Use:   "diff OLD NEW",
		Short: "List the keys that changed between two backups",
		Long: `List the keys that were reserved, settled or released between two backups of a
cluster. Either may also be the data directory of a stopped node. As NEW, that shows what
ran since the backup as far as that node knows.

NEW may also be an archive, which is restored on trial. If OLD is of a restored cluster, and
NEW of the cluster that it was restored from, the list has what the restore has forgotten.
Name that former cluster with --cluster-id: the restore has printed its id. An archive does
not show whether it was behind when the nodes stopped. So --for-import needs --last-decision:
the index that onced recover prints for the former nodes. See docs/repair/restore.md#a-namespace-was-deleted-by-mistake.

Keys are listed in their stored form, which onced import --stored accepts. --for-import
writes the file for it, with verdicts and without responses. A key whose attempt has no
outcome gets the verdict "unknown", which you must replace or remove.

An import gives a key the policy of its namespace. --for-import warns of keys that NEW would
have refused for longer. Then raise the policy, save a new backup, and compare again.

No list carries the horizon, by which NEW refuses the UUIDv7 keys that it has removed.
--for-import warns if OLD would run such keys. Then import, and back up and restore the
cluster of OLD, which raises its horizon. To move a namespace, see docs/run/move.md.

If the list may lack keys, or keys would be forgotten too early, the command writes the list,
says what to do, and exits with code 1.`,
		Example: `  onced backup diff monday.onced tuesday.onced
  onced backup diff payments.onced /var/lib/onced -o json
  onced backup diff restored.onced s3://backups/onced --cluster-id "$FORMER" --last-decision "$LAST" --for-import payments >ran.jsonl`,
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error { return runBackupDiff(a, cmd, args[0], args[1], &flags) },
	}
	flags.sent.AddFlags(cmd, "filter by key, as a client sent it to a gateway")
	cmd.Flags().StringVar(&flags.forImport, "for-import", "",
		"write the keys of this namespace as a file for onced import --stored")
	cmdline.RefuseSecondValue(cmd, "for-import", "run the command once for each namespace")
	cmd.Flags().StringVar(&flags.clusterID, "cluster-id", "",
		"of an archive: the cluster to compare with (default: that of OLD, or the one that it was just restored from)")
	cmd.Flags().Uint64Var(&flags.lastDecision, "last-decision", 0,
		"of an archive: fail if it ends before this `INDEX`, which onced recover prints for a stopped node (required with --for-import)")
	cmd.Flags().StringVar(&flags.until, "until", "",
		"of an archive: the index or the log time of the last decision to compare with")
	cmd.Flags().StringVar(&flags.workDir, "work-dir", "",
		"directory for the trial restore of an archive (default: $TMPDIR or /tmp)")
	// The runbooks of 0.9.0 pass --strict, which asks for what the command always does.
	strict := cmd.Flags().Bool("strict", true, "")
	cmd.Flag("strict").Hidden = true
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if !*strict {
			return cli.NewExitError(cli.ExitUsage, "--strict=false: the command is always strict", "leave the flag out")
		}
		return nil
	}
	flags.out.AddFlag(cmd)
	return cmd
}

func runBackupDiff(a *cli.App, cmd *cobra.Command, oldName, newName string, flags *backupDiffFlags) error {
	if err := flags.sent.Validate(cmd); err != nil {
		return err
	}
	if cmd.Flag("for-import").Changed && flags.forImport == "" {
		return cli.UsageErrorf("--for-import needs the name of a namespace")
	}
	if isArchive(oldName) {
		return cli.UsageErrorf("only NEW can be an archive: name a backup or a data directory first")
	}
	if flags.forImport != "" && isArchive(newName) && !cmd.Flag("last-decision").Changed {
		return cli.NewExitError(
			cli.ExitUsage,
			"--for-import from an archive needs --last-decision: if the archive was behind, the list would lack keys that have run",
			"give the index that onced recover --data-dir DIR prints for the former nodes. "+
				"If their data is lost, import what ran after the archive's end from your own records, and give --last-decision 0",
		)
	}

	before, err := openBackupOrDataDir(cmd.Context(), a, oldName)
	if err != nil {
		return err
	}
	defer before.Close()
	old, err := backup.ReadBaseline(oldName, before)
	if err != nil {
		return err
	}

	list := newBackupDiffPrinter(a, flags)
	short := old.WatchLifetimes(flags.forImport)
	incomplete := false
	if isArchive(newName) {
		incomplete, err = diffAgainstArchive(cmd.Context(), a, old, newName, flags, list.printOrBufferChange)
	} else {
		incomplete, err = diffAgainstBackup(a, cmd, old, newName, flags.forImport, list.printOrBufferChange)
	}
	if err != nil {
		return err
	}
	if err := list.finish(old); err != nil {
		return err
	}

	warnImportShortensKeyLifetimes(a, flags.forImport, short)
	if ahead := old.LogTimeAhead(fsm.TimeOf(server.WallClock()())); ahead > 0 && flags.forImport != "" {
		incomplete = true
		warnOfKeysRemovedByJump(a, ahead)
	}
	horizon := old.MissingHorizon(flags.forImport)
	warnImportLacksHorizon(a, horizon)

	const hint = "follow the warnings above before you open the namespace"
	switch {
	case incomplete:
		return cli.NewExitError(cli.ExitInternal, "the list may lack keys that have run", hint)
	case short.Keys > 0:
		return cli.NewExitError(cli.ExitInternal, "keys would be forgotten too early, and could run again", hint)
	case horizon != 0:
		return cli.NewExitError(cli.ExitInternal, "the list lacks removed keys, which could run again", hint)
	}
	return nil
}

func warnOfKeysRemovedByJump(a *cli.App, ahead time.Duration) {
	fmt.Fprintf(a.Stderr, "warning: the other cluster's log time is %s ahead of this machine's clock. "+
		"If it has jumped, the list lacks the keys that the jump has removed\n", cli.HumanDuration(ahead))
	fmt.Fprintln(a.Stderr, `  Import the list. Then list and import again from the archive, with --last-decision 0, `+
		`and with --until the time "from" in the log line "log time jumps". Without an archive, use your own records`)
}

func warnImportLacksHorizon(a *cli.App, horizon fsm.Time) {
	if horizon == 0 {
		return
	}
	fmt.Fprintf(a.Stderr, "warning: no import carries the horizon. "+
		"The other cluster has removed keys from up to %s, so the list lacks them. "+
		"It still refuses those that are UUIDv7, but they could run again after the import\n", idem.Timestamp(horizon.Std()))
	fmt.Fprintln(a.Stderr, "  Import the list. "+
		"Before you open the namespace, back up and restore the cluster that has imported it, "+
		"which raises its horizon: see docs/repair/restore.md#raise-the-horizon")
}

// warnImportShortensKeyLifetimes prints the command that raises the policy far enough.
func warnImportShortensKeyLifetimes(a *cli.App, namespace string, short *backup.ShortLifetimes) {
	if short.Keys == 0 {
		return
	}
	fmt.Fprintf(a.Stderr, "warning: keys that could run again after the import "+
		"while the other cluster would still refuse them, by their ttl, retention or keeping: %s, such as %s\n",
		cli.FormatThousands(short.Keys), strconv.Quote(short.Example))
	if flags := flagsToRaisePolicy(short.Policy, short.Needed); flags != "" {
		fmt.Fprintf(a.Stderr,
			"  Before you import, raise the policy, save a new backup, and run this again: onced ns set %s%s\n",
			namespace, flags)
	}
	if short.WithOwnTTL > 0 {
		fmt.Fprintf(a.Stderr, "  Those that already have a record keep its ttl and retention: %s. "+
			"Only this protects them for longer: onced ns set %s --keep-forever\n",
			cli.FormatThousands(short.WithOwnTTL), namespace)
	}
}

// flagsToRaisePolicy returns the flags of onced ns set that turn a policy into the needed one, each after a space.
func flagsToRaisePolicy(policy, needed fsm.Policy) (flags string) {
	if needed.TTL > policy.TTL {
		flags += " --ttl " + idem.FormatDuration(needed.TTL)
	}
	if needed.Retention > policy.Retention {
		flags += " --retention " + idem.FormatDuration(needed.Retention)
	}
	if policy.RerunOnExpired && !needed.RerunOnExpired {
		flags += " --on-expired reject"
	}
	if needed.KeepForever && !policy.KeepForever {
		flags += " --keep-forever"
	}
	return flags
}

// diffAgainstBackup compares with a backup or a data directory. incomplete means that a warning was printed.
func diffAgainstBackup(
	a *cli.App, cmd *cobra.Command, old *backup.Baseline, name, forImport string, each func(backup.Change) error,
) (incomplete bool, err error) {
	if err := refuseArchiveFlagsForBackup(cmd, name, "cluster-id", "last-decision", "until", "work-dir"); err != nil {
		return false, err
	}
	after, err := openBackupOrDataDir(cmd.Context(), a, name)
	if err != nil {
		return false, err
	}
	defer after.Close()
	if err := old.Diff(name, after, each); err != nil {
		return false, err
	}

	parent := old.UncomparedParent(forImport)
	if parent != "" {
		fmt.Fprintf(a.Stderr, "warning: %s is not of the cluster that you restored from, so the list lacks what cluster %s has decided. "+
			"If you have repeated the restore, name the data that you moved aside before the first try\n", name, parent)
	}
	return parent != "", nil
}

// backupDiffPrinter prints the changes that the flags ask for.
type backupDiffPrinter struct {
	*cli.App
	flags  *backupDiffFlags
	sought []string
	lines  []string

	inNamespace   bool // a change was in the namespace of --for-import
	rows, unknown int64
}

func newBackupDiffPrinter(a *cli.App, flags *backupDiffFlags) *backupDiffPrinter {
	return &backupDiffPrinter{
		App: a, flags: flags, sought: append(flags.sent.NamesToSearch(), flags.sent.WithoutCaller().NamesToSearch()...),
		lines: []string{"NAMESPACE\tKEY\tBEFORE\tSTATUS\tAT\tOPERATION\tCORRELATION"},
	}
}

func (p *backupDiffPrinter) printOrBufferChange(c backup.Change) (err error) {
	switch {
	case p.flags.sent.Sent != "" && !slices.Contains(p.sought, c.Key):
		return nil
	case p.flags.forImport != "":
		return p.printImportRow(c)
	case p.flags.out.JSON:
		return p.PrintJSON(c)
	}
	if c.Verdict != "" {
		c.Status += ", was " + c.Verdict
	}
	p.lines = append(p.lines, strings.Join([]string{
		c.Namespace, c.Key, cli.OrDash(c.Before), c.Status, c.At, cli.OrDash(c.Operation), cli.OrDash(c.CorrelationID),
	}, "\t"))
	if len(p.lines) == cli.MaxPageSize {
		err, p.lines = cli.PrintTable(p.Stdout, p.lines...), nil
	}
	return err
}

func (p *backupDiffPrinter) printImportRow(c backup.Change) error {
	if c.Namespace != p.flags.forImport {
		return nil
	}
	p.inNamespace = true
	row, needed := c.ImportRow()
	if !needed {
		return nil
	}
	p.rows++
	if row.Verdict == backup.UnknownVerdict {
		p.unknown++
	}
	return p.PrintJSON(row)
}

func (p *backupDiffPrinter) finish(old *backup.Baseline) error {
	namespace := p.flags.forImport
	switch {
	case namespace == "" && p.flags.out.JSON:
		return nil
	case namespace == "":
		return cli.PrintTable(p.Stdout, p.lines...)
	case !p.inNamespace && !old.HasNamespace(namespace): // an empty file would say that nothing ran
		return cli.NewExitError(cli.ExitNotFound, "--for-import: there is no namespace "+strconv.Quote(namespace), "onced ns ls lists them")
	}
	fmt.Fprintf(p.Stderr, "keys of %s to import: %s\n", namespace, cli.FormatThousands(p.rows))
	if p.unknown > 0 {
		fmt.Fprintf(p.Stderr, "warning: keys with the verdict %q, which the import refuses: %s. "+
			"Find out whether each has run. Then write committed or failed, or remove its line\n",
			backup.UnknownVerdict, cli.FormatThousands(p.unknown))
	}
	return nil
}
