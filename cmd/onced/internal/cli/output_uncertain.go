package cli

import (
	"encoding/json/jsontext"
	"fmt"
	"strings"
	"time"

	"github.com/onced/onced/idem"
)

// RawUncertainList is an idem.UncertainList whose records are still raw JSON.
type RawUncertainList struct {
	idem.UncertainList
	Records []jsontext.Value `json:"records"`
}

// maxNamespacesInSummary is how many namespaces UncertainSummaryLine names: those with the most keys.
const maxNamespacesInSummary = 5

// UncertainSummaryLine returns in one line how many keys wait for a person, and where.
func UncertainSummaryLine(page *RawUncertainList, now time.Time) string {
	if page.Total == 0 {
		return "nothing is uncertain"
	}
	var parts []string
	for _, n := range page.Namespaces[:min(len(page.Namespaces), maxNamespacesInSummary)] {
		parts = append(parts, n.Name+" "+FormatThousands(n.Count))
	}
	if more := len(page.Namespaces) - maxNamespacesInSummary; more > 0 {
		parts = append(parts, "and "+FormatThousands(int64(more))+" more namespaces")
	}
	return fmt.Sprintf("%s uncertain: %s; oldest %s",
		FormatThousands(page.Total), strings.Join(parts, ", "), HumanDurationSince(page.Oldest, now))
}

// PrintRedrivableCount says how many of total keys a retry will settle, if there are any.
func (a *App) PrintRedrivableCount(page *RawUncertainList, total int64, now time.Time) {
	if page.Redrivable == 0 {
		return
	}
	retry := "a retry will settle " + FormatThousands(page.Redrivable)
	for _, raw := range page.Records {
		if r, err := UnmarshalRecord(raw); err == nil && r.Redrivable {
			if page.Redrivable > 1 {
				retry += ", the oldest"
			}
			retry += " until " + FormatShortTime(r.RedriveUntil, now)
			break
		}
	}
	rest := "none needs"
	if n := total - page.Redrivable; n == 1 {
		rest = "1 needs"
	} else if n > 1 {
		rest = FormatThousands(n) + " need"
	}
	fmt.Fprintf(a.Stdout, "  %s; %s an operator\n", retry, rest)
}

// FormatShortTime shortens a time of the API to its minute. It has the date unless that is today's.
func FormatShortTime(stamp string, now time.Time) string {
	at, err := time.Parse(time.RFC3339, stamp)
	if err != nil {
		return stamp
	}
	if at = at.UTC(); at.Format(time.DateOnly) == now.UTC().Format(time.DateOnly) {
		return at.Format("15:04 UTC")
	}
	return at.Format("2006-01-02 15:04 UTC")
}
