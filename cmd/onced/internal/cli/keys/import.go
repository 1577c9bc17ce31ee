package keys

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/outcomefile"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/cmdline"
)

// The limits of one call of the route settle, and the number of calls at once. While a node
// applies such a call, all other calls wait. With so few outcomes that takes some
// milliseconds.
const (
	maxOutcomesPerCall       = 250
	maxBytesPerCall          = 384 << 10 // a call may exceed this by one outcome
	maxConcurrentImportCalls = 4
)

func importCommand(a *cli.App) *cobra.Command {
	var (
		client                         cli.APIClient
		namespace, from, reason, actor string
		stored, dryRun                 bool
	)
	cmd := &cobra.Command{
		Use:     "import -n NAMESPACE --from FILE",
		Aliases: []string{"settle"},
		Short:   "Import existing keys from a file (alias: settle)",
		Long: `Import the outcomes of keys that ran without this cluster: in a previous system, or
after the backup that it was restored from. The namespace must be held, so that no
key is reserved during the import:

  onced ns hold payments --reason 'importing keys'
  onced import -n payments --from ran.csv --dry-run
  onced import -n payments --from ran.csv
  onced ns open payments --reason 'import finished'

The file is a table with a header row (such as CSV), JSON lines or a JSON array. A row
has at most 2 MiB:

  key,verdict,response                 {"key":"order-0001","verdict":"committed","response":{"id":7}}
  order-0001,committed,"{""id"":7}"    {"key":"order-0002","verdict":"failed","errorCode":"out_of_stock"}
  order-0002,failed,

verdict is committed or failed. response (JSON) and errorCode are optional. key is the
key as the client sent it, or as a gateway has joined it, such as order:ID.
If the namespace has a caller rule, add the column caller.
If the route has key-mode, add the column mode: live or test.

A key that already has the same verdict is skipped. A key that has another verdict, or
is in flight, is reported and left unchanged (exit code 5). It is safe to import a file
again, also after an interruption.

To settle an uncertain key, use onced resolve instead.`,
		Example: "  onced import -n payments --from ran.csv\n  redis-export | onced import -n payments --from -",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if namespace == "" { // a restore holds default too, so an import would succeed there, and protect nothing
				return cli.UsageErrorf("-n is required, and nothing was imported: " +
					"name the namespace in which retries will look for these keys, also if that is default")
			}

			in := a.Stdin
			switch from {
			case "":
				return cli.UsageErrorf("--from is required: give a FILE, or - for standard input")
			case "-":
			default:
				f, err := os.Open(from)
				if err != nil {
					return cli.UsageErrorf("--from: %v", err)
				}
				defer f.Close()
				in = f
			}
			next, err := outcomefile.Open(in)
			if err != nil {
				return cli.UsageErrorf("--from: %v", err)
			}

			if reason == "" {
				reason = "onced import --from " + from
			}
			im := &importer{
				App:       a,
				client:    &client,
				namespace: namespace,
				reason:    reason,
				actor:     actor,
				total:     idem.ToldAnswer{Refused: []idem.ToldError{}},
			}
			im.stored, im.DryRun, im.verdicts, im.warned = stored, dryRun, map[string]string{}, map[string]bool{}
			err = im.importAll(cmd.Context(), next)
			if printErr := im.printTotals(); printErr != nil {
				return printErr
			}

			if err == nil && im.refused > 0 && dryRun {
				return cli.NewExitError(cli.ExitConflict, cli.Pluralize(im.refused, "outcome", "outcomes")+" would not be recorded", "")
			}
			if err == nil && im.refused > 0 {
				left := cli.Pluralize(im.refused, "outcome was not recorded, and its key is unchanged",
					"outcomes were not recorded, and their keys are unchanged")
				inspect := cli.ErrorHintSubject{Namespace: namespace}.CommandLineWithNamespace("key get --sent KEY")
				return cli.NewExitError(
					cli.ExitConflict,
					left,
					"correct each row that is malformed, and inspect the other keys: "+inspect,
				)
			}
			return err
		},
	}

	cmd.Flags().SortFlags = false
	cmd.Flags().StringVar(&from, "from", "", "file to import, or - for standard input (required)")
	cmdline.RefuseSecondValue(cmd, "from", "nothing was imported; run the command once for each file")
	cmd.Flags().StringVarP(&namespace, "namespace", "n", "", "namespace of the keys (required)")
	cmdline.RefuseSecondValue(cmd, "namespace", "nothing was imported; run the command once for each namespace")
	cmd.Flags().StringVar(&reason, "reason", "", "source of the outcomes, for the audit trail (default: the file name)")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "check the file, show counts and the first keys, and change nothing")
	cmd.Flags().BoolVar(&stored, "stored", false,
		"import keys verbatim: they are in stored form, or pass through no gateway or middleware")
	cli.AddActorFlag(cmd, &actor)
	client.AddFlags(cmd)
	return cmd
}

// importer is onced import: it sends the outcomes in a file to the cluster.
//
// The command's goroutine reads the rows in importAll, and groups them into batches. Up to
// maxConcurrentImportCalls goroutines run sendBatch, and share the counts under mu. A dry run
// uses only one at a time, so importDryRunReport needs no lock.
//
// A row may have several stored keys, because it is not always known which one a guard will ask
// for. The first is counted. The others are its aliases: they are sent after it, and are
// reported only if they are refused.
type importer struct {
	*cli.App
	client                   *cli.APIClient
	namespace, reason, actor string
	stored                   bool
	ns                       *idem.Namespace
	warned                   map[string]bool
	effectIDLookups          int // keys that were looked up because they look like effect ids
	importDryRunReport

	mu      sync.Mutex      // guards what follows, and stderr
	total   idem.ToldAnswer // Refused is kept only for -o json
	refused int
}

// importRow is a row of the file under one of its stored keys.
type importRow struct {
	outcomefile.Row
	stored string
}

// importProgressRows is the number of rows between two lines of progress.
const importProgressRows = 10_000

// importAll sends the outcomes, many in each call, and a few calls at once. It stops when the
// cluster refuses a whole call.
func (im *importer) importAll(ctx context.Context, next outcomefile.Next) (err error) {
	lookup := cli.NewStrongKeyFinder(im.App, im.client)
	if im.ns, err = lookup.FetchNamespace(ctx, im.namespace); err != nil {
		return im.ExplainCallError(err, cli.ErrorHintSubject{Verb: "settle", Namespace: im.namespace}, cli.OutputFormat{})
	}

	group, calls := errgroup.WithContext(ctx)
	group.SetLimit(maxConcurrentImportCalls)
	if im.DryRun {
		group.SetLimit(1)
	}

	var batch, aliases []importRow // rows under their first stored key, and under further ones
	bytes := 0
	send := func() {
		first, further := batch, aliases
		group.Go(func() error { return im.sendBatch(calls, first, further) })
		batch, aliases, bytes = nil, nil, 0
	}

	for calls.Err() == nil {
		row, names, err := im.readRow(next)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			send()
			return errors.Join(group.Wait(), err)
		}

		if len(batch)+len(aliases)+len(names) > maxOutcomesPerCall || bytes+len(names)*len(row.Response) >= maxBytesPerCall {
			send() // a row's aliases depend on the result for its first key
		}
		for i, name := range names {
			if i == 0 {
				im.warnIfKeyIsEffectID(calls, row, name)
				batch = append(batch, importRow{row, name})
			} else {
				aliases = append(aliases, importRow{row, name})
			}
			if bytes += len(row.Response); len(batch)+len(aliases) == maxOutcomesPerCall || bytes >= maxBytesPerCall {
				send()
			}
		}
	}

	send()
	if err := group.Wait(); err != nil || ctx.Err() == nil {
		return err
	}
	return im.ExplainCallError(ctx.Err(), cli.ErrorHintSubject{Verb: "settle"}, cli.OutputFormat{})
}

// readRow returns the next row with its stored keys. A row that it has refused has none.
func (im *importer) readRow(next outcomefile.Next) (outcomefile.Row, []string, error) {
	row, err := next()
	if wrong, ok := errors.AsType[*outcomefile.LineError](err); ok {
		im.reportRefusedRow(row.Key, idem.CodeInvalidRequest, wrong.Error())
		return row, nil, nil
	}
	if errors.Is(err, io.EOF) {
		return row, nil, err
	}
	if err != nil {
		return row, nil, cli.UsageErrorf("--from: %v", err)
	}

	if row.Namespace != "" && row.Namespace != im.namespace {
		im.reportRefusedRow(row.Key, idem.CodeInvalidRequest,
			fmt.Sprintf("line %d: it belongs to the namespace %.64q, and this is %s",
				row.Line, row.Namespace, im.namespace))
		return row, nil, nil
	}
	names, err := im.storedKeysOfRow(row)
	if wrong, ok := errors.AsType[*idem.Error](err); ok {
		im.reportRefusedRow(row.Key, wrong.Code, fmt.Sprintf("line %d: %s", row.Line, wrong.Detail))
		return row, nil, nil
	}

	for _, why := range alteredOnReplayWarnings(row.Response, im.ns) {
		im.warnOnce(row, why)
	}
	return row, names, err
}

// sendBatch records and counts rows, and then records their aliases. A row that must not fail
// a redriven key does not fail it under an alias either.
func (im *importer) sendBatch(ctx context.Context, rows, aliases []importRow) error {
	call := im.postOutcomes
	if im.DryRun {
		call = im.predictDryRunResponse
	}

	reported := map[int]bool{}
	for i, list := range []*[]importRow{&rows, &aliases} {
		part := *list
		if len(part) == 0 {
			continue
		}
		result, err := call(ctx, part)
		if err != nil {
			return im.ExplainCallError(err, cli.ErrorHintSubject{Verb: "settle", Namespace: im.namespace}, cli.OutputFormat{})
		}

		if i == 0 {
			im.addToTotals(result)
			aliases = dropAliasesOfRedrivenKeys(aliases, rows, result.Refused)
		}
		for _, r := range result.Refused {
			if row, fresh := takeUnreportedRefusedRow(part, r, reported); fresh || i == 0 {
				im.reportRefusedRow(cmp.Or(row.Key, r.Key), r.Code, fmt.Sprintf("line %d: %s", row.Line, r.Detail))
			}
		}
	}
	return nil
}

// dropAliasesOfRedrivenKeys drops the aliases of the rows that were refused because their key was
// redriven. Line numbers do not identify rows: a JSON array may be a single line.
func dropAliasesOfRedrivenKeys(aliases, rows []importRow, refused []idem.ToldError) []importRow {
	for _, r := range refused {
		i := slices.IndexFunc(rows, func(row importRow) bool { return row.stored == r.Key })
		if r.Code == idem.CodeUncertain && i >= 0 {
			aliases = slices.DeleteFunc(aliases, func(alias importRow) bool {
				return alias.Key == rows[i].Key && alias.Caller == rows[i].Caller &&
					alias.Mode == rows[i].Mode && alias.Verdict == "failed"
			})
		}
	}
	return aliases
}

// takeUnreportedRefusedRow returns the last row with the refused key that was not reported before.
func takeUnreportedRefusedRow(rows []importRow, r idem.ToldError, reported map[int]bool) (row importRow, fresh bool) {
	for _, row := range slices.Backward(rows) {
		if row.stored == r.Key && !reported[row.Line] {
			reported[row.Line] = true
			return row, true
		}
	}
	return row, false
}

func (im *importer) postOutcomes(ctx context.Context, rows []importRow) (result idem.ToldAnswer, err error) {
	outcomes := make([]idem.ToldOutcome, len(rows))
	for i, row := range rows {
		outcomes[i] = row.ToldOutcome
		outcomes[i].Key = row.stored
	}
	body, err := cli.MarshalBody(idem.ToldRequest{Reason: im.reason, Actor: im.actor, Outcomes: outcomes})
	if err != nil {
		return result, err
	}
	r, err := im.client.Do(ctx, im.App, "POST", cli.NamespaceAPIPath(im.namespace, "settle"), body, 0)
	if err == nil {
		err = cli.UnmarshalResponse(r, &result)
	}
	return result, err
}

// addToTotals adds the rows that the cluster has taken, and shows the progress.
func (im *importer) addToTotals(part idem.ToldAnswer) {
	im.mu.Lock()
	defer im.mu.Unlock()
	before := im.total.Recorded + im.total.Unchanged
	im.total.Recorded += part.Recorded
	im.total.Unchanged += part.Unchanged
	done := im.total.Recorded + im.total.Unchanged
	if done/importProgressRows > before/importProgressRows && !im.client.Out.JSON {
		fmt.Fprintf(im.Stderr, "%s rows so far\n", cli.FormatThousands(int64(done)))
	}
}

// reportRefusedRow counts an outcome that was not recorded, and prints it at once.
func (im *importer) reportRefusedRow(key string, code idem.Code, detail string) {
	im.mu.Lock()
	defer im.mu.Unlock()
	im.refused++
	if im.client.Out.JSON {
		im.total.Refused = append(im.total.Refused, idem.ToldError{
			Key:    strings.ToValidUTF8(key, "\ufffd"),
			Code:   code,
			Detail: strings.ToValidUTF8(detail, "\ufffd"),
		})
		return
	}
	if key != "" && idem.CheckKey(key) != nil {
		key = fmt.Sprintf("%.256q", key)
	}
	if strings.ContainsFunc(detail, func(r rune) bool { return !strconv.IsPrint(r) }) {
		detail = strconv.Quote(detail)
	}
	fmt.Fprintf(im.Stderr, "%s: %s (%s)\n", cli.OrDash(key), detail, code)
}

// warnOnce prints a warning at the first row that it is about.
func (im *importer) warnOnce(row outcomefile.Row, text string) {
	im.mu.Lock()
	defer im.mu.Unlock()
	if !im.warned[text] {
		im.warned[text] = true
		fmt.Fprintf(im.Stderr, "warning, first at line %d: %s\n", row.Line, text)
	}
}

// printTotals prints what was recorded so far.
func (im *importer) printTotals() error {
	if im.client.Out.JSON {
		return im.PrintJSON(struct {
			idem.ToldAnswer
			importDryRunReport
		}{im.total, im.importDryRunReport})
	}
	if im.DryRun && im.ns != nil {
		if err := im.printDryRunSamples(); err != nil {
			return err
		}
	}
	return cli.PrintTable(im.Stdout,
		fmt.Sprintf("recorded\t%d", im.total.Recorded),
		fmt.Sprintf("unchanged\t%d", im.total.Unchanged),
		fmt.Sprintf("not recorded\t%d", im.refused))
}
