package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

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
	)
	cmd := &cobra.Command{
		Use:   "settle --from FILE",
		Short: "Record what ran before the cluster knew of it, from a file",
		Long: `Record outcomes of keys that ran without a claim of this cluster: in another
system before it, or after the backup that it was restored from. Only while the
namespace is held, so that nobody claims a key meanwhile:

  onced ns hold payments --reason 'the keys of last week are imported'
  onced settle -n payments --from ran.csv
  onced ns open payments --reason 'all are in'

The file is CSV whose first line names the columns, or has a JSON object a line:

  key,verdict,response                 {"key":"order-0001","verdict":"committed","response":{"id":7}}
  order-0001,committed,"{""id"":7}"    {"key":"order-0002","verdict":"failed","errorCode":"declined"}
  order-0002,failed,

verdict is committed or failed. response (JSON) and errorCode may be left out.
If the namespace has a caller rule, add caller: who sent the key.

A key that has the same verdict stays as it is. One that has another, or that
somebody holds, is reported, and stays as it is, too; the exit code is 5 then. The
same file can be given again, also after a break.`,
		Example: "  onced settle --from ran.csv\n  redis-export | onced settle -n payments --from -",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			in := a.stdin
			switch from {
			case "":
				return usagef("which file? --from FILE, or --from - for standard input")
			case "-":
			default:
				f, err := os.Open(from)
				if err != nil {
					return usagef("--from: %v", err)
				}
				defer f.Close()
				in = f
			}
			next, err := readOutcomes(in)
			if err != nil {
				return err
			}
			if reason == "" {
				reason = "onced settle --from " + from
			}
			t := &telling{app: a, client: &client, namespace: namespace, reason: reason, actor: actor, total: idem.ToldAnswer{Refused: []idem.ToldError{}}}
			err = t.all(cmd.Context(), next)
			if told := t.tell(); told != nil {
				return told
			}
			if err == nil && len(t.total.Refused) > 0 {
				return &exitError{exitConflict, fmt.Sprintf("%d outcomes were not recorded, and their keys stay as they are", len(t.total.Refused)), "look at each: " + called{namespace: namespace}.command("key get KEY")}
			}
			return err
		},
	}
	cmd.Flags().SortFlags = false
	cmd.Flags().StringVar(&from, "from", "", "the file, or - for standard input (required)")
	addNamespaceFlag(cmd, &namespace)
	cmd.Flags().StringVar(&reason, "reason", "", "how it is known, for the audit trail (default: the name of the file)")
	addActorFlag(cmd, &actor)
	client.addFlags(cmd)
	return cmd
}

// telling sends the outcomes in a file to the cluster.
type telling struct {
	*app
	client                   *apiClient
	namespace, reason, actor string

	mu    sync.Mutex // guards total
	total idem.ToldAnswer
}

// all sends the outcomes, many in each call, and a few calls at once. It stops when the
// cluster refuses a whole call.
func (t *telling) all(ctx context.Context, next outcomeFile) error {
	group, calls := errgroup.WithContext(ctx)
	group.SetLimit(toldInFlight)
	var batch []idem.ToldOutcome
	bytes := 0
	send := func() {
		if part := batch; len(part) > 0 {
			group.Go(func() error { return t.send(calls, part) })
		}
		batch, bytes = nil, 0
	}
	for calls.Err() == nil {
		o, err := next()
		if errors.Is(err, io.EOF) {
			break
		}
		if wrong, ok := errors.AsType[*lineError](err); ok {
			t.add(&idem.ToldAnswer{Refused: []idem.ToldError{{Key: o.Key, Code: idem.CodeInvalidRequest, Detail: wrong.Error()}}})
			continue
		}
		if err != nil {
			send()
			return errors.Join(group.Wait(), usagef("--from: %v", err))
		}
		batch = append(batch, o)
		if bytes += len(o.Response); len(batch) == toldAtOnce || bytes >= toldBytes {
			send()
		}
	}
	send()
	if err := group.Wait(); err != nil || ctx.Err() == nil {
		return err
	}
	return t.callError(ctx.Err(), called{verb: "settle"}, output{})
}

func (t *telling) send(ctx context.Context, outcomes []idem.ToldOutcome) error {
	body, err := marshalBody(idem.ToldRequest{Reason: t.reason, Actor: t.actor, Outcomes: outcomes})
	if err != nil {
		return err
	}
	r, err := t.client.do(ctx, t.app, "POST", namespacePath(t.namespace, "settle"), body, 0)
	if err != nil {
		return t.callError(err, called{verb: "settle", namespace: t.namespace}, output{})
	}
	var told idem.ToldAnswer
	if err := unmarshalReply(r, &told); err != nil {
		return err
	}
	t.add(&told)
	return nil
}

// add adds the result of a part of the file, and prints at once which outcomes were not
// recorded.
func (t *telling) add(part *idem.ToldAnswer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.total.Recorded += part.Recorded
	t.total.Unchanged += part.Unchanged
	t.total.Refused = append(t.total.Refused, part.Refused...)
	if t.client.out.json {
		return
	}
	for _, r := range part.Refused {
		fmt.Fprintf(t.stderr, "%s: %s (%s)\n", orDash(r.Key), r.Detail, r.Code)
	}
}

// tell prints what was recorded so far.
func (t *telling) tell() error {
	if t.client.out.json {
		return t.printJSON(t.total)
	}
	return table(t.stdout,
		fmt.Sprintf("recorded\t%d", t.total.Recorded),
		fmt.Sprintf("unchanged\t%d", t.total.Unchanged),
		fmt.Sprintf("not recorded\t%d", len(t.total.Refused)))
}

// outcomeFile is a function that returns the next outcome of a file, and io.EOF after
// the last one. After a *lineError the next call continues with the lines that follow.
type outcomeFile func() (idem.ToldOutcome, error)

// lineError says that a line is not a valid outcome. It can also be about several
// lines, because a quote that is not closed includes the lines after it. The user must
// know that these were not read.
type lineError struct {
	line int
	more int // number of lines after it that were not read
	why  string
}

func (e *lineError) Error() string {
	if e.more > 0 {
		return fmt.Sprintf("lines %d to %d, of which none was read: %s", e.line, e.line+e.more, e.why)
	}
	return fmt.Sprintf("line %d: %s", e.line, e.why)
}

// largestTold is the largest response that is sent. The body of a call is limited to 1
// MiB, and no namespace keeps a response of more than a quarter of that.
const largestTold = 512 << 10

var outcomeColumns = []string{"key", "caller", "verdict", "response", "errorCode"}

// readOutcomes returns the outcomes in r, which is JSON if it begins with a brace, and
// CSV otherwise.
func readOutcomes(r io.Reader) (outcomeFile, error) {
	in := bufio.NewReaderSize(r, 64<<10)
	if mark, _ := in.Peek(3); string(mark) == "\ufeff" { // spreadsheets write this byte order mark
		_, _ = in.Discard(len(mark))
	}
	switch first, err := in.Peek(1); {
	case errors.Is(err, io.EOF):
		return nil, usagef("--from: the file is empty")
	case err != nil:
		return nil, usagef("--from: %v", err)
	case first[0] == '{':
		return jsonOutcomes(in), nil
	}
	return csvOutcomes(in)
}

func jsonOutcomes(in *bufio.Reader) outcomeFile {
	line := 0
	return func() (o idem.ToldOutcome, err error) {
		for {
			text, err := in.ReadBytes('\n')
			line++
			switch {
			case len(bytes.TrimSpace(text)) > 0: // also the last line, without a newline
				var row sentOutcome
				if err := json.Unmarshal(text, &row, json.RejectUnknownMembers(true)); err != nil {
					return row.ToldOutcome, &lineError{line, 0, "is not such an object: " + err.Error()}
				}
				return row.stored(line)
			case err != nil:
				return o, err
			}
		}
	}
}

func csvOutcomes(in *bufio.Reader) (outcomeFile, error) {
	rows := csv.NewReader(in)
	header, err := rows.Read()
	if err != nil {
		return nil, usagef("--from: %v", err)
	}
	for _, name := range header {
		if !slices.Contains(outcomeColumns, name) {
			return nil, &exitError{
				exitUsage, fmt.Sprintf("--from: the first line names a column %s; the columns are key, caller, verdict, response and errorCode", quote(name)),
				"begin the file with a line such as: key,verdict,response",
			}
		}
	}
	if !slices.Contains(header, "key") || !slices.Contains(header, "verdict") {
		return nil, usagef("--from: the first line must name the columns, key and verdict among them")
	}
	return func() (o idem.ToldOutcome, err error) {
		row, err := rows.Read()
		if wrong, ok := errors.AsType[*csv.ParseError](err); ok {
			return o, &lineError{wrong.StartLine, wrong.Line - wrong.StartLine, wrong.Err.Error()}
		}
		if err != nil {
			return o, err
		}
		line, _ := rows.FieldPos(0)
		var caller *string
		for i, value := range row {
			switch header[i] {
			case "key":
				o.Key = value
			case "caller":
				caller = &value
			case "verdict":
				o.Verdict = value
			case "errorCode":
				o.ErrorCode = value
			case "response":
				if value = strings.TrimSpace(value); value != "" {
					o.Response = jsontext.Value(value)
				}
			}
		}
		return sentOutcome{o, caller}.stored(line)
	}, nil
}

// sentOutcome is a line of the file. With a Caller its key is the one that was sent.
type sentOutcome struct {
	idem.ToldOutcome
	Caller *string `json:"caller"`
}

// stored returns the outcome under the key that guards ask for.
func (s sentOutcome) stored(line int) (idem.ToldOutcome, error) {
	o := s.ToldOutcome
	if err := checkTold(&o, line); err != nil || s.Caller == nil {
		return o, err
	}
	if err := idem.CheckSentKey(o.Key); err != nil {
		return o, &lineError{line, 0, err.Detail}
	}
	if *s.Caller == "" {
		return o, &lineError{line, 0, "caller is empty: say who sent the key"}
	}
	o.Key = idem.StoredKey(o.Key, *s.Caller)
	return o, nil
}

// checkTold returns an error if the node would refuse a whole call because of o. The
// node checks everything else, for each outcome by itself.
func checkTold(o *idem.ToldOutcome, line int) error {
	switch {
	case o.Response != nil && !o.Response.IsValid():
		return &lineError{line, bytes.Count(o.Response, []byte("\n")), "response is not JSON: put text in double quotes"}
	case len(o.Response) > largestTold:
		return &lineError{line, bytes.Count(o.Response, []byte("\n")), "response is larger than any namespace keeps: leave it out, and the verdict alone is recorded"}
	}
	return nil
}
