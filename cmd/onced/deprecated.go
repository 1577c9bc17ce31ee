package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/onced/onced/internal/cmdline"
)

// This file keeps what former releases had. All of it works, is hidden from the help,
// and prints a note with today's form.

var logStoreSetting = serverSetting{
	name:            "log-store",
	deprecationNote: "log-store has no effect and can be left out: a node always keeps its log in a write-ahead log",
}

// deprecatedSettingWarnings returns the notes of the former settings that are set.
func deprecatedSettingWarnings(settings []serverSetting, values map[string]string) (notes []string, err error) {
	for _, s := range settings {
		if s.deprecationNote != "" && values[s.name] != "" {
			notes = append(notes, s.deprecationNote)
		}
	}
	if v := values[logStoreSetting.name]; v != "" && v != "bolt" && v != "wal" {
		return nil, startRefusedErrorf("--log-store %s: leave it out; bolt and wal are accepted, and have no effect", quote(v))
	}
	return notes, nil
}

// addDeprecatedBenchFlags gives two flags of bench their former names. The note goes to
// stderr: cobra's own would go to stdout, and spoil -o json.
func addDeprecatedBenchFlags(cmd *cobra.Command) {
	names := [][2]string{{"spread", "target"}, {"storm-beside", "hot-key-clients"}}
	for _, n := range names {
		cmd.Flags().VarPF(cmd.Flag(n[1]).Value, n[0], "", "").Hidden = true
		cmdline.MarkAlias(cmd, n[0], n[1])
	}
	cmd.PreRun = func(*cobra.Command, []string) {
		for _, n := range names {
			if cmd.Flags().Changed(n[0]) {
				fmt.Fprintf(cmd.ErrOrStderr(), "note: --%s is now --%s\n", n[0], n[1])
			}
		}
	}
}

// addDeprecatedStrictFlag lets backup diff accept --strict.
func addDeprecatedStrictFlag(cmd *cobra.Command) {
	cmd.Flags().Bool("strict", true, "")
	cmd.Flag("strict").Hidden = true
	cmd.PreRun = func(*cobra.Command, []string) {
		if cmd.Flags().Changed("strict") {
			fmt.Fprintln(cmd.ErrOrStderr(), "note: --strict has no effect and can be left out: the command is always strict")
		}
	}
}

// deprecatedChaosCommand replaces this process with onced-chaos, so that signals and the exit code
// are that program's. The nodes under test run this program.
func (a *app) deprecatedChaosCommand() *cobra.Command {
	return &cobra.Command{
		Use:                "chaos",
		Short:              "Now the program onced-chaos",
		Hidden:             true,
		DisableFlagParsing: true,
		RunE: func(_ *cobra.Command, args []string) error {
			const note = "onced chaos is now the program onced-chaos"
			self, err := os.Executable()
			if err != nil {
				return &exitError{exitInternal, err.Error(), note}
			}

			program, err := exec.LookPath(filepath.Join(filepath.Dir(self), "onced-chaos"))
			if err != nil {
				program, err = exec.LookPath("onced-chaos")
			}
			if err != nil {
				return &exitError{
					exitNotFound, note + ", which is neither beside this one nor in PATH",
					"the release archive has it; or, in a checkout: go install ./cmd/onced-chaos",
				}
			}

			fmt.Fprintln(a.stderr, "note:", note)
			err = syscall.Exec(program, append([]string{program, "--onced=" + self}, args...), a.environ)
			return &exitError{exitInternal, fmt.Sprintf("%s did not start: %v", program, err), ""}
		},
	}
}
