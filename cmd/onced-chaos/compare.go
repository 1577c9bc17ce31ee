package main

import (
	"fmt"
	"os/exec"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/internal/lab/chaos"
	"github.com/onced/onced/internal/lab/docblock"
)

func compareCommand(onced *string) *cobra.Command {
	var c chaos.CompareConfig
	var updateDoc string
	cmd := &cobra.Command{
		Use:   "compare",
		Short: "Keep the leader sick in onced and in etcd, and measure when writes go on",
		Long: `Give the leader of onced and the leader of etcd closed ports, hanging reads or slow
syncs, and measure when writes go on through the healthy nodes.

A round takes about 80 s. It needs Linux and root. No figure fails the run, but a
fault that had no effect does.`,
		Example: "  onced-chaos compare --etcd /usr/local/bin/etcd --rounds 1",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			file, block, named := strings.Cut(updateDoc, "#")
			if updateDoc != "" && !named {
				return usagef("--update-doc %q: use FILE#BLOCK", updateDoc)
			}
			if c.Rounds < 1 {
				return usagef("--rounds %d: use 1 or more", c.Rounds)
			}

			if c.Etcd, err = exec.LookPath(c.Etcd); err != nil {
				return usagef("--etcd: %w", err)
			}
			if c.Onced, err = findOnced(*onced); err != nil {
				return err
			}

			c.Progress = progressPrinter(cmd)
			table, faults, err := chaos.CompareWithEtcd(cmd.Context(), c)
			if err != nil {
				return err
			}

			fmt.Fprint(cmd.OutOrStdout(), table)
			if updateDoc != "" {
				if err := docblock.Chaos.Write(file, block, table); err != nil {
					return usagef("--update-doc: %w", err)
				}
			}
			fmt.Fprintf(cmd.OutOrStdout(), "PASS faults=%d\n", faults)
			return nil
		},
	}

	f := cmd.Flags()
	f.StringVar(&c.Etcd, "etcd", "etcd", "the etcd program")
	f.IntVar(&c.Rounds, "rounds", 3, "how often each system gets each fault")
	f.StringVar(&updateDoc, "update-doc", "", "FILE#BLOCK: put the table into that block of a document")
	return cmd
}
