package main

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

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

// formatShortTime shortens a time of the API to its minute. It has the date unless that is today's.
func formatShortTime(stamp string, now time.Time) string {
	at, err := time.Parse(time.RFC3339, stamp)
	if err != nil {
		return stamp
	}
	if at = at.UTC(); at.Format(time.DateOnly) == now.UTC().Format(time.DateOnly) {
		return at.Format("15:04 UTC")
	}
	return at.Format("2006-01-02 15:04 UTC")
}

// describeWhoSettlesUncertainKey says what an uncertain key waits for.
func describeWhoSettlesUncertainKey(r *idem.Record, now time.Time) string {
	switch {
	case r.Redrivable:
		return "a retry will settle this until " + formatShortTime(r.RedriveUntil, now)
	case r.Takeover:
		return "the next caller runs"
	}
	return "needs an operator"
}

// printRedrivableCount says how many of total keys a retry will settle, if there are any.
func (a *app) printRedrivableCount(page *uncertainPage, total int64, now time.Time) {
	if page.Redrivable == 0 {
		return
	}
	retry := "a retry will settle " + formatThousands(page.Redrivable)
	for _, raw := range page.Records {
		if r, err := unmarshalRecord(raw); err == nil && r.Redrivable {
			if page.Redrivable > 1 {
				retry += ", the oldest"
			}
			retry += " until " + formatShortTime(r.RedriveUntil, now)
			break
		}
	}
	rest := "none needs"
	if n := total - page.Redrivable; n == 1 {
		rest = "1 needs"
	} else if n > 1 {
		rest = formatThousands(n) + " need"
	}
	fmt.Fprintf(a.stdout, "  %s; %s an operator\n", retry, rest)
}
