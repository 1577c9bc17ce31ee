package main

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

	"github.com/onced/onced/cmd/onced/internal/outcomefile"
	"github.com/onced/onced/idem"
)

// The limits of one call of settle, and the number of calls at once. While a node
// applies such a call, all other calls wait. With so few outcomes that takes some
// milliseconds.
const (
	toldAtOnce   = 250
	toldBytes    = 384 << 10 // a call may exceed this by one outcome
	toldInFlight = 4
)

func (a *app) settleCommand() *cobra.Command {
	var (
		client                         apiClient
		namespace, from, reason, actor string
		stored, dryRun                 bool
	)
	cmd := &cobra.Command{
		Use:     "import --from FILE",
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
key as the client sent it. If the namespace has a caller rule, add the column caller.
If the route has key-mode, add the column mode: live or test.

A key that already has the same verdict is skipped. A key that has another verdict, or
is in flight, is reported and left unchanged (exit code 5). It is safe to import a file
again, also after an interruption.

To settle an uncertain key, use onced resolve instead.`,
		Example: "  onced import --from ran.csv\n  redis-export | onced import -n payments --from -",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			in := a.stdin
			switch from {
			case "":
				return usagef("--from is required: give a FILE, or - for standard input")
			case "-":
			default:
				f, err := os.Open(from)
				if err != nil {
					return usagef("--from: %v", err)
				}
				defer f.Close()
				in = f
			}
			next, err := outcomefile.Open(in)
			if err != nil {
				return usagef("--from: %v", err)
			}
			if reason == "" {
				reason = "onced import --from " + from
			}
			t := &telling{app: a, client: &client, namespace: namespace, reason: reason, actor: actor, total: idem.ToldAnswer{Refused: []idem.ToldError{}}}
			t.stored, t.DryRun, t.verdicts, t.warned = stored, dryRun, map[string]string{}, map[string]bool{}
			err = t.all(cmd.Context(), next)
			if told := t.tell(); told != nil {
				return told
			}
			if err == nil && t.refused > 0 && dryRun {
				return &exitError{exitConflict, oneOrMany(t.refused, "outcome", "outcomes") + " would not be recorded", ""}
			}
			if err == nil && t.refused > 0 {
				left := oneOrMany(t.refused, "outcome was not recorded, and its key is unchanged", "outcomes were not recorded, and their keys are unchanged")
				inspect := called{namespace: namespace}.command("key get --sent KEY")
				return &exitError{exitConflict, left, "correct each row that is malformed, and inspect the other keys: " + inspect}
			}
			return err
		},
	}
	cmd.Flags().SortFlags = false
	cmd.Flags().StringVar(&from, "from", "", "file to import, or - for standard input (required)")
	addNamespaceFlag(cmd, &namespace)
	cmd.Flags().StringVar(&reason, "reason", "", "source of the outcomes, for the audit trail (default: the file name)")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "check the file, show counts and the first keys, and change nothing")
	cmd.Flags().BoolVar(&stored, "stored", false, "import keys verbatim: they are in stored form, or pass through no gateway or middleware")
	addActorFlag(cmd, &actor)
	client.addFlags(cmd)
	return cmd
}

// telling sends the outcomes in a file to the cluster.
type telling struct {
	*app
	client                   *apiClient
	namespace, reason, actor string
	stored                   bool
	ns                       *idem.Namespace
	warned                   map[string]bool
	suspects                 int // keys that were looked up because they look like effect ids
	rehearsal

	mu      sync.Mutex      // guards what follows, and stderr
	total   idem.ToldAnswer // Refused is kept only for -o json
	refused int
}

// toldRow is a row of the file under one of its stored keys.
type toldRow struct {
	outcomefile.Row
	stored string
}

// progressEvery is the number of rows between two lines of progress.
const progressEvery = 10_000

// all sends the outcomes, many in each call, and a few calls at once. It stops when the
// cluster refuses a whole call.
func (t *telling) all(ctx context.Context, next outcomefile.Next) (err error) {
	look := keyLook{app: t.app, client: t.client, reading: reading{consistency: "strong"}}
	if t.ns, err = look.namespace(ctx, t.namespace); err != nil {
		return t.callError(err, called{verb: "settle", namespace: t.namespace}, output{})
	}
	group, calls := errgroup.WithContext(ctx)
	group.SetLimit(toldInFlight)
	if t.DryRun {
		group.SetLimit(1)
	}
	var batch, twins []toldRow // rows under their first name, and under further ones
	bytes := 0
	send := func() {
		first, further := batch, twins
		group.Go(func() error { return t.send(calls, first, further) })
		batch, twins, bytes = nil, nil, 0
	}
	for calls.Err() == nil {
		row, names, err := t.read(next)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			send()
			return errors.Join(group.Wait(), err)
		}
		if len(batch)+len(twins)+len(names) > toldAtOnce || bytes+len(names)*len(row.Response) >= toldBytes {
			send() // a row's twins depend on what becomes of its first name
		}
		for i, name := range names {
			if i == 0 {
				t.suspect(calls, row, name)
				batch = append(batch, toldRow{row, name})
			} else {
				twins = append(twins, toldRow{row, name})
			}
			if bytes += len(row.Response); len(batch)+len(twins) == toldAtOnce || bytes >= toldBytes {
				send()
			}
		}
	}
	send()
	if err := group.Wait(); err != nil || ctx.Err() == nil {
		return err
	}
	return t.callError(ctx.Err(), called{verb: "settle"}, output{})
}

// read returns the next row with its stored keys. A row that it has refused has none.
func (t *telling) read(next outcomefile.Next) (outcomefile.Row, []string, error) {
	row, err := next()
	if wrong, ok := errors.AsType[*outcomefile.LineError](err); ok {
		t.refuse(row.Key, idem.CodeInvalidRequest, wrong.Error())
		return row, nil, nil
	}
	if errors.Is(err, io.EOF) {
		return row, nil, err
	}
	if err != nil {
		return row, nil, usagef("--from: %v", err)
	}
	if row.Namespace != "" && row.Namespace != t.namespace {
		t.refuse(row.Key, idem.CodeInvalidRequest, fmt.Sprintf("line %d: it belongs to the namespace %.64q, and this is %s", row.Line, row.Namespace, t.namespace))
		return row, nil, nil
	}
	names, err := t.names(row)
	if wrong, ok := errors.AsType[*idem.Error](err); ok {
		t.refuse(row.Key, wrong.Code, fmt.Sprintf("line %d: %s", row.Line, wrong.Detail))
		return row, nil, nil
	}
	for _, why := range responseChanges(row.Response, t.ns) {
		t.warn(row, why)
	}
	return row, names, err
}

// send records rows, and counts them. Their twins count only if they are refused. A row that
// must not fail a redriven key does not fail it under another name either.
func (t *telling) send(ctx context.Context, rows, twins []toldRow) error {
	call := t.record
	if t.DryRun {
		call = t.foresee
	}
	reported := map[int]bool{}
	for i, list := range []*[]toldRow{&rows, &twins} {
		part := *list
		if len(part) == 0 {
			continue
		}
		told, err := call(ctx, part)
		if err != nil {
			return t.callError(err, called{verb: "settle", namespace: t.namespace}, output{})
		}
		if i == 0 {
			t.count(told)
			twins = withoutRedriven(twins, rows, told.Refused)
		}
		for _, r := range told.Refused {
			if row, fresh := refusedRow(part, r, reported); fresh || i == 0 {
				t.refuse(cmp.Or(row.Key, r.Key), r.Code, fmt.Sprintf("line %d: %s", row.Line, r.Detail))
			}
		}
	}
	return nil
}

// withoutRedriven drops the twins of the rows that were refused because their key was
// redriven. Lines do not tell rows apart: a JSON array may have only one.
func withoutRedriven(twins, rows []toldRow, refused []idem.ToldError) []toldRow {
	for _, r := range refused {
		i := slices.IndexFunc(rows, func(row toldRow) bool { return row.stored == r.Key })
		if r.Code == idem.CodeUncertain && i >= 0 {
			twins = slices.DeleteFunc(twins, func(twin toldRow) bool {
				return twin.Key == rows[i].Key && twin.Caller == rows[i].Caller && twin.Mode == rows[i].Mode && twin.Verdict == "failed"
			})
		}
	}
	return twins
}

// refusedRow returns the last row with the refused key that was not reported before.
func refusedRow(rows []toldRow, r idem.ToldError, reported map[int]bool) (row toldRow, fresh bool) {
	for _, row := range slices.Backward(rows) {
		if row.stored == r.Key && !reported[row.Line] {
			reported[row.Line] = true
			return row, true
		}
	}
	return row, false
}

func (t *telling) record(ctx context.Context, rows []toldRow) (told idem.ToldAnswer, err error) {
	outcomes := make([]idem.ToldOutcome, len(rows))
	for i, row := range rows {
		outcomes[i] = row.ToldOutcome
		outcomes[i].Key = row.stored
	}
	body, err := marshalBody(idem.ToldRequest{Reason: t.reason, Actor: t.actor, Outcomes: outcomes})
	if err != nil {
		return told, err
	}
	r, err := t.client.do(ctx, t.app, "POST", namespacePath(t.namespace, "settle"), body, 0)
	if err == nil {
		err = unmarshalReply(r, &told)
	}
	return told, err
}

// count adds the rows that the cluster has taken, and shows the progress.
func (t *telling) count(part idem.ToldAnswer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	before := t.total.Recorded + t.total.Unchanged
	t.total.Recorded += part.Recorded
	t.total.Unchanged += part.Unchanged
	if done := t.total.Recorded + t.total.Unchanged; done/progressEvery > before/progressEvery && !t.client.out.json {
		fmt.Fprintf(t.stderr, "%s rows so far\n", grouped(int64(done)))
	}
}

// refuse counts an outcome that was not recorded, and prints it at once.
func (t *telling) refuse(key string, code idem.Code, detail string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.refused++
	if t.client.out.json {
		t.total.Refused = append(t.total.Refused, idem.ToldError{Key: strings.ToValidUTF8(key, "\ufffd"), Code: code, Detail: strings.ToValidUTF8(detail, "\ufffd")})
		return
	}
	if key != "" && idem.CheckKey(key) != nil {
		key = fmt.Sprintf("%.256q", key)
	}
	if strings.ContainsFunc(detail, func(r rune) bool { return !strconv.IsPrint(r) }) {
		detail = strconv.Quote(detail)
	}
	fmt.Fprintf(t.stderr, "%s: %s (%s)\n", orDash(key), detail, code)
}

// warn prints a warning at the first row that it is about.
func (t *telling) warn(row outcomefile.Row, text string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.warned[text] {
		t.warned[text] = true
		fmt.Fprintf(t.stderr, "warning, first at line %d: %s\n", row.Line, text)
	}
}

// tell prints what was recorded so far.
func (t *telling) tell() error {
	if t.client.out.json {
		return t.printJSON(struct {
			idem.ToldAnswer
			rehearsal
		}{t.total, t.rehearsal})
	}
	if t.DryRun && t.ns != nil {
		if err := t.printRehearsal(); err != nil {
			return err
		}
	}
	return table(t.stdout,
		fmt.Sprintf("recorded\t%d", t.total.Recorded),
		fmt.Sprintf("unchanged\t%d", t.total.Unchanged),
		fmt.Sprintf("not recorded\t%d", t.refused))
}
