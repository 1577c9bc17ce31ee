package main

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/reconcile"
	"github.com/onced/onced/internal/cmdline"
)

func (a *app) reconcileCommand() *cobra.Command {
	var in reconcile.Input
	cmd := &cobra.Command{
		Use:   "reconcile EXPORT --log FILE --ledger FILE",
		Short: "Take the verdicts on uncertain keys from a request log and a ledger",
		Long: `Join an export of onced uncertain -o csv with your request log and your ledger, and write
a CSV file for onced resolve --from, with a reason for each key. This needs no cluster,
and changes nothing. Export first, then save the log, and then the ledger:

  --log      request_id,customer,key,route,status   the guarded requests, oldest first
  --ledger   customer,key                           the completed effects, even if refunded

The ledger's further columns become the response. A column named response is the
whole response, as JSON. Both files may have any format that onced import reads.

A key is committed if its request id leads to one customer and key, that key is the
record's own, no other route has used it, and the ledger has it. The route must be the
record's operation, except for ids and a prefix.

A key that the ledger lacks is not_applied only if all of this holds:
  - You give --ledger-is-authoritative.
  - The ledger has every request of the route that succeeded. One of them came before
    the first uncertain request, and one after the last.
  - The ledger has nothing that resembles the key, such as the key in lower case.
  - Neither file is older than the export, and the key's lease had ended by then.

DANGER: give --ledger-is-authoritative only if the ledger is the receiver's, or is written
in the effect's own transaction. A table that your service fills after it has called a
bank lacks each charge whose request died in between, and that charge would run twice.

All other keys get no verdict. They are counted by their reason, and are no error. A row
that cannot be read stops the command before it writes anything (exit code 2).
See docs/outage.md.`,
		Example: `  onced uncertain -n payments -o csv > open.csv
  onced reconcile open.csv --log log.csv --ledger ledger.csv > verdicts.csv
  onced resolve --from verdicts.csv --reason 'ledger of 3 May' --actor alice --dry-run`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 {
				return usagef("expected one EXPORT, got %d arguments: it is the file that onced uncertain -o csv writes", len(args))
			}
			return nil
		},
		RunE: func(_ *cobra.Command, args []string) error {
			in.Export.Name = args[0]
			return a.reconcile(in)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&in.Log.Name, "log", "", "the `FILE` with the guarded requests (required)")
	flags.StringVar(&in.Ledger.Name, "ledger", "", "the `FILE` with the completed effects (required)")
	flags.BoolVar(&in.Authoritative, "ledger-is-authoritative", false, "no effect can exist without its row in the ledger; without this, no key gets not_applied")
	return cmd
}

func (a *app) reconcile(in reconcile.Input) error {
	if in.Log.Name == "" || in.Ledger.Name == "" {
		return usagef("--log and --ledger are required")
	}
	for _, table := range []*reconcile.File{&in.Export, &in.Log, &in.Ledger} {
		file, err := os.Open(table.Name)
		if err != nil {
			return &exitError{exitUsage, "no verdicts were written: " + err.Error(), "export first, then save the log, and then the ledger"}
		}
		defer file.Close()
		info, err := file.Stat()
		if err != nil {
			return usagef("no verdicts were written: %v", err)
		}
		table.Reader = file
		if info.Mode().IsRegular() {
			table.Saved = info.ModTime()
		}
	}
	result, err := reconcile.Run(in)
	if err != nil {
		return usagef("no verdicts were written: %s", cmdline.Printable(oneCell(err.Error())))
	}
	if err := result.WriteCSV(a.stdout); err != nil {
		return err
	}
	if err := a.printReasons(result.Rows); err != nil {
		return err
	}
	return a.printMisses(in.Log.Name, result.Misses)
}

// printReasons counts the keys by their reason: those with a verdict, and then the most common.
func (a *app) printReasons(rows []reconcile.Row) error {
	type group struct {
		verdict string
		reason  reconcile.Reason
	}
	counts := map[group]int{}
	for _, row := range rows {
		counts[group{row.Verdict, row.Reason}]++
	}
	groups := slices.SortedFunc(maps.Keys(counts), func(g, h group) int {
		const last = "~"
		byVerdict := cmp.Compare(cmp.Or(g.verdict, last), cmp.Or(h.verdict, last))
		return cmp.Or(byVerdict, cmp.Compare(counts[h], counts[g]), cmp.Compare(g.reason, h.reason))
	})
	lines := []string{"KEYS\tVERDICT\tREASON"}
	for _, g := range groups {
		lines = append(lines, fmt.Sprintf("%s\t%s\t%s", grouped(int64(counts[g])), cmp.Or(g.verdict, "none"), g.reason))
	}
	if len(rows) == 0 {
		lines = []string{"the export has no keys"}
	}
	return table(a.stderr, lines...)
}

// missesShown is how many missed requests are printed for each route.
const missesShown = 10

func (a *app) printMisses(log string, misses []reconcile.Miss) error {
	if len(misses) == 0 {
		return nil
	}
	fmt.Fprintf(a.stderr, "\nrequests in %s that succeeded, and that the ledger lacks: %s\n", log, grouped(int64(len(misses))))
	lines := []string{"LINE\tROUTE\tCUSTOMER\tKEY"}
	shown := map[string]int{}
	for _, m := range misses {
		if shown[m.Route]++; shown[m.Route] <= missesShown {
			lines = append(lines, fmt.Sprintf("%d\t%s\t%s\t%s", m.Line, printableCell(m.Route), printableCell(m.Customer), printableCell(m.Key)))
		}
	}
	if more := len(misses) - (len(lines) - 1); more > 0 {
		lines = append(lines, "and "+grouped(int64(more))+" more")
	}
	return table(a.stderr, lines...)
}

func printableCell(text string) string { return orDash(cmdline.Printable(oneCell(text))) }
