package watch

import (
	"cmp"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

type auditFlags struct {
	client              cli.APIClient
	filter              auditFilter
	since, cursorFile   string
	limit               int
	all, newest, follow bool
}

func auditCommand(a *cli.App) *cobra.Command {
	var f auditFlags
	cmd := &cobra.Command{
		Use:   "audit",
		Short: "Show or export the audit trail",
		Long: `Show the latest entries of the audit trail, oldest first: who released, resolved,
cancelled or configured what, when and why. If there are more than --limit, it says so.
The cluster keeps entries for 90 days, up to 100,000 from operators (verdicts, policies)
and 10,000 from programs.

To keep them longer, export them with --cursor-file. The export begins at the oldest
entry, and notes in that file what it has written out, so that the next run goes on
from there. After a restore it begins at the oldest entry again. So an entry may come
twice. It warns if the cluster has dropped entries that it may have missed. If its output
file was removed, as by a rotation, it ends before the cursor moves (exit code 10). So
run --follow under a process manager that opens the file anew and starts it again.

-o json prints one object {"entries":[...]}, with "more":true if there are more. With
--follow or --cursor-file it prints one entry per line, with its clusterId.

The actions are:
` + auditActionsHelpText() + `
settle is what onced import does. See docs/security/audit.md.`,
		Example: `  onced audit
  onced audit --key order-0001 --newest
  onced audit --action resolve -n payments --all
  onced audit --credential gateway-eu --since 7d --all
  onced audit --people --all -o json | jq -r '.entries[] | select(.action=="resolve") | .actor'
  onced audit --follow --cursor-file audit.cursor -o json >>audit.jsonl`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := f.validate(cmd); err != nil {
				return err
			}

			trail := &auditReader{app: a, client: &f.client, filter: f.filter}
			switch {
			case f.cursorFile != "":
				return trail.exportAfterSavedCursor(cmd.Context(), f.cursorFile, f.follow)
			case f.follow:
				return trail.printLatestAndFollow(cmd.Context(), f.limit)
			}
			return trail.printLatest(cmd.Context(), f.limit, f.newest)
		},
	}

	flags := cmd.Flags()
	flags.SortFlags = false
	flags.IntVar(&f.limit, "limit", 50, "number of entries to show")
	flags.BoolVar(&f.all, "all", false, "show all entries, without a limit")
	flags.BoolVar(&f.newest, "newest", false, "show the newest entry first")
	flags.StringVarP(&f.filter.namespace, "namespace", "n", "", "filter by namespace (default: all)")
	flags.StringVar(&f.filter.key, "key", "", "filter by key")
	flags.StringVar(&f.filter.action, "action", "", "filter by action, such as resolve")
	flags.StringVar(&f.filter.credential, "credential", "",
		"filter by the name of the API token, or node/ID for a node's certificate")
	flags.StringVar(&f.since, "since", "",
		"omit older entries: an age such as 7d, a day in UTC such as 2026-11-30, "+
			"or a time such as 2026-11-30T10:00:00Z")
	flags.BoolVar(&f.filter.people, "people", false, "show operators' actions only: omit release, doubt, cancel and redrive")
	flags.BoolVarP(&f.follow, "follow", "f", false, "stream new entries until interrupted")
	flags.StringVar(&f.cursorFile, "cursor-file", "",
		"export all entries after the position in this file, and keep the position there; "+
			"it is created if it is missing")
	f.client.AddFlags(cmd)
	_ = cmd.RegisterFlagCompletionFunc("action", cobra.FixedCompletions(auditActions, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// validate refuses flags that contradict each other, and sets the limit and the filter from them.
func (f *auditFlags) validate(cmd *cobra.Command) (err error) {
	given := cmd.Flags().Changed
	switch {
	case f.limit < 1:
		return cli.UsageErrorf("--limit %d: use 1 or more, or --all", f.limit)
	case f.all && given("limit"):
		return cli.UsageErrorf("--all and --limit cannot be used together")
	case f.newest && f.follow:
		return cli.UsageErrorf("--newest and --follow cannot be used together")
	case given("cursor-file") && f.cursorFile == "":
		return cli.UsageErrorf("--cursor-file is empty: name a file, such as audit.cursor")
	case given("cursor-file") && (f.newest || given("limit")):
		return cli.UsageErrorf("--cursor-file exports all entries, oldest first: it cannot be used with --limit or --newest")
	}
	if f.all {
		f.limit = math.MaxInt
	}
	if given("since") {
		if f.filter.since, err = cli.ParsePastTime("--since", f.since, time.Now()); err != nil {
			return err
		}
	}
	return checkAuditAction(f.filter.action)
}

type auditPage struct {
	Entries    []auditEntry `json:"entries"`
	NextCursor string       `json:"nextCursor"`
	ClusterID  string       `json:"clusterId"`
}

type auditEntry struct {
	Sequence   uint64 `json:"sequence"`
	Time       string `json:"time"`
	Action     string `json:"action"`
	Namespace  string `json:"namespace"`
	Key        string `json:"key"`
	Actor      string `json:"actor"`
	Credential string `json:"credential"`
	Reason     string `json:"reason"`
	Detail     string `json:"detail"`

	raw jsontext.Value // exactly as the node sent it, with members that this version does not know
}

// UnmarshalJSON implements json.Unmarshaler.
func (e *auditEntry) UnmarshalJSON(b []byte) error {
	type members auditEntry // without this method
	e.raw = slices.Clone(b)
	return json.Unmarshal(b, (*members)(e))
}

// auditReader reads and prints the audit trail.
type auditReader struct {
	app    *cli.App
	client *cli.APIClient
	filter auditFilter
}

// getJSON asks the cluster for path, and parses the response into reply.
func (a *auditReader) getJSON(ctx context.Context, path string, reply any) error {
	r, err := a.client.Do(ctx, a.app, "GET", path, nil, 0)
	if err != nil {
		return err
	}
	return cli.UnmarshalResponse(r, reply)
}

// readPage returns the page that the query asks for, with at most limit entries.
func (a *auditReader) readPage(ctx context.Context, query url.Values, limit int) (page auditPage, err error) {
	query.Set("limit", strconv.Itoa(limit))
	err = a.getJSON(ctx, cli.WithQuery("/v1/audit", query), &page)
	return page, err
}

// readLatest returns the latest limit entries that the filter wants, oldest first, and
// whether there are more. It reads backwards from cursor, or from the end if that is "".
func (a *auditReader) readLatest(ctx context.Context, cursor string, limit int) (entries []auditEntry, more bool, err error) {
	for len(entries) <= limit {
		query := cli.NewQuery("order", "newest", "cursor", cursor,
			"namespace", a.filter.namespace, "key", a.filter.key, "action", a.filter.action)
		page, err := a.readPage(ctx, query, cli.MaxPageSize)
		if err != nil {
			return nil, false, a.app.ExplainCallError(err, cli.ErrorHintSubject{Verb: "audit"}, a.client.Out)
		}
		entries = append(entries, a.filter.matchingEntries(page.Entries)...)
		if cursor = page.NextCursor; cursor == "" || slices.ContainsFunc(page.Entries, a.filter.isBeforeSinceFlag) {
			break
		}
	}
	more = len(entries) > limit
	entries = entries[:min(len(entries), limit)]
	slices.Reverse(entries)
	return entries, more, nil
}

// printLatest prints the latest limit entries.
func (a *auditReader) printLatest(ctx context.Context, limit int, newestFirst bool) error {
	entries, more, err := a.readLatest(ctx, "", limit)
	if err != nil {
		return err
	}
	if newestFirst {
		slices.Reverse(entries)
	}

	defer a.warnOfOmittedEntries(more)
	if len(entries) == 0 {
		defer a.warnOfMissingNamespace(ctx)
	}

	switch {
	case a.client.Out.JSON:
		raw := make([]jsontext.Value, len(entries))
		for i, e := range entries {
			raw[i] = e.raw
		}
		return a.app.PrintJSON(struct {
			Entries []jsontext.Value `json:"entries"`
			More    bool             `json:"more,omitzero"`
		}{raw, more})
	case len(entries) == 0:
		fmt.Fprintln(a.app.Stderr, "no such entries")
		return nil
	}

	lines := []string{auditHeading}
	for _, e := range entries {
		lines = append(lines, e.tableRow())
	}
	return cli.PrintTableFittedToTerminal(a.app.Stdout, lines...)
}

// warnOfOmittedEntries warns if the list lacks entries, because of the limit or because the cluster
// no longer keeps them.
func (a *auditReader) warnOfOmittedEntries(more bool) {
	switch since := a.filter.since; {
	case more:
		fmt.Fprintln(a.app.Stderr, "there are more, older entries: --limit N, or --all")
	case !since.IsZero() && time.Since(since) > fsm.AuditKeptFor+time.Minute:
		fmt.Fprintf(a.app.Stderr, "the cluster keeps entries for %s: older ones are only in an export\n",
			cli.HumanDuration(fsm.AuditKeptFor))
	}
}

// warnOfMissingNamespace warns if the filter names a namespace that does not exist. That is no error,
// because the trail keeps the entries of a deleted one.
func (a *auditReader) warnOfMissingNamespace(ctx context.Context) {
	if a.filter.namespace == "" {
		return
	}
	err := a.getJSON(ctx, cli.NamespaceAPIPath(a.filter.namespace), &idem.Namespace{})
	if cli.HasErrorCode(err, idem.CodeNamespaceNotFound) || cli.HasErrorCode(err, idem.CodeNamespaceRetired) {
		fmt.Fprintf(a.app.Stderr, "no namespace %s exists now; list them with: onced ns ls\n", strconv.Quote(a.filter.namespace))
	}
}

const auditHeading = "TIME\tACTION\tNAMESPACE\tKEY\tWHO\tWHY"

// tableRow returns the cells of e for a table.
func (e *auditEntry) tableRow() string {
	who := cmp.Or(e.Actor, e.Credential)
	if e.Credential != "" && e.Credential != who {
		who += " (" + e.Credential + ")" // because the caller can name any actor
	}
	why := strings.Join(slices.DeleteFunc([]string{e.Detail, e.Reason}, func(s string) bool { return s == "" }), ": ")
	return strings.Join([]string{
		cli.TrimFractionalSeconds(e.Time), e.Action, cli.OrDash(e.Namespace), cli.OrDash(e.Key), cli.OrDash(who), cli.OrDash(why),
	}, "\t")
}
