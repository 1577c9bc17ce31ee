package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/onced/onced/idem"
)

func (a *app) uncertainCommand() *cobra.Command {
	var (
		client    apiClient
		reading   reading
		filter    uncertainFilter
		namespace string
		limit     int
		watch     bool
		format    exportOutput
	)
	cmd := &cobra.Command{
		Use:   "uncertain",
		Short: "List uncertain keys, which need an operator",
		Long: `List the uncertain keys of all namespaces, oldest first. Their work may or may not have
run: the holder reported an unknown outcome, or died. They do not run again until an
operator checks what happened and records it with onced resolve.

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
				return usagef("--limit %d: use 1 or more", limit)
			}
			if err := refuseEmpty(cmd, "pattern", "search"); err != nil {
				return err
			}
			if format.csv {
				if watch || reading.consistency != "" && reading.consistency != "strong" {
					return usagef("-o csv exports the current keys once: leave out --watch and --consistency")
				}
				if !cmd.Flags().Changed("limit") {
					limit = noLimit
				}
				reading.consistency = "strong"
				list := uncertainList{a, &client, &reading, namespace, filter}
				return list.export(cmd.Context(), limit)
			}
			show := func(a *app) error {
				look := reading
				list := uncertainList{a, &client, &look, namespace, filter}
				return list.show(cmd.Context(), limit)
			}
			if watch {
				return a.watch(cmd.Context(), show)
			}
			return show(a)
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringVarP(&namespace, "namespace", "n", "", "filter by namespace (default: all)")
	filter.addFlags(cmd)
	addSearchFlag(cmd, &filter.Search)
	flags.IntVar(&limit, "limit", 20, "maximum number of keys to list; all are counted, and -o csv exports all unless this is given")
	addWatchFlag(cmd, &watch)
	reading.addFlag(cmd)
	client.addFlags(cmd)
	format.replaceFlag(cmd, &client.out)
	return cmd
}

// show prints up to limit keys, and how many there are.
func (l *uncertainList) show(ctx context.Context, limit int) error {
	page, err := l.read(ctx, limit)
	if err != nil {
		return l.callError(err, called{verb: "uncertain", namespace: l.namespace}, l.client.out)
	}
	if l.client.out.json {
		return l.printJSON(page)
	}
	if len(page.Records) == 0 {
		l.printNone(ctx, l.stdout, page)
		return nil
	}
	fmt.Fprintln(l.stdout, uncertainLine(page, page.at))
	counted := page.Total
	if l.filter.narrows() {
		fmt.Fprintln(l.stdout, matching(page)+" of them match")
		counted = page.Grouped
	}
	l.printRedrivable(page, counted, page.at)
	if err := l.printUncertain(page); err != nil {
		return err
	}
	if page.more() {
		fmt.Fprintln(l.stderr, "there are more: --limit N lists them, and -o csv exports all")
	}
	oldest, err := readRecord(page.Records[0])
	fmt.Fprintln(l.stderr, "\ninspect the oldest: "+called{namespace: oldest.Namespace}.onKey("key get", oldest.Key))
	return err
}

// printNone says that no key was selected, and how many are uncertain all the same.
func (l *uncertainList) printNone(ctx context.Context, w io.Writer, page *uncertainPage) {
	if page.Total > 0 && l.filter.narrows() {
		fmt.Fprintln(w, uncertainLine(page, page.at))
		fmt.Fprintln(w, "0 of them match")
		fmt.Fprintln(l.stderr, l.whyNone(page))
		return
	}
	if l.namespace != "" {
		// The answer for the namespace stands even if this call fails.
		r, err := l.reading.get(ctx, l.app, l.client, "/v1/uncertain", queryOf("limit", "1"))
		var all uncertainPage
		if err == nil && unmarshalReply(r, &all) == nil && all.Total > 0 {
			fmt.Fprintf(w, "nothing is uncertain in %s\nin all namespaces, %s\n", l.namespace, uncertainLine(&all, r.Time()))
			return
		}
	}
	fmt.Fprintln(w, "nothing is uncertain")
}

// whyNone returns the likely reason why a filter has selected none of the keys.
func (l *uncertainList) whyNone(page *uncertainPage) string {
	list := "onced uncertain"
	if l.namespace != "" {
		list += " -n " + l.namespace
	}
	switch f := &l.filter; {
	case f.Search != "" && page.concealed:
		return "keys as sent and effect ids were not searched: that needs the role operator"
	case f.Search != "" && !page.sentKeys:
		return "no record has a key as sent: guards keep it with keep-sent-key, from feature level 6 on. Try the request id, or: onced key get --sent KEY --caller-id ID"
	case f.Search != "":
		return "--search needs the whole text, in the same case"
	case f.operation != "":
		return "--operation is exact; for a route with ids in its path, use --pattern as in 'POST /orders/*/pay'. See the groups: " + list + " --limit 1"
	case f.Pattern != "":
		return "write --pattern as its group shows it, as in 'POST /orders/*/pay'. See the groups: " + list + " --limit 1"
	}
	return "list them: " + list
}

// printUncertain lists the oldest keys. If these are not all, it first prints how many
// there are of each kind.
func (a *app) printUncertain(page *uncertainPage) error {
	if page.more() && len(page.Patterns) > 0 {
		if err := a.printGroups(page); err != nil {
			return err
		}
	}
	records := make([]idem.Record, len(page.Records))
	free := 0
	for i, raw := range page.Records {
		var err error
		if records[i], err = readRecord(raw); err != nil {
			return err
		}
		if records[i].Takeover {
			free++
		}
	}
	fmt.Fprintln(a.stdout)
	if err := listing(a.stdout, a.uncertainRows(records, page)...); err != nil || free == 0 {
		return err
	}
	_, err := fmt.Fprintf(a.stdout, "\n%d of these need no operator: their namespace has onLeaseExpiry rerun, and the next caller runs\n", free)
	return err
}

// shownDigest is how much of a stored key a terminal shows beside the key as sent.
const shownDigest = 15

// uncertainRows returns the heading and a line for each record. It leaves out the optional
// columns that no record has.
func (a *app) uncertainRows(records []idem.Record, page *uncertainPage) []string {
	lines := []string{"UNCERTAIN FOR\tNAMESPACE\tKEY\tOPERATION\tHOLDER"}
	width, _ := screenOf(a.stdout)
	for _, r := range records {
		if width > 0 && r.SentKey != "" && len(r.Key) > shownDigest {
			r.Key = r.Key[:shownDigest] + "…"
		}
		lines = append(lines, strings.Join([]string{spanSince(r.UncertainSince, page.at), r.Namespace, r.Key, orDash(r.Operation), orDash(r.Holder)}, "\t"))
	}
	add := func(heading string, cell func(idem.Record) string) {
		if !slices.ContainsFunc(records, func(r idem.Record) bool { return cell(r) != "" }) {
			return
		}
		lines[0] += "\t" + heading
		for i, r := range records {
			lines[i+1] += "\t" + orDash(cell(r))
		}
	}
	add("SENT AS", func(r idem.Record) string { return oneCell(r.SentKey) })
	add("REQUEST ID", func(r idem.Record) string { return r.CorrelationID })
	add("DOUBT", func(r idem.Record) string { return r.DoubtReason })
	if page.Redrivable > 0 {
		add("NEXT", func(r idem.Record) string { return whoSettles(&r, page.at) })
	}
	return lines
}

// oneCell keeps a stranger's text from beginning a cell or a line of a table.
var oneCell = strings.NewReplacer("\t", `\t`, "\n", `\n`, "\r", `\r`).Replace

// namedNamespaces is how many namespaces uncertainLine names: those with the most keys.
const namedNamespaces = 5

// uncertainLine returns in one line how many keys wait for a person, and where.
func uncertainLine(page *uncertainPage, now time.Time) string {
	if page.Total == 0 {
		return "nothing is uncertain"
	}
	var parts []string
	for _, n := range page.Namespaces[:min(len(page.Namespaces), namedNamespaces)] {
		parts = append(parts, n.Name+" "+grouped(n.Count))
	}
	if more := len(page.Namespaces) - namedNamespaces; more > 0 {
		parts = append(parts, "and "+grouped(int64(more))+" more namespaces")
	}
	return fmt.Sprintf("%s uncertain: %s; oldest %s", grouped(page.Total), strings.Join(parts, ", "), spanSince(page.Oldest, now))
}

// mostGroups is how many groups are printed, the largest first.
const mostGroups = 10

func (a *app) printGroups(page *uncertainPage) error {
	fmt.Fprintln(a.stdout)
	lines := []string{"COUNT\tOLDEST\tNAMESPACE\tPATTERN\tHOLDER"}
	for _, g := range page.Patterns[:min(len(page.Patterns), mostGroups)] {
		lines = append(lines, strings.Join([]string{grouped(g.Count), spanSince(g.Oldest, page.at), g.Namespace, orDash(g.Pattern), orDash(g.Holder)}, "\t"))
	}
	if err := table(a.stdout, lines...); err != nil { // uncut: patterns and holders are copied into filters
		return err
	}
	if more := len(page.Patterns) - mostGroups; more > 0 {
		fmt.Fprintf(a.stdout, "and %d smaller groups: -o json lists them\n", more)
	}
	if page.Total > mostGrouped && !page.counted {
		fmt.Fprintf(a.stdout, "(the oldest %s were counted here)\n", grouped(mostGrouped))
	}
	return nil
}

// mostGrouped is how many records a node reads to form the groups.
const mostGrouped = 10_000

// matching returns the number of keys that match the filter, as far as it is known.
func matching(page *uncertainPage) string {
	switch {
	case page.counted:
		return grouped(page.Grouped)
	case page.NextCursor == "":
		return grouped(int64(len(page.Records)))
	case page.Total > mostGrouped:
		return "at least " + grouped(max(page.Grouped, int64(len(page.Records))))
	}
	return grouped(page.Grouped)
}
