package keys

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/barerefusal"
)

func uncertainCommand(a *cli.App) *cobra.Command {
	var (
		client    cli.APIClient
		reader    cli.ReaderWithConsistencyFlag
		filter    uncertainFilter
		namespace string
		limit     int
		watch     bool
		format    outputFormatWithCSV
	)
	cmd := &cobra.Command{
		Use:   "uncertain",
		Short: "List uncertain keys, which need an operator",
		Long: `List the uncertain keys of all namespaces, oldest first. Their work may or may not have
run: the holder reported an unknown outcome, or its lease expired without one. They do
not run again until an operator checks what happened and records it with onced resolve.

A key that was reserved with redriveFor needs no operator while a retry can settle it.
The list shows until when.

Many keys are first counted in groups. A group's pattern has * for each id in the path,
and --pattern with --holder selects its keys. --search finds a key by what a service
logs: the key as the caller sent it, or the request id.

-o csv exports all selected keys, with empty columns for verdict and response. Fill
them in, and give the file to onced resolve --from. It needs the role operator.`,
		Example: `  onced uncertain
  onced uncertain -n payments --operation charges.create --older-than 10m
  onced uncertain --pattern 'POST /orders/*/pay'
  onced uncertain --search 7f3c9a1be2d04c55
  onced uncertain -n payments -o csv > open.csv
  onced uncertain --watch`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if limit < 1 {
				return cli.UsageErrorf("--limit %d: use 1 or more", limit)
			}
			if err := refuseEmptyFlags(cmd, "pattern", "search"); err != nil {
				return err
			}

			if format.csv {
				if watch || reader.Consistency != "" && reader.Consistency != "strong" {
					return cli.UsageErrorf("-o csv exports the current keys once: leave out --watch and --consistency")
				}
				if !cmd.Flags().Changed("limit") {
					limit = noLimit
				}
				reader.Consistency = "strong"
				list := uncertainKeyLister{a, &client, &reader, namespace, filter}
				return list.exportCSV(cmd.Context(), limit)
			}

			show := func(a *cli.App) error {
				freshReader := reader
				list := uncertainKeyLister{a, &client, &freshReader, namespace, filter}
				return list.printList(cmd.Context(), limit)
			}
			if watch {
				return a.RunWatchLoop(cmd.Context(), show)
			}
			return show(a)
		},
	}

	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringVarP(&namespace, "namespace", "n", "", "filter by namespace (default: all)")
	filter.addFlags(cmd)
	addUncertainSearchFlag(cmd, &filter.Search)
	flags.IntVar(&limit, "limit", 20,
		"maximum number of keys to list; all are counted, and -o csv exports all unless this is given")
	cli.AddWatchFlag(cmd, &watch)
	reader.AddFlag(cmd)
	client.AddFlags(cmd)
	format.replaceOutputFlag(cmd, &client.Out)
	return cmd
}

// printList prints up to limit keys, and how many there are.
func (l *uncertainKeyLister) printList(ctx context.Context, limit int) error {
	page, err := l.fetchRecords(ctx, limit)
	if err != nil {
		return l.ExplainCallError(err, cli.ErrorHintSubject{Verb: "uncertain", Namespace: l.namespace}, l.client.Out)
	}
	if l.client.Out.JSON {
		return l.PrintJSON(page)
	}
	if len(page.Records) == 0 {
		l.printNoMatchingKeys(ctx, l.Stdout, page)
		return nil
	}

	fmt.Fprintln(l.Stdout, cli.UncertainSummaryLine(&page.RawUncertainList, page.at))
	counted := page.Total
	if l.filter.isSet() {
		fmt.Fprintln(l.Stdout, formatUncertainMatchCount(page)+" of them match")
		counted = page.Grouped
	}
	l.PrintRedrivableCount(&page.RawUncertainList, counted, page.at)

	if err := printUncertainKeys(l.App, page); err != nil {
		return err
	}
	if page.hasMore() {
		fmt.Fprintln(l.Stderr, "there are more: --limit N lists them, and -o csv exports all")
	}
	oldest, err := cli.UnmarshalRecord(page.Records[0])
	fmt.Fprintln(l.Stderr,
		"\ninspect the oldest: "+cli.ErrorHintSubject{Namespace: oldest.Namespace}.CommandLineForKey("key get", oldest.Key))
	return err
}

// printNoMatchingKeys says that no key was selected, and how many are uncertain in all.
func (l *uncertainKeyLister) printNoMatchingKeys(ctx context.Context, w io.Writer, page *uncertainPage) {
	if page.Total > 0 && l.filter.isSet() {
		fmt.Fprintln(w, cli.UncertainSummaryLine(&page.RawUncertainList, page.at))
		fmt.Fprintln(w, "0 of them match")
		fmt.Fprintln(l.Stderr, l.noMatchHint(page))
		return
	}
	if l.namespace != "" {
		// The result for the namespace holds even if this call fails.
		r, err := l.reader.Get(ctx, l.App, l.client, "/v1/uncertain", cli.NewQuery("limit", "1"))
		var all cli.RawUncertainList
		if err == nil && cli.UnmarshalResponse(r, &all) == nil && all.Total > 0 {
			fmt.Fprintf(w, "nothing is uncertain in %s\nin all namespaces, %s\n",
				l.namespace, cli.UncertainSummaryLine(&all, r.Time()))
			return
		}
	}
	fmt.Fprintln(w, "nothing is uncertain")
}

// noMatchHint returns the likely reason why a filter has selected none of the keys.
func (l *uncertainKeyLister) noMatchHint(page *uncertainPage) string {
	list := "onced uncertain"
	if l.namespace != "" {
		list += " -n " + l.namespace
	}
	switch f := &l.filter; {
	case f.Search != "" && page.concealed:
		return "keys as sent and effect ids were not searched: that needs the role operator"
	case f.Search != "" && !page.sentKeys:
		return "no record has a key as sent: guards keep it with keep-sent-key, from feature level 6 on. " +
			"Try the request id, or: onced key get --sent KEY --caller-id ID"
	case f.Search != "":
		return "--search needs the whole text, in the same case"
	case f.operation != "":
		return "--operation is exact; for a route with ids in its path, use --pattern as in 'POST /orders/*/pay'. " +
			"See the groups: " + list + " --limit 1"
	case f.Pattern != "":
		return "write --pattern as its group shows it, as in 'POST /orders/*/pay'. See the groups: " + list + " --limit 1"
	}
	return "list them: " + list
}

// printUncertainKeys lists the oldest keys. If these are not all, it first prints how many
// there are of each kind.
func printUncertainKeys(a *cli.App, page *uncertainPage) error {
	if page.hasMore() && len(page.Patterns) > 0 {
		if err := printUncertainGroups(a, page); err != nil {
			return err
		}
	}
	records := make([]idem.Record, len(page.Records))
	free := 0
	for i, raw := range page.Records {
		var err error
		if records[i], err = cli.UnmarshalRecord(raw); err != nil {
			return err
		}
		if records[i].Takeover {
			free++
		}
	}
	fmt.Fprintln(a.Stdout)
	if err := cli.PrintTableFittedToTerminal(a.Stdout, uncertainTableRows(a, records, page)...); err != nil {
		return err
	}
	if printBareRefusalReasons(a.Stdout, records); free == 0 {
		return nil
	}
	_, err := fmt.Fprintf(a.Stdout,
		"\n%d of these need no operator: their namespace has onLeaseExpiry rerun, and the next caller runs\n", free)
	return err
}

// printBareRefusalReasons prints each such reason once and whole, because the table may cut off its advice.
func printBareRefusalReasons(w io.Writer, records []idem.Record) {
	printed := map[string]bool{}
	for _, r := range records {
		if barerefusal.IsReason(r.DoubtReason) && !printed[r.DoubtReason] {
			printed[r.DoubtReason] = true
			fmt.Fprintf(w, "\n%s\n", r.DoubtReason)
		}
	}
}

// shownDigestLength is how much of a stored key a terminal shows beside the key as sent.
const shownDigestLength = 15

// uncertainTableRows returns the heading and a line for each record. It leaves out the optional
// columns that no record has.
func uncertainTableRows(a *cli.App, records []idem.Record, page *uncertainPage) []string {
	lines := []string{"UNCERTAIN FOR\tNAMESPACE\tKEY\tOPERATION\tHOLDER"}
	width, _ := cli.TerminalSizeOfWriter(a.Stdout)
	for _, r := range records {
		if width > 0 && r.SentKey != "" && len(r.Key) > shownDigestLength {
			r.Key = r.Key[:shownDigestLength] + "…"
		}
		lines = append(lines, strings.Join([]string{
			cli.HumanDurationSince(r.UncertainSince, page.at), r.Namespace, r.Key, cli.OrDash(r.Operation), cli.OrDash(r.Holder),
		}, "\t"))
	}

	add := func(heading string, cell func(idem.Record) string) {
		if !slices.ContainsFunc(records, func(r idem.Record) bool { return cell(r) != "" }) {
			return
		}
		lines[0] += "\t" + heading
		for i, r := range records {
			lines[i+1] += "\t" + cli.OrDash(cell(r))
		}
	}
	add("SENT AS", func(r idem.Record) string { return escapeTabsAndNewlines(r.SentKey) })
	add("REQUEST ID", func(r idem.Record) string { return r.CorrelationID })
	add("DOUBT", func(r idem.Record) string { return r.DoubtReason })
	if page.Redrivable > 0 {
		add("NEXT", func(r idem.Record) string { return describeWhoSettlesUncertainKey(&r, page.at) })
	}
	return lines
}

// escapeTabsAndNewlines keeps untrusted text from beginning a cell or a line of a table.
var escapeTabsAndNewlines = strings.NewReplacer("\t", `\t`, "\n", `\n`, "\r", `\r`).Replace

// maxGroupsShown is how many groups are printed, the largest first.
const maxGroupsShown = 10

func printUncertainGroups(a *cli.App, page *uncertainPage) error {
	fmt.Fprintln(a.Stdout)
	lines := []string{"COUNT\tOLDEST\tNAMESPACE\tPATTERN\tHOLDER"}
	for _, g := range page.Patterns[:min(len(page.Patterns), maxGroupsShown)] {
		lines = append(lines, strings.Join([]string{
			cli.FormatThousands(g.Count), cli.HumanDurationSince(g.Oldest, page.at), g.Namespace, cli.OrDash(g.Pattern),
			cli.OrDash(g.Holder),
		}, "\t"))
	}
	if err := cli.PrintTable(a.Stdout, lines...); err != nil { // uncut: patterns and holders are copied into filters
		return err
	}
	if more := len(page.Patterns) - maxGroupsShown; more > 0 {
		fmt.Fprintf(a.Stdout, "and %d smaller groups: -o json lists them\n", more)
	}
	if page.Total > maxRecordsGrouped && !page.countedLocally {
		fmt.Fprintf(a.Stdout, "(the oldest %s were counted here)\n", cli.FormatThousands(maxRecordsGrouped))
	}
	return nil
}

// maxRecordsGrouped is how many records a node reads to form the groups.
const maxRecordsGrouped = 10_000

// formatUncertainMatchCount returns the number of keys that match the filter, as far as it is known.
func formatUncertainMatchCount(page *uncertainPage) string {
	switch {
	case page.countedLocally:
		return cli.FormatThousands(page.Grouped)
	case page.NextCursor == "":
		return cli.FormatThousands(int64(len(page.Records)))
	case page.Total > maxRecordsGrouped:
		return "at least " + cli.FormatThousands(max(page.Grouped, int64(len(page.Records))))
	}
	return cli.FormatThousands(page.Grouped)
}
