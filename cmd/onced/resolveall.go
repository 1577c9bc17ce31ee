package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/triage"
)

// resolveAll settles many uncertain keys of a namespace with one verdict.
type resolveAll struct {
	namespace string
	filter    uncertainFilter
	bulk
}

func (all *resolveAll) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&all.namespace, "all-of", "", "resolve the uncertain keys of this namespace, instead of KEY")
	all.filter.addFlags(cmd)
	all.bulk.addFlags(cmd)
}

// check refuses flags that would have no effect. Some are only for --all-of, and others
// only for a KEY.
func (all *resolveAll) check(cmd *cobra.Command) error {
	var err error
	if all.namespace != "" {
		err = refuseFlags(cmd, "is for one KEY, not for --all-of", "token", "expected-version", "namespace", "sure", "probe")
	} else if err = refuseFlags(cmd, "requires --all-of NAMESPACE", "operation", "pattern", "holder", "older-than"); err == nil {
		err = refuseFlags(cmd, "requires --all-of NAMESPACE or --from FILE", "dry-run", "yes-all")
	}
	if err != nil {
		return err
	}
	if all.filter.olderThan < 0 {
		return usagef("--older-than is negative, and nothing has changed: use a duration such as 10m")
	}
	return refuseEmpty(cmd, "operation", "pattern", "holder")
}

// run settles the keys that are uncertain now. It names each with the attempt and the
// version that it has read. So if a key changes after that, it is not settled.
func (all *resolveAll) run(ctx context.Context, a *app, client *apiClient, verdict idem.SettleRequest) error {
	c := called{verb: "settle", namespace: all.namespace}
	list := uncertainList{a, client, &reading{consistency: "strong"}, all.namespace, all.filter}
	page, err := list.read(ctx, noLimit)
	if err != nil {
		return a.callError(err, c, client.out)
	}
	records, err := page.toResolve()
	if err != nil {
		return err
	}
	keys := make([]doubtful, len(records))
	for i, r := range records {
		ref := triage.Ref{Namespace: r.Namespace, Key: r.Key, Token: r.Token, Version: r.Version}
		keys[i] = doubtful{Ref: ref, verdict: &verdict, hasEffectID: r.EffectID != ""}
	}
	done := &resolvedAll{Uncertain: len(keys), Refused: []refusedKey{}, DryRun: all.dryRun}
	switch {
	case len(keys) == 0 && client.out.json:
		done.Unmatched = page.Total
		return a.printJSON(done)
	case len(keys) == 0:
		list.printNone(ctx, a.stdout, page)
		return nil
	case !client.out.json:
		if err := all.show(a, page, records); err != nil {
			return err
		}
	}
	a.warnOfBareCommit(&verdict)
	if !all.dryRun {
		if err := all.confirm(a, keys); err != nil {
			return err
		}
		err = a.resolveMany(ctx, client, keys, done)
	}
	if told := all.tell(a, client.out, done, verdict.Verdict); told != nil {
		return told
	}
	return a.endOfBulk(err, done, c)
}

// shownKeys is the largest number of keys that a dry run lists.
const shownKeys = 10

// show prints how many keys the verdict is for. In a dry run it also lists them.
func (all *resolveAll) show(a *app, page *uncertainPage, records []idem.Record) error {
	n := int64(len(records))
	page.Total, page.Namespaces = n, []idem.UncertainNamespace{{Name: all.namespace, Count: n}}
	page.Oldest = records[0].UncertainSince
	if _, err := fmt.Fprintln(a.stdout, uncertainLine(page, page.at)); err != nil || !all.dryRun {
		return err
	}
	var groups triage.Groups
	for i := range records {
		groups.Add(&records[i])
	}
	page.Patterns, page.Grouped, page.counted = groups.Largest(), n, true
	page.Records = page.Records[:min(n, shownKeys)]
	return a.printUncertain(page)
}

// tell prints what happened to the keys.
func (all *resolveAll) tell(a *app, out output, done *resolvedAll, verdict string) error {
	switch {
	case out.json:
		return a.printJSON(done)
	case all.dryRun:
		_, err := fmt.Fprintf(a.stdout, "\nnothing has changed; without --dry-run %s keys are resolved as %s\n", grouped(int64(done.Uncertain)), verdict)
		return err
	}
	lines := []string{fmt.Sprintf("%s\t%s", verdict, grouped(int64(done.Resolved)))}
	if done.Before > 0 {
		lines = append(lines, fmt.Sprintf("%s before you said so\t%s", verdict, grouped(int64(done.Before))))
	}
	return table(a.stdout, append(lines, done.unchangedLines(done.Uncertain)...)...)
}
