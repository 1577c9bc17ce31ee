package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/onced/onced/internal/triage"
)

// search shows the uncertain key that a request with this name has left. Customers may send
// the same key, so there can be several: they are listed.
func (l *keyLook) search(ctx context.Context, namespace, text string) error {
	list := uncertainList{l.app, l.client, &l.reading, namespace, uncertainFilter{Filter: triage.Filter{Search: text}}}
	page, err := list.read(ctx, noLimit)
	if err != nil {
		return l.callError(err, called{verb: "uncertain", namespace: namespace}, l.client.out)
	}
	switch found := len(page.Records); {
	case found == 0 && l.reading.leaderless != nil:
		return l.callError(l.reading.leaderless, called{verb: "uncertain", namespace: namespace}, l.client.out)
	case found == 0 && page.Total == 0:
		return &exitError{exitNotFound, "there is no uncertain key to search", "search all records with: onced key ls --search TEXT; for a settled key: onced key get --sent KEY"}
	case found == 0:
		return &exitError{exitNotFound, fmt.Sprintf("none of the %s uncertain keys has the name %s", grouped(page.Total), quote(text)), strings.TrimSpace(list.whyNone(page) + "\n  search all records with: onced key ls --search TEXT")}
	case found > 1 && l.client.out.json:
		return &exitError{exitUsage, fmt.Sprintf("%d uncertain keys match", found), "list them: onced uncertain --search TEXT -o json"}
	case found > 1:
		fmt.Fprintf(l.stdout, "%s uncertain keys match\n", grouped(int64(found)))
		err := l.printUncertain(page)
		fmt.Fprintln(l.stderr, "\ninspect one of them: onced key get --search REQUEST-ID")
		return err
	}
	record, err := readRecord(page.Records[0])
	if err != nil {
		return err
	}
	return l.show(ctx, called{verb: "get", namespace: record.Namespace, key: record.Key})
}
