package keys

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/idem"
)

func addAllAttemptsFlag(cmd *cobra.Command, all *bool) {
	cmd.Flags().BoolVar(all, "all-attempts", false,
		"the verdict covers every attempt with the key's effect id; check that id at the receiver first")
}

// effectIDAndRedriveLines describes the effect of a claim with redriveFor.
func effectIDAndRedriveLines(id, until string, redrives uint32) []string {
	var lines []string
	if id != "" {
		lines = append(lines, "effect id\t"+id)
	}
	if until != "" {
		lines = append(lines, "redrive until\t"+until)
	}
	if redrives > 0 {
		lines = append(lines, fmt.Sprintf("redrives\t%d", redrives))
	}
	return lines
}

// describeWhoSettlesUncertainKey says what an uncertain key waits for.
func describeWhoSettlesUncertainKey(r *idem.Record, now time.Time) string {
	switch {
	case r.Redrivable:
		return "a retry will settle this until " + cli.FormatShortTime(r.RedriveUntil, now)
	case r.Takeover:
		return "the next caller runs"
	}
	return "needs an operator"
}
