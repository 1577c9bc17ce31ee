package keys

import (
	"cmp"
	"context"
	"encoding/json/jsontext"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
	"github.com/onced/onced/internal/cmdline"
)

func keyCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "key",
		Short:   "Inspect and list keys, and redact stored responses",
		Example: "  onced key get order-0001\n  onced key ls -n payments",
		Args:    cobra.ArbitraryArgs,
		RunE:    cli.ShowHelpOrRejectSubcommand,
	}
	cmd.AddCommand(keyGetCommand(a), keyLsCommand(a), keyRedactCommand(a))
	return cmd
}

func keyGetCommand(a *cli.App) *cobra.Command {
	var (
		client    cli.APIClient
		reader    cli.ReaderWithConsistencyFlag
		namespace string
		sent      cli.SentKeyFlags
		search    string
		watch     bool
	)
	cmd := &cobra.Command{
		Use:   "get KEY",
		Short: "Show the record and history of a key",
		Long: `Show the record and history of a key. Without -n, all namespaces are searched.
-o json prints one record: if several namespaces have the key, the one in default.

A gateway stores a key under another name if it has characters that onced's own keys
do not allow, or if the namespace has a caller rule. Use --sent to look up a key as
the client sent it.

--search finds an uncertain key by the key as it was sent, or by the request id,
without the caller. If several match, it lists them. To search all records, and for
a part of a text, use onced key ls --search.

An HTTP response that a gateway or middleware has recorded is shown as text, with its
own status. -o json has it as it is stored. The role read sees no response.`,
		Example: `  onced key get order-0001
  onced key get order-0001 -n payments -o json
  onced key get --sent 'a+b/c=='
  onced key get --sent 12345 --caller-id user-7
  onced key get --search 7f3c9a1be2d04c55`,
		Args: func(cmd *cobra.Command, args []string) error {
			if !cmd.Flags().Changed("search") {
				return requireOneKeyArg(cmd, args)
			}
			if len(args) > 0 {
				return cli.UsageErrorf("--search cannot be used together with KEY or --sent")
			}
			return refuseEmptyFlags(cmd, "search")
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			subject := cli.ErrorHintSubject{Verb: "get", Namespace: namespace}
			if len(args) > 0 {
				subject.Key = args[0]
			}

			show := func(a *cli.App) error {
				lookup := keyLookup{cli.KeyFinder{App: a, Client: &client, Reader: reader}}
				if search != "" {
					return lookup.searchUncertainKeys(cmd.Context(), namespace, search)
				}
				if sent.Sent == "" {
					return lookup.showKey(cmd.Context(), subject)
				}
				found, err := lookup.FindStoredKeyOfSent(cmd.Context(),
					cli.ErrorHintSubject{Verb: "get --sent", Namespace: namespace}, sent.Key)
				if err != nil {
					return a.ExplainCallError(err, found, client.Out)
				}
				return lookup.showKey(cmd.Context(), found)
			}
			if watch {
				return a.RunWatchLoop(cmd.Context(), show)
			}
			return show(a)
		},
	}

	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringVarP(&namespace, "namespace", "n", "", "namespace of the key (default: search all)")
	sent.AddAsAlternativeToKeyArg(cmd)
	addUncertainSearchFlag(cmd, &search)
	cli.AddWatchFlag(cmd, &watch)
	reader.AddFlag(cmd)
	client.AddFlags(cmd)
	return cmd
}

// recordDetailLines describes a record for people. It leaves out what the record does not
// have.
func recordDetailLines(r *idem.Record, now time.Time) []string {
	var lines []string
	add := func(name, value string) {
		if value != "" {
			lines = append(lines, name+"\t"+value)
		}
	}

	status := r.Status
	switch {
	case r.Status == "uncertain":
		status = describeRecordStatus(r, now)
	case r.Verdict != "":
		status += ", was " + r.Verdict
	}
	if r.Takeover {
		status += ", may be taken over"
	}
	if r.Redrivable {
		status += "; " + describeWhoSettlesUncertainKey(r, now)
	}
	add("status", status)
	add("sent as", escapeTabsAndNewlines(r.SentKey))
	add("operation", r.Operation)
	add("error", r.ErrorCode)

	response := string(r.Response)
	if r.ResponseOmitted {
		response = "(not kept: too large, or dropped)"
	}
	if r.ResponseWithheld {
		response = "(stored, but not shown to the role read: use an API token with the role write, operator or admin)"
	}
	if r.ResponseUnreadable != "" {
		response = "(not shown: " + r.ResponseUnreadable + ")"
	}
	if asHTTP := recordedHTTPResponseLines(r.Response); asHTTP != nil {
		lines = append(lines, asHTTP...)
	} else {
		add("response", response)
	}

	add("token", r.Token)
	lines = append(lines, effectIDAndRedriveLines(r.EffectID, r.RedriveUntil, r.Redrives)...)
	add("attempt", fmt.Sprint(r.Attempt))
	add("version", fmt.Sprint(r.Version))
	add("created", r.CreatedAt)
	add("holder", r.Holder)
	add("lease until", r.LeaseExpiresAt)

	doubt := r.DoubtedAt
	if doubt != "" && r.DoubtReason != "" {
		doubt += ": " + r.DoubtReason
	}
	add("in doubt since", doubt)
	add("settled", r.SettledAt)
	if s := r.Resolution; s != nil {
		add("decided by", fmt.Sprintf("%s, %s: %s", s.Actor, s.At, s.Reason))
		add("uncertain since", s.UncertainSince)
	}

	add("replayed until", r.ExpiresAt)
	add("kept until", formatKeptUntil(r))
	switch {
	case r.Unbound && r.Status == "uncertain":
		add("unbound", "after not_applied, the next claim may have another request")
	case r.Unbound:
		add("unbound", "the next claim may have another request")
	}
	if r.Replays > 0 {
		add("replays", fmt.Sprintf("%d, last %s", r.Replays, r.LastReplayedAt))
	}
	add("correlation", r.CorrelationID)
	add("trace", idem.TraceID(r.Traceparent))
	return lines
}

// keyLookup finds the record of a key, and prints what is known about it.
type keyLookup struct{ cli.KeyFinder }

// showKey prints the record of subject.key. If subject has no namespace, it looks in all of them.
func (l *keyLookup) showKey(ctx context.Context, subject cli.ErrorHintSubject) error {
	if subject.Namespace == "" {
		found, at, err := l.findInAllNamespaces(ctx, subject.Key)
		if err != nil {
			return l.ExplainCallError(err, subject, l.Client.Out)
		}
		if len(found) > 1 {
			return l.printNamespacesWithKey(found, at)
		}
		subject.Namespace = found[0].Namespace
	}
	r, err := l.Reader.Get(ctx, l.App, l.Client, cli.NamespaceAPIPath(subject.Namespace, "records", subject.Key), nil)
	if err != nil {
		return l.ExplainCallError(err, subject, l.Client.Out)
	}
	if l.Client.Out.JSON {
		return l.PrintRawResponse(r)
	}
	return l.printRecordDetails(ctx, r)
}

// findInAllNamespaces returns the records of the key in all namespaces, at least one. With -o json it
// returns only one: if several namespaces have the key, that of default, or an error if
// there is none in default.
func (l *keyLookup) findInAllNamespaces(ctx context.Context, key string) (found []idem.Record, at time.Time, err error) {
	r, err := l.Reader.Get(ctx, l.App, l.Client, "/v1/find", cli.NewQuery("key", key))
	if err != nil {
		return nil, at, err
	}
	var list idem.RecordList
	if err := cli.UnmarshalResponse(r, &list); err != nil {
		return nil, at, err
	}
	found = list.Records
	if len(found) == 0 {
		return nil, at, l.notFoundError(key)
	}
	if !l.Client.Out.JSON || len(found) < 2 {
		return found, r.Time(), nil
	}
	var names []string
	for _, record := range found {
		if record.Namespace == cli.DefaultNamespace {
			return []idem.Record{record}, r.Time(), nil
		}
		names = append(names, record.Namespace)
	}
	return nil, at, cli.UsageErrorf("%s have this key: choose one with -n", strings.Join(names, " and "))
}

// notFoundError returns the error for a key that was not found. Without a leader nobody
// knows whether the key exists, so it returns that problem instead.
func (l *keyLookup) notFoundError(key string) error {
	if l.Reader.NoLeaderErr != nil {
		return l.Reader.NoLeaderErr
	}
	p := idem.Problem{
		Type: "about:blank", Title: "No such key", Status: http.StatusNotFound, Code: idem.CodeNotFound, Key: key,
		Detail: "no namespace that you can read has a record of " + key,
	}
	body, err := cli.MarshalBody(p)
	if err != nil {
		return err
	}
	return &apicall.Refusal{Status: p.Status, Problem: p, Body: body}
}

// printNamespacesWithKey prints the records of a key that several namespaces have.
func (l *keyLookup) printNamespacesWithKey(found []idem.Record, at time.Time) error {
	lines := []string{"NAMESPACE\tKEY\tSTATUS\tOPERATION"}
	for _, r := range found {
		lines = append(lines, strings.Join([]string{r.Namespace, r.Key, describeRecordStatus(&r, at), cli.OrDash(r.Operation)}, "\t"))
	}
	if err := cli.PrintTableFittedToTerminal(l.Stdout, lines...); err != nil {
		return err
	}
	_, err := fmt.Fprintln(l.Stderr, "\ninspect one of them: "+
		cli.ErrorHintSubject{}.CommandLineForKey("key get", found[0].Key, "-n", found[0].Namespace))
	return err
}

func (l *keyLookup) printRecordDetails(ctx context.Context, r *apicall.Response) error {
	var record idem.Record
	if err := cli.UnmarshalResponse(r, &record); err != nil {
		return err
	}
	lines := append([]string{"key\t" + record.Key, "namespace\t" + record.Namespace},
		recordDetailLines(&record, r.Time())...)
	if err := cli.PrintTable(l.Stdout, lines...); err != nil {
		return err
	}
	if err := l.printKeyHistory(ctx, &record); err != nil || record.Status != "uncertain" || record.Token == "" {
		return err
	}
	return l.printResolveCommands(&record)
}

// printKeyHistory prints what has happened to the key, if a node knows it.
func (l *keyLookup) printKeyHistory(ctx context.Context, record *idem.Record) error {
	r, err := l.Reader.Get(ctx, l.App, l.Client, cli.NamespaceAPIPath(record.Namespace, "records", record.Key, "events"), nil)
	if err != nil {
		return nil // the record has been shown, and says the same in fewer words
	}
	var history idem.Story
	if err := cli.UnmarshalResponse(r, &history); err != nil || len(history.Events) == 0 {
		return err
	}

	fmt.Fprintln(l.Stdout)
	for _, e := range history.Events {
		what := e.Kind
		if e.Count > 1 {
			what += " " + cli.FormatThousands(int64(e.Count)) + " times"
		}
		if e.Actor != "" {
			what += " by " + e.Actor
		}
		if e.Kind == "lapsed" {
			e.Detail = "its lease expired without an outcome"
		}
		if e.Detail != "" {
			what += ": " + e.Detail
		}
		if _, err := fmt.Fprintf(l.Stdout, "%s  %s\n", cli.TrimFractionalSeconds(e.Time), cli.ReplaceBidiControls(what)); err != nil {
			return err
		}
	}
	return nil
}

// printResolveCommands prints a command for each of the three verdicts on this attempt. If the
// service can be asked, the command for that comes first.
func (l *keyLookup) printResolveCommands(record *idem.Record) error {
	resolve := func(flags string) string {
		return cli.ErrorHintSubject{Namespace: record.Namespace}.CommandLineForKey("resolve", record.Key, flags)
	}

	text := "\nCheck in the affected system whether the work was done. Then resolve the key with one of these:\n"
	if record.Takeover {
		text = "\nIt needs no operator: the namespace has onLeaseExpiry rerun, so THE NEXT CALLER RUNS. " +
			"To prevent that,\nresolve the key with one of these:\n"
	}
	if record.EffectID != "" {
		text = "\nLook for the effect id at the receiver: every attempt has sent it. Then resolve the key with one of these:\n"
	}
	if record.Redrivable {
		text = "\nIt needs no operator yet: its caller's retry will settle it. If no retry will come:" + text
	}

	if record.Probe != "" {
		text += "\n# ask the service, which usually knows\n" +
			resolve("--probe "+cmdline.Quote(record.Probe)+" --actor \"$USER\"")
	}
	for _, choice := range []struct{ verdict, meaning string }{
		{
			"committed",
			"it ran; add the response to replay: --response '{...}'\n" +
				"# it cannot be added later: without one, a retry gets 409 idempotency_duplicate from a gateway or middleware,\n" +
				"# NotReplayable from a client library, and 200 without a response from the HTTP API",
		},
		{"failed", "it did not run, and must never run, not even with another request. Not for a declined card"},
		{
			"not_applied",
			"it did not run AND WILL NOT. If the request has taken effect, or still can anywhere, the work runs twice\n" +
				"# this frees the key (to allow another card after a decline, add --unbound): the next caller runs",
		},
	} {
		if record.EffectID != "" && choice.verdict != "committed" {
			choice.verdict += " --all-attempts"
		}
		text += "\n# " + choice.meaning + "\n" +
			resolve(fmt.Sprintf("--token %s --verdict %s --expected-version %d --actor \"$USER\" --reason '%s'",
				record.Token, choice.verdict, record.Version, reasonPlaceholder))
	}
	_, err := fmt.Fprintln(l.Stdout, text)
	return err
}

func keyLsCommand(a *cli.App) *cobra.Command {
	var (
		client                    cli.APIClient
		reader                    cli.ReaderWithConsistencyFlag
		namespace, status, prefix string
		search, cursor            string
		limit                     int
		all                       bool
	)
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List the keys of a namespace, or search all records for a text",
		Long: `List the keys of a namespace, in key order. Fencing tokens are not listed: onced key get
shows that of one key. For the keys that need an operator, use onced uncertain.

--search lists the records that have a text anywhere in their key, operation or request
id, in upper or lower case. For an operator, it also looks in uncertain keys as they were
sent. Without -n it looks in all namespaces that the API token may
read. It reads every record, and leaves most of the node's time to other calls. It
reports its progress on stderr. After Ctrl-C, an error or the limit, --cursor goes on
from where it stopped. With -o json, the search is complete if there is no nextCursor.`,
		Example: `  onced key ls --status pending            # keys in flight
  onced key ls -n payments --prefix order- --limit 20
  onced key ls --search 7001               # an order number, a path or a request id
  onced key ls --all -o json | jq -r '.records[].key'`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if limit < 1 {
				return cli.UsageErrorf("--limit %d: use 1 or more, or --all", limit)
			}
			if all {
				if cmd.Flags().Changed("limit") {
					return cli.UsageErrorf("--limit and --all cannot be used together")
				}
				limit = 1<<63 - 1
			}

			if cmd.Flags().Changed("search") {
				if strings.TrimSpace(search) == "" {
					return cli.UsageErrorf("--search is empty: give the text to look for")
				}
				if err := refuseEmptyFlags(cmd, "namespace", "cursor"); err != nil {
					return err
				}
				scan := &keySearch{
					App:    a,
					client: &client,
					reader: &reader,
					text:   search,
					status: status,
					prefix: prefix,
					cursor: cursor,
					limit:  limit,
				}
				if cmd.Flags().Changed("namespace") {
					scan.namespace = namespace
				}
				return scan.run(cmd.Context())
			}

			if err := refuseFlagsIfSet(cmd, "requires --search", "cursor"); err != nil {
				return err
			}
			return listKeys(cmd.Context(), a, &client, &reader, namespace, cli.NewQuery("status", status, "prefix", prefix), limit)
		},
	}

	flags := cmd.Flags()
	flags.SortFlags = false
	cli.AddNamespaceFlag(cmd, &namespace)
	flags.StringVar(&status, "status", "", strings.Join(cli.RecordStatuses, ", "))
	flags.StringVar(&prefix, "prefix", "", "filter by key prefix")
	flags.StringVar(&search, "search", "", "text to look for in keys, operations and request ids; without -n, in all namespaces")
	flags.StringVar(&cursor, "cursor", "", "with --search: go on from where an earlier search has stopped")
	flags.IntVar(&limit, "limit", 100, "maximum number of keys to list")
	flags.BoolVar(&all, "all", false, "list all keys, without a limit")
	reader.AddFlag(cmd)
	client.AddFlags(cmd)
	_ = cmd.RegisterFlagCompletionFunc("status", cobra.FixedCompletions(cli.RecordStatuses, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// recordPage is an idem.RecordList whose records are still raw JSON.
type recordPage struct {
	Records    []jsontext.Value `json:"records"`
	NextCursor string           `json:"nextCursor"`
}

// listKeys prints up to limit records. It prints each page while it fetches the next,
// because a namespace may have millions of records.
func listKeys(
	ctx context.Context, a *cli.App, client *cli.APIClient, reader *cli.ReaderWithConsistencyFlag, namespace string, query url.Values,
	limit int,
) error {
	var list recordListJSONWriter
	var printing errgroup.Group
	for printed := 0; ; {
		query.Set("limit", strconv.Itoa(min(limit-printed, cli.MaxPageSize)))
		r, err := reader.Get(ctx, a, client, cli.NamespaceAPIPath(namespace, "records"), query)
		if err != nil {
			_ = printing.Wait() // the error comes after the pages
			return a.ExplainCallError(err, cli.ErrorHintSubject{Verb: "key ls", Namespace: namespace}, client.Out)
		}
		var page recordPage
		if err := cmp.Or(cli.UnmarshalResponse(r, &page), printing.Wait()); err != nil {
			return err
		}

		first := printed == 0
		printed += len(page.Records)
		printing.Go(func() error {
			if client.Out.JSON {
				return list.writeRecords(a.Stdout, page.Records)
			}
			return printRecordTablePage(a, page, r.Time(), first)
		})

		if page.NextCursor == "" || printed >= limit {
			if err := printing.Wait(); err != nil {
				return err
			}
			switch {
			case client.Out.JSON:
				return list.finish(a.Stdout, page.NextCursor)
			case printed == 0:
				fmt.Fprintln(a.Stderr, "no such keys in "+namespace)
			case page.NextCursor != "":
				fmt.Fprintln(a.Stderr, "there are more: --limit N, or --all")
			}
			return nil
		}
		query.Set("cursor", page.NextCursor)
	}
}

// printRecordTablePage prints a page for people. The first page has a heading.
func printRecordTablePage(a *cli.App, page recordPage, now time.Time, first bool) error {
	var lines []string
	if first && len(page.Records) > 0 {
		lines = append(lines, "KEY\tSTATUS\tATTEMPT\tREPLAYS\tOPERATION")
	}
	for _, raw := range page.Records {
		record, err := cli.UnmarshalRecord(raw)
		if err != nil {
			return err
		}
		lines = append(lines, recordTableRow(&record, now))
	}
	return cli.PrintTableFittedToTerminal(a.Stdout, lines...)
}

// recordTableRow returns a record's line in a list.
func recordTableRow(r *idem.Record, now time.Time) string {
	return strings.Join([]string{
		r.Key, describeRecordStatus(r, now), fmt.Sprint(r.Attempt), fmt.Sprint(r.Replays), cli.OrDash(r.Operation),
	}, "\t")
}

// describeRecordStatus returns the status of a key, and since when or until when it has it.
func describeRecordStatus(r *idem.Record, now time.Time) string {
	switch r.Status {
	case "pending":
		if end, err := time.Parse(time.RFC3339, r.LeaseExpiresAt); err == nil {
			return fmt.Sprintf("pending (%s left)", cli.HumanDuration(end.Sub(now)))
		}
	case "uncertain":
		return "uncertain for " + cli.HumanDurationSince(r.UncertainSince, now)
	case "expired":
		return fmt.Sprintf("expired %s ago, was %s", cli.HumanDurationSince(r.ExpiresAt, now), r.Verdict)
	}
	if r.SettledAt == "" {
		return r.Status
	}
	return r.Status + " " + cli.HumanDurationSince(r.SettledAt, now) + " ago"
}

func keyRedactCommand(a *cli.App) *cobra.Command {
	var (
		client    cli.APIClient
		namespace string
		why       cli.ReasonAndActor
	)
	cmd := &cobra.Command{
		Use:   "redact KEY --reason REASON",
		Short: "Delete the stored response of a key, and keep its verdict",
		Long: `Delete the stored response of a key, for example because it contains personal data
or a secret. The verdict stays, so the key cannot run again. Duplicates are handled
as if the response had been too large to record.

A path can name a person, so a key that is kept for ever also loses its operation and
its request id: when its retention ends, or at once if it has ended. The key itself stays.

The response is erased from every node's state files within about a minute, or after
a running backup or snapshot ends. It remains in earlier backups, and in the Raft
log's files until newer entries replace it.`,
		Example: "  onced key redact order-0001 --reason 'the customer asked for it'",
		Args:    requireOneKeyArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := why.RequireReason(); err != nil {
				return err
			}
			body := struct {
				Key string `json:"key"`
				cli.ReasonAndActor
			}{args[0], why}
			return sendDataPlaneCallAndPrint(a, cmd, &client,
				cli.ErrorHintSubject{Verb: "redact", Namespace: namespace, Key: args[0]}, body, 0)
		},
	}
	cmd.Flags().SortFlags = false
	cli.AddNamespaceFlag(cmd, &namespace)
	why.AddFlags(cmd)
	a.WrapCommandWithSentFlag(cmd, &client, &namespace)
	client.AddFlags(cmd)
	return cmd
}

// formatKeptUntil says until when a record is kept, or returns "" for a pending one.
func formatKeptUntil(r *idem.Record) string {
	if r.KeptForever {
		return "for ever"
	}
	return r.RetainedUntil
}
