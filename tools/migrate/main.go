// Command migrate converts the data directories of a stopped cluster of release
// e7d9c7e. Run it through scripts/migrate.sh.
//
// Old log entries need the old rules, so the code of e7d9c7e reads them. The code of
// 946f7a5 writes the result, which every later version opens. Both are programs beside
// this one (see build.sh), so no change of the server can affect a migration.
package main

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/spf13/cobra"
)

func main() {
	m := migration{out: os.Stdout}
	cmd := &cobra.Command{
		Use: "scripts/migrate.sh DIR...",
		Long: `Convert the data directories of a cluster of release e7d9c7e. Stop all nodes,
bring their directories to this machine, and name all of them: no node knows
alone what was committed. Repeat an interrupted run with the same arguments.`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, dirs []string) error {
			cmd.SilenceUsage = true
			self, err := os.Executable()
			if err != nil {
				return err
			}
			m.programs = filepath.Dir(self)
			return m.run(dirs)
		},
		SilenceErrors: true,
	}
	cmd.Flags().StringSliceVar(&m.lost, "lost", nil,
		"`ID` of a node whose data is gone; it leaves the cluster, and can join again empty")

	syscall.Umask(0o077) // the data has every response
	if err := cmd.Execute(); err != nil {
		fmt.Fprintln(os.Stderr, "migrate:", err)
		os.Exit(1)
	}
}
