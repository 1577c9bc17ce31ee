package keys

import (
	"bufio"
	"context"
	"encoding/json/jsontext"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
	"github.com/onced/onced/internal/triage"
)

// bulkResolveFlags has the flags that --all-of and --from share.
type bulkResolveFlags struct {
	dryRun bool
	yesAll int
}

func (b *bulkResolveFlags) addFlags(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&b.dryRun, "dry-run", false, "with --all-of or --from: show what would be resolved, and change nothing")
	cmd.Flags().IntVar(&b.yesAll, "yes-all", 0,
		"with --all-of or --from: confirm the number of keys that not_applied frees, without a prompt")
}

// refuseFlagsIfSet returns an error if one of the flags was given.
func refuseFlagsIfSet(cmd *cobra.Command, why string, flags ...string) error {
	for _, name := range flags {
		if cmd.Flags().Changed(name) {
			return cli.UsageErrorf("--%s %s", name, why)
		}
	}
	return nil
}

// keyWithVerdict is a key with its verdict, and the attempt and the version that the verdict is for.
type keyWithVerdict struct {
	triage.Ref
	verdict     *idem.SettleRequest // without the key
	hasEffectID bool
	line        int  // in the file, if there is one
	outdated    bool // it is no longer uncertain in this version: the node only says what became of it
}

// bulkResolveResult says what happened to the keys.
type bulkResolveResult struct {
	Uncertain int                     `json:"uncertain"`          // the number of keys at the start
	Unmatched int64                   `json:"unmatched,omitzero"` // the number of uncertain keys, if the filter has selected none
	Resolved  int                     `json:"resolved"`
	Before    int                     `json:"before,omitzero"` // they already had the same verdict
	Refused   []keyWithResolveRefusal `json:"refused"`         // these stay as they are
	DryRun    bool                    `json:"dryRun,omitzero"`
	byVerdict map[string]int          // Resolved, by verdict
}

type keyWithResolveRefusal struct {
	idem.ToldError
	Line int `json:"line,omitzero"`
}

// confirmFreeingKeys returns an error unless the user gives the number of keys that not_applied
// would free. Without --yes-all it asks for the number.
func (b *bulkResolveFlags) confirmFreeingKeys(a *cli.App, keys []keyWithVerdict) error {
	n, effects, outdated := 0, 0, 0
	for _, key := range keys {
		switch {
		case key.verdict.Verdict != "not_applied":
		case key.outdated:
			outdated++
		default:
			n++
			if key.hasEffectID {
				effects++
			}
		}
	}

	// The number of an interrupted run still holds, although that run has freed some of the keys.
	if n == 0 || n <= b.yesAll && b.yesAll <= n+outdated {
		return nil
	}

	typed := b.yesAll
	if typed == 0 {
		if effects > 0 {
			fmt.Fprintf(a.Stderr, "\n%s of the %s keys to free have an effect id. "+
				"No attempt with that id may have run, not only the last.",
				cli.FormatThousands(int64(effects)), cli.FormatThousands(int64(n)))
		}
		fmt.Fprintf(a.Stderr, "\nnot_applied frees these keys: the next caller of each RUNS. "+
			"If one of them ran, or its request\nis still in flight, that is a double run. "+
			"Type the number of keys to confirm: ")
		line, _ := bufio.NewReader(a.Stdin).ReadString('\n')
		if !strings.HasSuffix(line, "\n") { // the input has ended, so the prompt's line is still open
			fmt.Fprintln(a.Stderr)
		}
		typed, _ = strconv.Atoi(strings.ReplaceAll(strings.TrimSpace(line), ",", ""))
	}
	if typed == n {
		return nil
	}

	given := fmt.Sprint("the number given is ", typed)
	if typed == 0 {
		given = "that number was not confirmed"
	}
	return cli.NewExitError(
		cli.ExitUsage, fmt.Sprintf("nothing has changed: not_applied would free %d keys, and %s", n, given),
		fmt.Sprintf("if all of them certainly did not run, and will not: --yes-all %d", n),
	)
}

// resolveInBatches sends the verdicts in batches, one after the other. The keys of a namespace
// should be next to each other.
func resolveInBatches(ctx context.Context, a *cli.App, client *cli.APIClient, keys []keyWithVerdict, done *bulkResolveResult) error {
	for left := keys; len(left) > 0; {
		size := nextResolveBatchSize(left)
		if err := resolveBatch(ctx, a, client, left[:size], done); err != nil {
			return err
		}
		left = left[size:]
		if !client.Out.JSON && size < len(keys) {
			fmt.Fprintf(a.Stderr, "%s of %s\n", cli.FormatThousands(int64(done.decidedCount())), cli.FormatThousands(int64(len(keys))))
		}
	}
	return nil
}

// nextResolveBatchSize returns how many of the first keys go into one batch: at least one.
func nextResolveBatchSize(keys []keyWithVerdict) int {
	bytes := 0
	for i, key := range keys {
		bytes += len(key.verdict.Response) + len(key.verdict.Reason) + 512
		if i == maxOutcomesPerCall || i > 0 && (bytes > maxBytesPerCall || key.Namespace != keys[0].Namespace) {
			return i
		}
	}
	return len(keys)
}

// batchOperation is one item of a batch.
type batchOperation struct {
	Op string `json:"op"`
	idem.SettleRequest
}

// resolveBatch settles some keys of one namespace. If a node cannot decide, it asks the next
// one. That is safe, because the same verdict on the same attempt changes nothing the second time.
func resolveBatch(ctx context.Context, a *cli.App, client *cli.APIClient, keys []keyWithVerdict, done *bulkResolveResult) error {
	operations := make([]batchOperation, len(keys))
	for i := range keys {
		key := &keys[i]
		operations[i] = batchOperation{"resolve", *key.verdict}
		operations[i].AllAttempts = key.verdict.AllAttempts && key.hasEffectID // the member needs feature level 3
		operations[i].Key, operations[i].Token, operations[i].ExpectedVersion = &key.Key, &key.Token, &key.Version
	}
	body, err := cli.MarshalBody(map[string]any{"operations": operations})
	if err != nil {
		return err
	}

	endpoints, err := client.LoadEndpointsAndToken(a)
	if err != nil {
		return err
	}
	earlier := *done
	for i := range endpoints {
		nodeClient := *client
		nodeClient.EndpointList = strings.Join(endpoints[i:], ",")
		var r *apicall.Response
		if r, err = nodeClient.Do(ctx, a, "POST", cli.NamespaceAPIPath(keys[0].Namespace, "batch"), body, 0); err != nil {
			return err
		}
		*done = earlier // what the node before this one has settled is reported again
		if err = done.addBatchResponse(r, keys); cli.ExitCodeForError(err) != cli.ExitUnavailable {
			return err
		}
	}
	return err
}

// decidedCount returns the number of keys that got a response.
func (b *bulkResolveResult) decidedCount() int {
	return b.Resolved + b.Before + len(b.Refused)
}

// wasResolvedByThisRequest reports whether this verdict settled the record in body, and not an equal
// one of somebody else. If body has no record, it assumes so.
func wasResolvedByThisRequest(body jsontext.Value, verdict *idem.SettleRequest) bool {
	var response idem.Answer
	if cli.UnmarshalResponse(&apicall.Response{Body: body}, &response) != nil || response.Record == nil {
		return true
	}
	by := response.Record.Resolution
	return by != nil && by.Actor == verdict.Actor && by.Reason == verdict.Reason
}

// addBatchResponse counts the responses to a batch. If the node could not decide about some of the
// keys, it returns that problem.
func (b *bulkResolveResult) addBatchResponse(r *apicall.Response, keys []keyWithVerdict) error {
	var response idem.BatchAnswer
	if err := cli.UnmarshalResponse(r, &response); err != nil {
		return err
	}
	if len(response.Results) != len(keys) {
		return cli.NewExitError(
			cli.ExitInternal,
			fmt.Sprintf("the node returned %d results for %d keys", len(response.Results), len(keys)),
			"see what is left with: onced uncertain",
		)
	}

	counts := map[string]int{} // a new map, so that a copy of b keeps its counts
	maps.Copy(counts, b.byVerdict)
	b.byVerdict = counts

	var undecided error
	for i, result := range response.Results {
		key := &keys[i]
		if result.Status/100 == 2 {
			if !key.outdated && wasResolvedByThisRequest(result.Body, key.verdict) {
				b.Resolved++
				counts[key.verdict.Verdict]++
			} else {
				b.Before++
			}
			continue
		}

		problem := &apicall.Refusal{Status: result.Status}
		if err := cli.UnmarshalResponse(&apicall.Response{Body: result.Body}, &problem.Problem); err != nil {
			return err
		}
		if cli.ExitCodeForError(problem) == cli.ExitUnavailable {
			undecided = problem
			continue
		}
		// An earlier run has recorded the verdict, and a retry has used the key since. If that retry has left the
		// key uncertain again, the key is listed, because it needs a new verdict.
		if p := &problem.Problem; p.VerdictRecordedAt != "" && (p.Record == nil || p.Record.Status != "uncertain") {
			b.Before++
			continue
		}
		b.Refused = append(b.Refused, keyWithResolveRefusal{
			idem.ToldError{Key: key.Key, Code: problem.Problem.Code, Detail: problem.Problem.Detail}, key.line,
		})
	}
	return undecided
}

// unresolvedCountLines counts those of the keys that were refused, or got no response.
func (b *bulkResolveResult) unresolvedCountLines(keys int) (lines []string) {
	reasons := map[idem.Code]int{}
	for _, r := range b.Refused {
		reasons[r.Code]++
	}
	for _, code := range slices.Sorted(maps.Keys(reasons)) {
		lines = append(lines, fmt.Sprintf("unchanged, %s\t%s", code, cli.FormatThousands(int64(reasons[code]))))
	}
	if left := keys - b.decidedCount(); left > 0 {
		lines = append(lines, "not decided\t"+cli.FormatThousands(int64(left)))
	}
	return lines
}

// bulkResolveExitError returns the error with which the command ends. err is that of resolveInBatches.
func bulkResolveExitError(a *cli.App, err error, done *bulkResolveResult, subject cli.ErrorHintSubject) error {
	if err != nil {
		return a.ExplainCallError(err, subject, cli.OutputFormat{})
	}
	if len(done.Refused) > 0 {
		left := cli.Pluralize(len(done.Refused), "key was not resolved, and is unchanged",
			"keys were not resolved, and are unchanged")
		return cli.NewExitError(
			cli.ExitConflict, left, "list the remaining keys: "+subject.CommandLineWithNamespace("uncertain"),
		)
	}
	return nil
}
