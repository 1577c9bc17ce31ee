package main

import (
	"fmt"
	"net"

	"github.com/spf13/cobra"

	"github.com/onced/onced/internal/lab/chaos"
)

func checkCommand() *cobra.Command {
	var limits chaos.CheckLimits
	cmd := &cobra.Command{
		Use:     "check DIRECTORY",
		Short:   "Check the history that a run has kept, again",
		Example: "  onced-chaos check ./chaos-run\n  onced-chaos check ./chaos-run --within 1h",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 {
				return usagef("name the one directory that a run has kept")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			limits.Progress = progressPrinter(cmd)
			report, err := chaos.CheckStoredRun(cmd.Context(), args[0], limits)
			if err != nil {
				return err
			}

			for _, reason := range report.Reasons {
				limits.Progress("wrong: %s", reason)
			}
			fmt.Fprintln(cmd.OutOrStdout(), report.Verdict())
			if !report.Pass {
				return errFailed
			}
			return nil
		},
	}

	cmd.Flags().DurationVar(&limits.Within, "within", chaos.DefaultCheckTimeout,
		"how long it may take; what it does not decide fails the check")
	return cmd
}

func ledgerCommand() *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use:    "ledger",
		Short:  "The exchange of a run, as a process of its own",
		Hidden: true,
		Args:   noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				return err
			}
			fmt.Fprintf(cmd.OutOrStdout(), "listening on %s\n", l.Addr())
			return chaos.ServeLedger(cmd.Context(), l, file)
		},
	}
	cmd.Flags().StringVar(&file, "file", "", "where fills are kept")
	return cmd
}
