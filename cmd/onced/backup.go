package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/httpapi"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/backup"
)

func (a *app) backupCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup",
		Short: "Save the whole state, check it, and restore from it",
		Long: `Save the whole state, check it, and restore from it. Nodes do the first by
themselves: see --backup-dir of onced server. A backup holds every recorded
response: keep it as you keep the data.`,
		Example: "  onced backup save payments.onced\n  onced backup verify payments.onced",
		Args:    cobra.ArbitraryArgs,
		RunE:    groupRun,
	}
	cmd.AddCommand(a.backupSaveCommand(), a.backupInspectCommand(), a.backupVerifyCommand(), a.backupDiffCommand(), a.backupRestoreCommand())
	return cmd
}

func (a *app) backupSaveCommand() *cobra.Command {
	var client apiClient
	cmd := &cobra.Command{
		Use:   "save FILE|-",
		Short: "Save the state of the cluster to a file",
		Long: `Save the state of the cluster to a file, with everything that was acknowledged
before. The file is read back and has its name only when it is whole. With - it
goes to standard output, for programs that encrypt or upload it: exit code 0 says
that all of it was whole.`,
		Example: `  onced backup save payments.onced
  onced backup save - | age -r age1... >payments.onced.age`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			from, err := client.open(cmd.Context(), a, httpapi.BackupPath, httpapi.BackupTime)
			if err != nil {
				return a.callError(err, called{verb: "backup"}, client.out)
			}
			defer from.Close()
			var info *backup.Info
			tell, left := a.stdout, "no file was written"
			if args[0] == "-" {
				tell, left = a.stderr, "what was written is no backup: throw it away"
				info, err = backup.Read(io.TeeReader(from, a.stdout))
			} else {
				info, err = backup.Write(args[0], cmd.Context().Err, func(w io.Writer) error { _, err := io.Copy(w, from); return err })
			}
			if errors.Is(err, context.Canceled) {
				return &exitError{exitInterrupted, "interrupted", left}
			}
			if err != nil {
				return &exitError{exitInternal, "the backup is not whole: " + err.Error(), left}
			}
			if client.out.json && args[0] != "-" {
				return a.printJSON(info)
			}
			_, err = fmt.Fprintf(tell, "saved: %v; read back and whole\n", info)
			return err
		},
	}
	cmd.Flags().SortFlags = false
	client.addFlags(cmd)
	return cmd
}

func (a *app) backupInspectCommand() *cobra.Command {
	var out output
	cmd := &cobra.Command{
		Use:     "inspect FILE|-",
		Short:   "Tell what is in a backup: its cluster, its time, its records by status",
		Example: "  onced backup inspect payments.onced",
		Args:    cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			info, err := a.readBackupArg(args[0])
			if err != nil {
				return err
			}
			if out.json {
				return a.printJSON(info)
			}
			fmt.Fprintf(a.stdout, "cluster %s, feature level %d\n%v\n", info.ClusterID, info.Level, info)
			lines := []string{"\nNAMESPACE\t" + strings.ToUpper(strings.Join(recordStatuses, "\t")) + "\tOLDEST UNCERTAIN"}
			for _, ns := range info.Namespaces {
				line := ns.Name
				for _, status := range recordStatuses {
					line += fmt.Sprintf("\t%d", ns.Records[status])
				}
				lines = append(lines, line+"\t"+orDash(ns.OldestUncertain))
			}
			return table(a.stdout, lines...)
		},
	}
	out.addFlag(cmd)
	return cmd
}

func (a *app) backupVerifyCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "verify FILE|-...",
		Short: "Check that backups are whole; exit code 0, or 1 and where one is damaged",
		Example: `  onced backup verify backups/*.onced
  age -d -i key.txt payments.onced.age | onced backup verify -`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) (err error) {
			for _, file := range args {
				info, bad := a.readBackupArg(file)
				if bad != nil {
					err = bad
					if len(args) > 1 {
						fmt.Fprintln(a.stdout, bad)
					}
					continue
				}
				if _, err := fmt.Fprintf(a.stdout, "%s: whole: %v\n", file, info); err != nil {
					return err
				}
			}
			return err
		},
	}
}

// readBackupArg reads the backup that an argument names; - is standard input.
func (a *app) readBackupArg(file string) (info *backup.Info, err error) {
	if file == "-" {
		info, err = backup.Read(a.stdin)
	} else {
		info, err = backup.ReadFile(file)
	}
	if errors.Is(err, os.ErrNotExist) {
		return nil, &exitError{exitNotFound, err.Error(), ""}
	}
	if err != nil {
		return nil, &backup.DamagedError{Name: file, Err: err}
	}
	return info, nil
}

func (a *app) backupRestoreCommand() *cobra.Command {
	var flags reseedFlags
	cmd := &cobra.Command{
		Use:   "restore FILE",
		Short: "Make a new cluster of one node from a backup",
		Long: `Make a new cluster of one node from a backup, in an empty data directory. The
others join it with empty ones. No node of the former cluster may run any more.

What was decided since the backup is forgotten, so every namespace is held:
outcomes are replayed, and keys that are not known are run by nobody until you
have said which ones ran since. It prints how to go on.`,
		Example: `  onced backup restore payments.onced --config n1/onced.toml
  onced backup restore payments.onced --data-dir ./n1-data --node-id n1`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, r, err := flags.reseed(a, cmd)
			if err != nil {
				return err
			}
			from, err := os.Open(args[0])
			if err != nil {
				return &exitError{exitNotFound, err.Error(), ""}
			}
			defer from.Close()
			made, err := r.FromBackup(cluster.Member{ID: c.NodeID, Address: c.PeerAdvertise}, from)
			if err != nil {
				return unchanged(err)
			}
			fmt.Fprintf(a.stdout, "restored as a new cluster of one (%s): index %d, log time %s. Everything decided since is forgotten.\n",
				made.NodeID, made.Index, idem.Timestamp(made.Time))
			return a.nextSteps(cmd, flags.config, c, made)
		},
	}
	flags.add(cmd, "data-dir", "node-id", "peer-advertise")
	return cmd
}

func (a *app) backupDiffCommand() *cobra.Command {
	var out output
	cmd := &cobra.Command{
		Use:   "diff OLD NEW",
		Short: "List the keys that were claimed, settled or freed between two backups",
		Long: `List the keys that were claimed, settled or freed between two backups of a
cluster. NEW may also be the data directory of a node that is stopped: what has
run since the backup, as far as that node has heard.`,
		Example: `  onced backup diff monday.onced tuesday.onced
  onced backup diff payments.onced /var/lib/onced -o json`,
		Args: cobra.ExactArgs(2),
		RunE: func(_ *cobra.Command, args []string) error {
			before, err := openBackup(args[0])
			if err != nil {
				return err
			}
			defer before.Close()
			after, err := openBackup(args[1])
			if err != nil {
				return err
			}
			defer after.Close()
			lines := []string{"NAMESPACE\tKEY\tBEFORE\tSTATUS\tAT\tOPERATION\tCORRELATION"}
			err = backup.Diff(args[0], before, args[1], after, func(c backup.Change) (err error) {
				if out.json {
					return a.printJSON(c)
				}
				lines = append(lines, strings.Join([]string{c.Namespace, c.Key, orDash(c.Before), c.Status, c.At, orDash(c.Operation), orDash(c.CorrelationID)}, "\t"))
				if len(lines) == largestPage {
					err, lines = table(a.stdout, lines...), nil
				}
				return err
			})
			if err != nil || out.json {
				return err
			}
			return table(a.stdout, lines...)
		},
	}
	out.addFlag(cmd)
	return cmd
}

// openBackup opens a backup file. If path is the data directory of a stopped node, it
// makes a backup of that and returns it as a stream.
func openBackup(path string) (io.ReadCloser, error) {
	if at, err := os.Stat(path); err != nil || !at.IsDir() {
		f, err := os.Open(path)
		if err != nil {
			return nil, &exitError{exitNotFound, err.Error(), ""}
		}
		return f, nil
	}
	r, w := io.Pipe()
	go func() {
		w.CloseWithError(reseed(path).Backup(w))
	}()
	return r, nil
}
