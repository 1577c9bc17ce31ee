package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/internal/backup"
)

// diffFlags are those of onced backup diff.
type diffFlags struct {
	sent                      sentFlags
	out                       output
	forImport                 string
	clusterID, until, workDir string
	strict                    bool
}

func (a *app) backupDiffCommand() *cobra.Command {
	var flags diffFlags
	cmd := &cobra.Command{
		Use:   "diff OLD NEW",
		Short: "List the keys that changed between two backups",
		Long: `List the keys that were reserved, settled or released between two backups of a
cluster. Either may also be the data directory of a stopped node. As NEW, that shows what
ran since the backup as far as that node knows.

NEW may also be an archive, which is restored on trial. If OLD is of a restored cluster, and
NEW of the cluster that it was restored from, the list has what the restore has forgotten.

Keys are listed in their stored form, which onced import --stored accepts. --for-import
writes the file for it, with verdicts and without responses. A key whose attempt has no
outcome gets the verdict "unknown", which you must replace or remove.`,
		Example: `  onced backup diff monday.onced tuesday.onced
  onced backup diff payments.onced /var/lib/onced -o json
  onced backup diff restored.onced s3://backups/onced --for-import payments >ran.jsonl`,
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error { return a.diff(cmd, args[0], args[1], &flags) },
	}
	flags.sent.addFlags(cmd, "filter by key, as a client sent it to a gateway")
	cmd.Flags().StringVar(&flags.forImport, "for-import", "", "write the keys of this namespace as a file for onced import --stored")
	cmd.Flags().StringVar(&flags.clusterID, "cluster-id", "", "of an archive: the cluster to compare with (default: that of OLD, or the one that it was just restored from)")
	cmd.Flags().StringVar(&flags.until, "until", "", "of an archive: the index or the log time of the last decision to compare with")
	cmd.Flags().StringVar(&flags.workDir, "work-dir", "", "directory for the trial restore of an archive (default: $TMPDIR or /tmp)")
	cmd.Flags().BoolVar(&flags.strict, "strict", false, "of an archive: write the list, but exit with status 1 if a warning says that it may lack keys")
	flags.out.addFlag(cmd)
	return cmd
}

func (a *app) diff(cmd *cobra.Command, oldName, newName string, flags *diffFlags) error {
	if err := flags.sent.read(cmd); err != nil {
		return err
	}
	if cmd.Flag("for-import").Changed && flags.forImport == "" {
		return usagef("--for-import needs the name of a namespace")
	}
	if isArchive(oldName) {
		return usagef("only NEW can be an archive: name a backup or a data directory first")
	}
	before, err := a.openBackup(cmd.Context(), oldName)
	if err != nil {
		return err
	}
	defer before.Close()
	old, err := backup.ReadBaseline(oldName, before)
	if err != nil {
		return err
	}
	list := a.newChangeList(flags)
	incomplete := false
	if isArchive(newName) {
		incomplete, err = a.diffArchive(cmd.Context(), old, newName, flags, list.add)
	} else {
		err = a.diffBackup(cmd, old, newName, list.add)
	}
	if err != nil {
		return err
	}
	if err := list.end(old); err != nil {
		return err
	}
	if incomplete && flags.strict {
		return &exitError{exitInternal, "the list may lack keys that have run", "follow the warnings above before you open the namespace"}
	}
	return nil
}

func (a *app) diffBackup(cmd *cobra.Command, old *backup.Baseline, name string, each func(backup.Change) error) error {
	if err := refuseArchiveFlags(cmd, name, "cluster-id", "until", "work-dir"); err != nil {
		return err
	}
	after, err := a.openBackup(cmd.Context(), name)
	if err != nil {
		return err
	}
	defer after.Close()
	return old.Diff(name, after, each)
}

// changeList prints the changes that the flags ask for.
type changeList struct {
	*app
	flags  *diffFlags
	sought []string
	lines  []string

	inNamespace   bool // a change was in the namespace of --for-import
	rows, unknown int64
}

func (a *app) newChangeList(flags *diffFlags) *changeList {
	return &changeList{
		app: a, flags: flags, sought: append(flags.sent.Sought(), flags.sent.Shared().Sought()...),
		lines: []string{"NAMESPACE\tKEY\tBEFORE\tSTATUS\tAT\tOPERATION\tCORRELATION"},
	}
}

func (l *changeList) add(c backup.Change) (err error) {
	switch {
	case l.flags.sent.Sent != "" && !slices.Contains(l.sought, c.Key):
		return nil
	case l.flags.forImport != "":
		return l.addRow(c)
	case l.flags.out.json:
		return l.printJSON(c)
	}
	if c.Verdict != "" {
		c.Status += ", was " + c.Verdict
	}
	l.lines = append(l.lines, strings.Join([]string{c.Namespace, c.Key, orDash(c.Before), c.Status, c.At, orDash(c.Operation), orDash(c.CorrelationID)}, "\t"))
	if len(l.lines) == largestPage {
		err, l.lines = table(l.stdout, l.lines...), nil
	}
	return err
}

func (l *changeList) addRow(c backup.Change) error {
	if c.Namespace != l.flags.forImport {
		return nil
	}
	l.inNamespace = true
	row, needed := c.ImportRow()
	if !needed {
		return nil
	}
	l.rows++
	if row.Verdict == backup.UnknownVerdict {
		l.unknown++
	}
	return l.printJSON(row)
}

func (l *changeList) end(old *backup.Baseline) error {
	namespace := l.flags.forImport
	switch {
	case namespace == "" && l.flags.out.json:
		return nil
	case namespace == "":
		return table(l.stdout, l.lines...)
	case !l.inNamespace && !old.HasNamespace(namespace): // an empty file would say that nothing ran
		return &exitError{exitNotFound, "--for-import: there is no namespace " + quote(namespace), "onced ns ls lists them"}
	}
	fmt.Fprintf(l.stderr, "keys of %s to import: %s\n", namespace, grouped(l.rows))
	if l.unknown > 0 {
		fmt.Fprintf(l.stderr, "warning: keys with the verdict %q, which the import refuses: %s. Find out whether each has run. Then write committed or failed, or remove its line\n",
			backup.UnknownVerdict, grouped(l.unknown))
	}
	return nil
}
