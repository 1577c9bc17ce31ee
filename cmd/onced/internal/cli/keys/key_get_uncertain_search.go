package keys

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/internal/triage"
)

// searchUncertainKeys shows the uncertain key whose key as sent, request id or effect id is text.
// Customers may send the same key, so several can match: then it lists them.
func (l *keyLookup) searchUncertainKeys(ctx context.Context, namespace, text string) error {
	list := uncertainKeyLister{l.App, l.Client, &l.Reader, namespace, uncertainFilter{Filter: triage.Filter{Search: text}}}
	page, err := list.fetchRecords(ctx, noLimit)
	if err != nil {
		return l.ExplainCallError(err, cli.ErrorHintSubject{Verb: "uncertain", Namespace: namespace}, l.Client.Out)
	}

	switch found := len(page.Records); {
	case found == 0 && l.Reader.NoLeaderErr != nil:
		return l.ExplainCallError(l.Reader.NoLeaderErr, cli.ErrorHintSubject{Verb: "uncertain", Namespace: namespace}, l.Client.Out)
	case found == 0 && page.Total == 0:
		return cli.NewExitError(
			cli.ExitNotFound,
			"there is no uncertain key to search",
			"search all records with: onced key ls --search TEXT; for a settled key: onced key get --sent KEY",
		)
	case found == 0:
		return cli.NewExitError(
			cli.ExitNotFound,
			fmt.Sprintf("none of the %s uncertain keys has the name %s", cli.FormatThousands(page.Total), strconv.Quote(text)),
			strings.TrimSpace(list.noMatchHint(page)+"\n  search all records with: onced key ls --search TEXT"),
		)
	case found > 1 && l.Client.Out.JSON:
		return cli.NewExitError(
			cli.ExitUsage,
			fmt.Sprintf("%d uncertain keys match", found),
			"list them: onced uncertain --search TEXT -o json",
		)
	case found > 1:
		fmt.Fprintf(l.Stdout, "%s uncertain keys match\n", cli.FormatThousands(int64(found)))
		err := printUncertainKeys(l.App, page)
		fmt.Fprintln(l.Stderr, "\ninspect one of them: onced key get --search REQUEST-ID")
		return err
	}

	record, err := cli.UnmarshalRecord(page.Records[0])
	if err != nil {
		return err
	}
	return l.showKey(ctx, cli.ErrorHintSubject{Verb: "get", Namespace: record.Namespace, Key: record.Key})
}
