package main

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/internal/lab/docblock"
)

func summaryRowCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "summary PAGE COMMIT MACHINE PART LAST-LINE",
		Short:  "Put a run that has passed into the summary of a page, for scripts/chaos.sh long",
		Hidden: true,
		Args:   cobra.ExactArgs(5),
		RunE: func(_ *cobra.Command, args []string) error {
			return writeSummaryRow(args[0], args[1], args[2], args[3], args[4])
		},
	}
}

// writeSummaryRow writes the row of one part of the long run, from the last line of its output. The
// rows of another commit or machine are removed.
func writeSummaryRow(page, commit, machine, part, lastLine string) error {
	if !strings.HasPrefix(lastLine, "PASS ") {
		return usagef("only a run that has passed gets a row, and this one ended with %q", lastLine)
	}
	figure := func(name string) string {
		found := regexp.MustCompile(" " + name + `=(\d+)`).FindStringSubmatch(lastLine)
		if found == nil {
			return "–"
		}
		return found[1]
	}
	const columns = "| part of the long run | operations | faults | result |\n|---|--:|--:|---|\n"
	head := fmt.Sprintf("All runs are of commit `%s`, on this machine: %s.\n\n%s", commit, machine, columns)
	row := fmt.Sprintf("| %s | %s | %s | passed every check |\n", part, figure("operations"), figure("faults"))
	return docblock.Chaos.WriteRowResettingOnNewHead(page, "summary", head, row)
}
