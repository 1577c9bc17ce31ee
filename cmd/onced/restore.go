package main

import (
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/backup"
	"github.com/onced/onced/internal/server"
)

func (a *app) backupRestoreCommand() *cobra.Command {
	var (
		flags  reseedFlags
		dryRun bool
	)
	cmd := &cobra.Command{
		Use:   "restore FILE|DIR|-",
		Short: "Restore a backup as a new single-node cluster",
		Long: `Restore a backup into an empty data directory, as a new single-node cluster. The other
nodes then join with empty data directories. Every node of the former cluster must be
stopped; the command checks this. Under systemd, run it as user onced with
--data-dir /var/lib/onced.

Of a directory it restores the newest intact backup, and says which. It looks at the
files that have .onced in their names.

Writes since the backup are lost, so every namespace is held: outcomes are replayed,
but unknown keys do not run until you import the keys that ran since and open the
namespace. The command prints these steps.`,
		Example: `  onced backup restore payments.onced --config n1/onced.toml --dry-run
  onced backup restore payments.onced --config n1/onced.toml
  onced backup restore n1/backups --config n1/onced.toml
  onced backup restore payments.onced.gz --data-dir ./n1-data --node-id n1`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, r, err := flags.reseed(a, cmd)
			if err != nil {
				return err
			}
			name, err := a.chooseBackup(args[0])
			if err != nil {
				return err
			}
			file, err := a.openBackupArg(cmd.Context(), name)
			if err != nil {
				return err
			}
			defer file.Close()
			from, err := backup.Unpack(file)
			if err != nil {
				return &exitError{exitRefused, name + ": " + err.Error(), "nothing was changed"}
			}
			self := cluster.Member{ID: c.NodeID, Address: c.PeerAdvertise}
			if dryRun {
				return a.rehearseRestore(r, &flags.look, self, from)
			}
			made, err := r.FromBackup(self, from)
			if err != nil {
				return unchanged(err)
			}
			fmt.Fprintf(a.stdout, "restored as a new cluster of one (%s): index %d, log time %s. Everything decided since is forgotten.\n",
				made.NodeID, made.Index, idem.Timestamp(made.Time))
			a.printOutline(&flags.look)
			return a.nextSteps(cmd, &flags, made)
		},
	}
	flags.add(cmd, "data-dir", "node-id", "peer-advertise")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "run all checks and show counts and samples, but write nothing")
	return cmd
}

// chooseBackup returns the newest backup in a directory, and any other argument as it is.
func (a *app) chooseBackup(arg string) (string, error) {
	info, err := os.Stat(arg)
	if arg == "-" || err != nil || !info.IsDir() {
		return arg, nil
	}
	file, err := backup.Newest(arg, func(path string, why error) {
		fmt.Fprintf(a.stderr, "warning: skipping %s: %v\n", path, why)
	})
	if err != nil {
		return "", &exitError{exitRefused, err.Error(), "nothing was changed"}
	}
	fmt.Fprintf(a.stdout, "the newest intact backup is %s\n", file)
	return file, nil
}

// rehearseRestore prints what a restore would do.
func (a *app) rehearseRestore(r cluster.Reseed, look *server.Look, self cluster.Member, from io.Reader) error {
	const samples = 3
	var info backup.Info
	var kept, ended []string
	err := r.Rehearse(self, from, func(m *fsm.Machine, record *fsm.Record, ends bool) {
		info.Count(m, record)
		list := &kept
		if ends {
			list = &ended
		}
		if len(*list) < samples {
			*list = append(*list, record.Namespace+" "+quote(record.Key))
		}
	})
	if err != nil {
		return unchanged(err)
	}
	o := look.Outline
	fmt.Fprintf(a.stdout, "would restore cluster %s as a new cluster of one (%s): index %d, log time %s; records: %s\n",
		o.ClusterID, self.ID, o.Index, idem.Timestamp(o.Time), grouped(info.Records))
	a.printOutline(look)
	if err := a.printBackupCounts(&info); err != nil {
		return err
	}
	fmt.Fprintln(a.stdout)
	if len(kept) > 0 {
		fmt.Fprintln(a.stdout, "Kept, for example:", strings.Join(kept, ", "))
	}
	if len(ended) > 0 {
		fmt.Fprintln(a.stdout, "Past their retention, for example:", strings.Join(ended, ", "))
	}
	hold := "Every namespace would be held."
	if r.NoHold != "" {
		hold = "No namespace would be held: keys that ran since would run again."
	}
	_, err = fmt.Fprintln(a.stdout, hold, "Nothing was changed: to restore, leave out --dry-run.")
	return err
}

// printOutline prints what a restore or a recovery does besides bringing records back.
func (a *app) printOutline(look *server.Look) {
	o := look.Outline
	fmt.Fprintf(a.stdout, "Data directory: %s. Log time goes on at %s; records whose retention ends by then: %s.\n",
		look.Config.DataDir, idem.Timestamp(o.Continues), grouped(o.Ended))
	if len(o.Credentials) > 0 {
		fmt.Fprintf(a.stdout, "Tokens are as they were then: %s. One that was removed or rotated since WORKS AGAIN; check with: onced token ls\n", shortList(o.Credentials))
	}
	a.printRestoredEncryption(look)
}
