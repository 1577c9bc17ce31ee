package keys

import (
	"cmp"
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/outcomefile"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/cmdline"
	"github.com/onced/onced/internal/triage"
)

// verdictFileResolver is resolve --from: it gives each key of an export the verdict in its row.
type verdictFileResolver struct {
	*cli.App
	bulkResolveFlags
	client    *cli.APIClient
	path      string
	namespace string             // if it is set, every verdict must be for this namespace
	common    idem.SettleRequest // what all verdicts share

	keys               []keyWithVerdict
	firstVerdicts      map[namespacedKey]keyWithVerdict // the first verdict on each key
	refs               map[triage.Ref]bool              // the refs in keys
	rowsWithoutVerdict int                              // rows without a verdict
	badRows            int
	changedResponses   []responseAlteredOnReplay
}

// run checks the whole file, and then resolves its keys.
func (f *verdictFileResolver) run(cmd *cobra.Command) error {
	ctx := cmd.Context()
	if err := f.checkFlags(cmd); err != nil {
		return err
	}
	if err := f.readVerdicts(); err != nil {
		return err
	}
	if err := f.checkVerdictsAgainstCluster(ctx); err != nil {
		return err
	}
	if f.badRows > 0 {
		return cli.NewExitError(
			cli.ExitUsage,
			fmt.Sprintf("nothing has changed: %s rows of the file are wrong", cli.FormatThousands(int64(f.badRows))),
			"correct them, or leave their verdict empty",
		)
	}

	report := f.countVerdicts()
	f.warnOfMissingOrChangedResponses(report)
	if !f.client.Out.JSON {
		if err := f.printVerdictCounts(report); err != nil {
			return err
		}
	}

	var err error
	if !f.dryRun {
		if err := f.confirmFreeingKeys(f.App, f.keys); err != nil {
			return err
		}
		err = resolveInBatches(ctx, f.App, f.client, f.keys, &report.bulkResolveResult)
	}

	if printErr := f.printResult(report); printErr != nil {
		return printErr
	}
	return bulkResolveExitError(f.App, err, &report.bulkResolveResult, cli.ErrorHintSubject{Verb: "settle", Namespace: f.namespace})
}

func (f *verdictFileResolver) checkFlags(cmd *cobra.Command) error {
	if f.path == "" {
		return cli.UsageErrorf("--from is empty: give a FILE, or - for standard input")
	}
	for _, err := range []error{
		refuseFlagsIfSet(cmd, "is for one KEY, not for --from",
			"token", "expected-version", "sure", "probe", "probe-header-file"),
		refuseFlagsIfSet(cmd, "cannot be used with --from: each row has its own", "verdict", "response", "error-code"),
		refuseFlagsIfSet(cmd, "cannot be used with --from: the rows select the keys",
			"all-of", "operation", "pattern", "holder", "older-than"),
		requireReasonAndActor(strings.TrimSpace(f.common.Reason), strings.TrimSpace(f.common.Actor)),
	} {
		if err != nil {
			return err
		}
	}
	if err := cmp.Or(idem.CheckReason(f.common.Reason), idem.CheckActor(f.common.Actor)); err != nil {
		return cli.UsageErrorf("--%s", err.Detail)
	}
	return nil
}

// readVerdicts takes the verdicts from the file, and reports each row that is wrong in itself.
func (f *verdictFileResolver) readVerdicts() error {
	in := f.Stdin
	if f.path != "-" {
		file, err := os.Open(f.path)
		if err != nil {
			return cli.UsageErrorf("--from: %v", err)
		}
		defer file.Close()
		in = file
	}

	next, err := outcomefile.OpenVerdicts(in)
	f.firstVerdicts, f.refs = map[namespacedKey]keyWithVerdict{}, map[triage.Ref]bool{}
	for err == nil {
		var row outcomefile.Row
		row, err = next()
		if wrong, ok := errors.AsType[*outcomefile.LineError](err); ok {
			f.rejectRow(wrong)
			err = nil
		} else if err == nil {
			f.rejectRowOnError(row.Line, f.addRow(row))
		}
	}
	if !errors.Is(err, io.EOF) {
		return cli.NewExitError(
			cli.ExitUsage,
			"nothing has changed: --from: "+err.Error(),
			"the file is an export of onced uncertain -o csv, with its columns verdict and response filled in",
		)
	}
	return nil
}

// addRow adds the verdict of a row, if it has one.
func (f *verdictFileResolver) addRow(row outcomefile.Row) error {
	ref, err := triage.ParseRef(row.Ref)
	switch {
	case errors.Is(err, triage.ErrNoRef) && row.Verdict == "": // a note or a sum below the table
		return nil
	case err != nil:
		return fmt.Errorf("%.80q %w", row.Ref, err)
	case row.Verdict == "":
		f.rowsWithoutVerdict++
		return nil
	case f.namespace != "" && ref.Namespace != f.namespace:
		return fmt.Errorf("the key is in the namespace %s, and -n says %s", ref.Namespace, f.namespace)
	case ref.Leased && row.Verdict == "not_applied":
		return errors.New("the lease still ran at the export, so the work could take effect later: " +
			"for not_applied, wait for the lease, export again, and then read the ledger again")
	}

	verdict := f.common
	verdict.Verdict, verdict.Response, verdict.ErrorCode = row.Verdict, row.Response, row.ErrorCode
	key := keyWithVerdict{Ref: ref, verdict: &verdict, line: row.Line}
	name := namespacedKey{ref.Namespace, ref.Key}
	switch first, seen := f.firstVerdicts[name]; {
	case !seen:
		f.firstVerdicts[name] = key
	case first.verdict.Verdict != verdict.Verdict:
		return fmt.Errorf("it says %s, and line %d says %s for the same key", verdict.Verdict, first.line, first.verdict.Verdict)
	case first.verdict.ErrorCode != verdict.ErrorCode || compactJSON(first.verdict.Response) != compactJSON(verdict.Response):
		return fmt.Errorf("line %d has another response or errorCode for the same key", first.line)
	}

	ref.Leased = false // two exports may have the same attempt
	if !f.refs[ref] {
		f.refs[ref] = true
		f.keys = append(f.keys, key)
	}
	return nil
}

func compactJSON(value jsontext.Value) string {
	value = value.Clone()
	_ = value.Compact() // the file's reader has checked it, or it is empty
	return string(value)
}

// checkVerdictsAgainstCluster finds the keys that are still uncertain as they were exported, and reports each
// row that the cluster would refuse for lack of --all-attempts, or whose response cannot be replayed. It
// also collects each response that callers would not get as it is meant.
func (f *verdictFileResolver) checkVerdictsAgainstCluster(ctx context.Context) error {
	slices.SortStableFunc(f.keys, func(a, b keyWithVerdict) int { return cmp.Compare(a.Namespace, b.Namespace) })

	var current map[string]*idem.Record
	var ns *idem.Namespace
	for i := range f.keys {
		key := &f.keys[i]
		if i == 0 || key.Namespace != f.keys[i-1].Namespace {
			var err error
			if current, err = f.fetchUncertainRecords(ctx, key.Namespace); err == nil {
				ns, err = f.fetchNamespace(ctx, key.Namespace)
			}
			if err != nil {
				return f.ExplainCallError(err, cli.ErrorHintSubject{Verb: "uncertain", Namespace: key.Namespace}, f.client.Out)
			}
		}

		r := current[key.Key]
		if key.outdated = r == nil || r.Token != key.Token || r.Version != key.Version; !key.outdated {
			key.hasEffectID = r.EffectID != ""
			f.rejectRowOnError(key.line, requireAllAttemptsForEffectID(r, key.verdict))
			if ns.HeldSince != "" && key.verdict.Verdict != "committed" {
				f.rejectRowOnError(key.line, errHeldVerdict)
			}
			f.rejectRowOnError(key.line, checkResponseIsReplayable(key.verdict, r, ns))
			for _, why := range alteredOnReplayWarnings(key.verdict.Response, ns) {
				f.changedResponses = append(f.changedResponses, responseAlteredOnReplay{key.line, key.Namespace, key.Key, why})
			}
		}
	}
	return nil
}

// errHeldVerdict guards against a file from before a restore. Its refs fit the keys of the backup,
// although those may have been freed and run since.
var errHeldVerdict = errors.New(
	"the namespace is held, as after a restore, so the key may have run after this file was filled in: " +
		"import the ledger and open the namespace first, then export again")

func (f *verdictFileResolver) fetchNamespace(ctx context.Context, name string) (*idem.Namespace, error) {
	lookup := cli.NewStrongKeyFinder(f.App, f.client)
	return lookup.FetchNamespace(ctx, name)
}

func (f *verdictFileResolver) fetchUncertainRecords(ctx context.Context, namespace string) (map[string]*idem.Record, error) {
	list := uncertainKeyLister{
		App:       f.App,
		client:    f.client,
		reader:    &cli.ReaderWithConsistencyFlag{Consistency: "strong"},
		namespace: namespace,
	}
	page, err := list.fetchRecords(ctx, noLimit)
	if err != nil {
		return nil, err
	}
	records, err := page.uniqueRecordsWithFencingTokens()
	byKey := make(map[string]*idem.Record, len(records))
	for i := range records {
		byKey[records[i].Key] = &records[i]
	}
	return byKey, err
}

func requireAllAttemptsForEffectID(r *idem.Record, verdict *idem.SettleRequest) error {
	denies := verdict.Verdict == "not_applied" || verdict.Verdict == "failed" && r.Redrives > 0
	if !denies || r.EffectID == "" || verdict.AllAttempts {
		return nil
	}
	return fmt.Errorf("%s must hold for every attempt with the effect id %s: "+
		"look that id up at the receiver, then add --all-attempts", verdict.Verdict, r.EffectID)
}

func (f *verdictFileResolver) rejectRowOnError(line int, fault error) {
	if fault != nil {
		f.rejectRow(&outcomefile.LineError{Line: line, Why: fault.Error()})
	}
}

func (f *verdictFileResolver) rejectRow(wrong *outcomefile.LineError) {
	f.badRows++
	fmt.Fprintln(f.Stderr, cmdline.Printable(escapeTabsAndNewlines(wrong.Error())))
}
