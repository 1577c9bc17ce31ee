package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/onced/onced/internal/triage"
)

// outputFormatWithCSV is the -o flag of a command that can also write CSV.
type outputFormatWithCSV struct {
	*outputFormat
	csv bool
}

// replaceOutputFlag takes over the -o flag that apiClient has added.
func (o *outputFormatWithCSV) replaceOutputFlag(cmd *cobra.Command, out *outputFormat) {
	o.outputFormat = out
	flag := cmd.Flags().Lookup("output")
	flag.Value, flag.Usage = o, "output format: text, json, or csv to export the keys for onced resolve --from"
}

// String returns the format. With Set and Type it makes outputFormatWithCSV a flag value.
func (o *outputFormatWithCSV) String() string {
	if o.csv {
		return "csv"
	}
	return o.outputFormat.String()
}

// Set parses the flag's argument.
func (o *outputFormatWithCSV) Set(s string) error {
	if o.csv = s == "csv"; o.csv {
		s = "text"
	}
	if o.outputFormat.Set(s) != nil {
		return errors.New("use text, json or csv")
	}
	return nil
}

// Type returns the name of the argument in help texts.
func (o *outputFormatWithCSV) Type() string { return "text|json|csv" }

// exportCSV writes up to limit keys as CSV. It writes nothing until it has read them all, so
// that a failure leaves no file that looks complete.
func (l *uncertainKeyLister) exportCSV(ctx context.Context, limit int) error {
	page, err := l.fetchRecords(ctx, limit)
	if err != nil {
		return l.explainCallError(err, errorHintSubject{verb: "uncertain", namespace: l.namespace}, outputFormat{})
	}
	records, err := page.uniqueRecordsWithFencingTokens()
	if err != nil {
		return err
	}

	rows, err := triage.Export(l.stdout, records, page.at)
	if err != nil {
		return err
	}
	if rows.Rows == 0 {
		l.printNoMatchingKeys(ctx, l.stderr, page)
		return nil
	}

	fmt.Fprintf(l.stderr, "exported %s of %s uncertain keys\n",
		formatThousands(int64(rows.Rows)), formatThousands(max(page.Total, int64(rows.Rows))))
	note := func(n int, text string) {
		if n > 0 {
			fmt.Fprintf(l.stderr, "  %s %s\n", formatThousands(int64(n)), text)
		}
	}
	note(rows.Leased, "with a lease that still runs: these rows cannot say not_applied. "+
		"Wait until leaseRunsUntil, export again, and only then read the ledger")
	note(rows.Effects, "with an effect id: look them up by effectId, because the request id names only the last attempt")
	note(rows.Marked, "with an apostrophe that keeps a key or an id text in a spreadsheet: "+
		"remove it before you compare them with a ledger")
	return nil
}
