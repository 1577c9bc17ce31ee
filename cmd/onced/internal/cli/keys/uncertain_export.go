package keys

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/internal/triage"
)

// outputFormatWithCSV is the -o flag of a command that can also write CSV.
type outputFormatWithCSV struct {
	*cli.OutputFormat
	csv bool
}

// replaceOutputFlag takes over the -o flag that APIClient has added.
func (o *outputFormatWithCSV) replaceOutputFlag(cmd *cobra.Command, out *cli.OutputFormat) {
	o.OutputFormat = out
	flag := cmd.Flags().Lookup("output")
	flag.Value, flag.Usage = o, "output format: text, json, or csv to export the keys for onced resolve --from"
}

// String returns the format. With Set and Type it makes outputFormatWithCSV a flag value.
func (o *outputFormatWithCSV) String() string {
	if o.csv {
		return "csv"
	}
	return o.OutputFormat.String()
}

// Set parses the flag's argument.
func (o *outputFormatWithCSV) Set(s string) error {
	if o.csv = s == "csv"; o.csv {
		s = "text"
	}
	if o.OutputFormat.Set(s) != nil {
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
		return l.ExplainCallError(err, cli.ErrorHintSubject{Verb: "uncertain", Namespace: l.namespace}, cli.OutputFormat{})
	}
	records, err := page.uniqueRecordsWithFencingTokens()
	if err != nil {
		return err
	}

	rows, err := triage.Export(l.Stdout, records, page.at)
	if err != nil {
		return err
	}
	if rows.Rows == 0 {
		l.printNoMatchingKeys(ctx, l.Stderr, page)
		return nil
	}

	fmt.Fprintf(l.Stderr, "exported %s of %s uncertain keys\n",
		cli.FormatThousands(int64(rows.Rows)), cli.FormatThousands(max(page.Total, int64(rows.Rows))))
	note := func(n int, text string) {
		if n > 0 {
			fmt.Fprintf(l.Stderr, "  %s %s\n", cli.FormatThousands(int64(n)), text)
		}
	}
	note(rows.Leased, "with a lease that still runs: these rows cannot say not_applied. "+
		"Wait until leaseRunsUntil, export again, and only then read the ledger")
	note(rows.Effects, "with an effect id: look them up by effectId, because the request id names only the last attempt")
	note(rows.Marked, "with an apostrophe that keeps a key or an id text in a spreadsheet: "+
		"remove it before you compare them with a ledger")
	return nil
}
