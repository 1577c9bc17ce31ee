package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/onced/onced/internal/triage"
)

// searchUncertainKeys shows the uncertain key whose key as sent, request id or effect id is text.
// Customers may send the same key, so several can match: then it lists them.
func (l *keyLookup) searchUncertainKeys(ctx context.Context, namespace, text string) error {
	list := uncertainKeyLister{l.app, l.client, &l.reader, namespace, uncertainFilter{Filter: triage.Filter{Search: text}}}
	page, err := list.fetchRecords(ctx, noLimit)
	if err != nil {
		return l.explainCallError(err, errorHintSubject{verb: "uncertain", namespace: namespace}, l.client.out)
	}

	switch found := len(page.Records); {
	case found == 0 && l.reader.noLeaderErr != nil:
		return l.explainCallError(l.reader.noLeaderErr, errorHintSubject{verb: "uncertain", namespace: namespace}, l.client.out)
	case found == 0 && page.Total == 0:
		return &exitError{
			exitNotFound,
			"there is no uncertain key to search",
			"search all records with: onced key ls --search TEXT; for a settled key: onced key get --sent KEY",
		}
	case found == 0:
		return &exitError{
			exitNotFound,
			fmt.Sprintf("none of the %s uncertain keys has the name %s", formatThousands(page.Total), quote(text)),
			strings.TrimSpace(list.noMatchHint(page) + "\n  search all records with: onced key ls --search TEXT"),
		}
	case found > 1 && l.client.out.json:
		return &exitError{
			exitUsage,
			fmt.Sprintf("%d uncertain keys match", found),
			"list them: onced uncertain --search TEXT -o json",
		}
	case found > 1:
		fmt.Fprintf(l.stdout, "%s uncertain keys match\n", formatThousands(int64(found)))
		err := l.printUncertainKeys(page)
		fmt.Fprintln(l.stderr, "\ninspect one of them: onced key get --search REQUEST-ID")
		return err
	}

	record, err := unmarshalRecord(page.Records[0])
	if err != nil {
		return err
	}
	return l.showKey(ctx, errorHintSubject{verb: "get", namespace: record.Namespace, key: record.Key})
}
