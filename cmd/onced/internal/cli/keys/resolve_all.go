package keys

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/triage"
)

// resolveAllRunner is resolve --all-of: it gives one verdict to many uncertain keys of a namespace.
type resolveAllRunner struct {
	namespace string
	filter    uncertainFilter
	bulkResolveFlags
}

func (all *resolveAllRunner) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&all.namespace, "all-of", "", "resolve the uncertain keys of this namespace, instead of KEY")
	all.filter.addFlags(cmd)
	all.bulkResolveFlags.addFlags(cmd)
}

// checkFlags refuses flags that would have no effect. Some are only for --all-of, and others
// only for a KEY.
func (all *resolveAllRunner) checkFlags(cmd *cobra.Command) error {
	var err error
	if all.namespace != "" {
		err = refuseFlagsIfSet(cmd, "is for one KEY, not for --all-of", "token", "expected-version", "namespace", "sure", "probe")
	} else if err = refuseFlagsIfSet(cmd, "requires --all-of NAMESPACE",
		"operation", "pattern", "holder", "older-than"); err == nil {
		err = refuseFlagsIfSet(cmd, "requires --all-of NAMESPACE or --from FILE", "dry-run", "yes-all")
	}
	if err != nil {
		return err
	}
	if all.filter.olderThan < 0 {
		return cli.UsageErrorf("--older-than is negative, and nothing has changed: use a duration such as 10m")
	}
	return refuseEmptyFlags(cmd, "operation", "pattern", "holder")
}

// run settles the keys that are uncertain now. It names each with the attempt and the
// version that it has read. So if a key changes after that, it is not settled.
func (all *resolveAllRunner) run(ctx context.Context, a *cli.App, client *cli.APIClient, verdict idem.SettleRequest) error {
	subject := cli.ErrorHintSubject{Verb: "settle", Namespace: all.namespace}
	list := uncertainKeyLister{a, client, &cli.ReaderWithConsistencyFlag{Consistency: "strong"}, all.namespace, all.filter}
	page, err := list.fetchRecords(ctx, noLimit)
	if err != nil {
		return a.ExplainCallError(err, subject, client.Out)
	}
	records, err := page.uniqueRecordsWithFencingTokens()
	if err != nil {
		return err
	}

	if err := refuseUnreplayableResponse(ctx, a, client, subject, &verdict, records); err != nil {
		return err
	}

	keys := make([]keyWithVerdict, len(records))
	for i, r := range records {
		ref := triage.Ref{Namespace: r.Namespace, Key: r.Key, Token: r.Token, Version: r.Version}
		keys[i] = keyWithVerdict{Ref: ref, verdict: &verdict, hasEffectID: r.EffectID != ""}
	}

	done := &bulkResolveResult{Uncertain: len(keys), Refused: []keyWithResolveRefusal{}, DryRun: all.dryRun}
	switch {
	case len(keys) == 0 && client.Out.JSON:
		done.Unmatched = page.Total
		return a.PrintJSON(done)
	case len(keys) == 0:
		list.printNoMatchingKeys(ctx, a.Stdout, page)
		return nil
	case !client.Out.JSON:
		if err := all.printSelectedKeys(a, page, records); err != nil {
			return err
		}
	}

	warnOfCommitWithoutResponse(a, &verdict)
	if !all.dryRun {
		if err := all.confirmFreeingKeys(a, keys); err != nil {
			return err
		}
		err = resolveInBatches(ctx, a, client, keys, done)
	}

	if printErr := all.printResult(a, client.Out, done, verdict.Verdict); printErr != nil {
		return printErr
	}
	return bulkResolveExitError(a, err, done, subject)
}

// printSelectedKeys prints how many keys the verdict is for. In a dry run it also lists them.
func (all *resolveAllRunner) printSelectedKeys(a *cli.App, page *uncertainPage, records []idem.Record) error {
	n := int64(len(records))
	page.Total, page.Namespaces = n, []idem.UncertainNamespace{{Name: all.namespace, Count: n}}
	page.Oldest = records[0].UncertainSince
	if _, err := fmt.Fprintln(a.Stdout, cli.UncertainSummaryLine(&page.RawUncertainList, page.at)); err != nil || !all.dryRun {
		return err
	}
	var groups triage.Groups
	for i := range records {
		groups.Add(&records[i])
	}
	page.Patterns, page.Grouped, page.countedLocally = groups.Largest(), n, true
	page.Records = page.Records[:min(n, cli.MaxSampleKeys)]
	return printUncertainKeys(a, page)
}

// printResult prints what happened to the keys.
func (all *resolveAllRunner) printResult(a *cli.App, out cli.OutputFormat, done *bulkResolveResult, verdict string) error {
	switch {
	case out.JSON:
		return a.PrintJSON(done)
	case all.dryRun:
		_, err := fmt.Fprintf(a.Stdout, "\nnothing has changed; without --dry-run %s keys are resolved as %s\n",
			cli.FormatThousands(int64(done.Uncertain)), verdict)
		return err
	}
	lines := []string{fmt.Sprintf("%s\t%s", verdict, cli.FormatThousands(int64(done.Resolved)))}
	if done.Before > 0 {
		lines = append(lines, fmt.Sprintf("%s before you said so\t%s", verdict, cli.FormatThousands(int64(done.Before))))
	}
	return cli.PrintTable(a.Stdout, append(lines, done.unresolvedCountLines(done.Uncertain)...)...)
}
