package keys

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/reconcile"
	"github.com/onced/onced/internal/cmdline"
)

func reconcileCommand(a *cli.App) *cobra.Command {
	var in reconcile.Input
	var client cli.APIClient
	cmd := &cobra.Command{
		Use:   "reconcile EXPORT --log FILE --ledger FILE --state-column COLUMN --done STATES",
		Short: "Take the verdicts on uncertain keys from a request log and a ledger",
		Long: `Join an export of onced uncertain -o csv with your request log and your ledger, and write
a CSV file for onced resolve --from, with a reason for each key. This changes nothing.
Export first, then save the log, and then the ledger:

  --log      request_id,customer,key,route,status,time   the guarded requests, oldest first
  --ledger   customer,key,state                          the effects, also those under way

The log's customer may be empty: the record's digest then picks the ledger's row. The
column time is optional. With it, a key also gets a verdict if the log lacks its request,
as when the service was down. For such keys the command reads the cluster, which must have
the log's successes under the tables' customer and key.

Leave out of the ledger only what the receiver has finally refused. If a pending row is
missing, its key is freed and runs twice.

The ledger's further columns become the response that the customer gets, so save nothing
internal. A column named response is the whole response instead, as JSON. Both files may
have any format that onced import reads.

A key is committed if its request id leads to one customer and key, that key is the
record's own, no other route has used it, and the ledger has it, only in states that
--done names. The route must be the record's operation, except for ids and a prefix.

--state-column names the column that says whether the work took effect. Do not name an
HTTP status: some receivers respond with 200 to a refusal. A ledger without that column
is refused. In --done, 2xx stands for 200 to 299 except 202. If a row is written only
once its work is complete, give --state-column none, without --done: every row then
counts as done.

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
See docs/keys/outage.md.`,
		Example: `  onced uncertain -n payments -o csv > open.csv
  onced reconcile open.csv --log log.csv --ledger ledger.csv \
    --state-column state --done completed,refunded,disputed > verdicts.csv
  onced resolve --from verdicts.csv --reason 'ledger of 3 May' --actor alice --dry-run`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 {
				return cli.UsageErrorf("expected one EXPORT, got %d arguments: "+
					"it is the file that onced uncertain -o csv writes", len(args))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if in.Log.Name == "" || in.Ledger.Name == "" {
				return cli.UsageErrorf("--log and --ledger are required")
			}
			if err := checkLedgerStateFlags(cmd, in); err != nil {
				return err
			}
			in.Export.Name = args[0]
			ctx, closeConnections := context.WithCancel(cmd.Context())
			defer closeConnections()
			in.Cluster = newReconcileCluster(ctx, a, &client)
			return runReconcile(a, in)
		},
	}

	flags := cmd.Flags()
	flags.StringVar(&in.Log.Name, "log", "", "the `FILE` with the guarded requests (required)")
	flags.StringVar(&in.Ledger.Name, "ledger", "", "the `FILE` with the effects and their states (required)")
	for _, name := range []string{"log", "ledger"} {
		cmdline.RefuseSecondValue(cmd, name, "put all rows into one file, because a run with only some of them can free a key that has run")
	}
	flags.BoolVar(&in.Authoritative, "ledger-is-authoritative", false,
		"no effect can exist without its row in the ledger; without this, no key gets not_applied")
	flags.StringSliceVar(&in.Done, "done", nil,
		"the `STATES` of work that took effect, with commas between them (required, unless --state-column is none)")
	flags.StringVar(&in.StateColumn, "state-column", "",
		"the ledger's `COLUMN` with the state, or none if every row is work that took effect (required)")
	client.AddConnectionFlags(cmd)
	return cmd
}

// checkLedgerStateFlags makes the operator say which rows are done, because no command can undo a
// commit. It also refuses empty values, such as those of a shell variable that is not set.
func checkLedgerStateFlags(cmd *cobra.Command, in reconcile.Input) error {
	isBlank := func(text string) bool { return strings.TrimSpace(text) == "" }
	switch {
	case isBlank(in.StateColumn):
		return cli.NewExitError(
			cli.ExitUsage,
			"--state-column is required: the ledger's column that says whether the work took effect",
			"add, for example, --state-column state --done completed,refunded; or --state-column none if every row is work that took effect",
		)
	case cmd.Flags().Changed("done") && len(in.Done) == 0, slices.ContainsFunc(in.Done, isBlank):
		return cli.UsageErrorf("--done has an empty state: a row without a state is never done")
	case in.StateColumn == reconcile.NoStateColumn && len(in.Done) > 0:
		return cli.UsageErrorf("--done needs a state column, and --state-column is none")
	case in.StateColumn != reconcile.NoStateColumn && len(in.Done) == 0:
		return cli.UsageErrorf("--done is required: the values in the column %s that mean the work took effect, such as completed,refunded",
			strconv.Quote(in.StateColumn))
	}
	return nil
}

func runReconcile(a *cli.App, in reconcile.Input) error {
	for _, table := range []*reconcile.File{&in.Export, &in.Log, &in.Ledger} {
		file, err := os.Open(table.Name)
		if err != nil {
			return cli.NewExitError(
				cli.ExitUsage,
				"no verdicts were written: "+err.Error(),
				"export first, then save the log, and then the ledger",
			)
		}
		defer file.Close()
		info, err := file.Stat()
		if err != nil {
			return cli.UsageErrorf("no verdicts were written: %v", err)
		}
		table.Reader = file
		if info.Mode().IsRegular() {
			table.Saved = info.ModTime()
		}
	}

	result, err := reconcile.Run(in)
	if err != nil {
		return cli.UsageErrorf("no verdicts were written: %s", cmdline.Printable(escapeTabsAndNewlines(err.Error())))
	}
	if errors.Is(result.ClusterErr, context.Canceled) {
		return &cli.ExitError{Code: cli.ExitInterrupted, Message: "interrupted, and no verdicts were written"}
	}
	if err := result.WriteCSV(a.Stdout); err != nil {
		return err
	}

	if err := printReconcileReasons(a, result.Rows); err != nil {
		return err
	}
	if result.ClusterErr != nil {
		fmt.Fprintf(a.Stderr, "\nthe cluster could not be read: %s\n",
			cmdline.Printable(a.ExplainCallError(result.ClusterErr, cli.ErrorHintSubject{Verb: "uncertain"}, cli.OutputFormat{}).Error()))
	}
	if err := printLedgerStateCounts(a, in.StateColumn, result.States); err != nil {
		return err
	}
	return printRequestsMissingFromLedger(a, in.Log.Name, result.Misses)
}

// printReconcileReasons counts the keys by their reason: those with a verdict, and then the most common.
func printReconcileReasons(a *cli.App, rows []reconcile.Row) error {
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
		lines = append(lines, fmt.Sprintf("%s\t%s\t%s", cli.FormatThousands(int64(counts[g])), cmp.Or(g.verdict, "none"), g.reason))
	}
	if len(rows) == 0 {
		lines = []string{"the export has no keys"}
	}
	return cli.PrintTable(a.Stderr, lines...)
}

// maxLedgerStatesShown is how many different states are printed.
const maxLedgerStatesShown = 20

// printLedgerStateCounts counts the states in the ledger's rows of the uncertain keys.
func printLedgerStateCounts(a *cli.App, column string, states []reconcile.StateCount) error {
	if len(states) == 0 {
		return nil
	}
	fmt.Fprintf(a.Stderr, "\nthe ledger's rows of these keys, by the column %s:\n", printableCell(column))
	lines := []string{"ROWS\tDONE\tSTATE"}
	for _, count := range states[:min(len(states), maxLedgerStatesShown)] {
		done := "no"
		if count.Done {
			done = "yes"
		}
		lines = append(lines, fmt.Sprintf("%s\t%s\t%.60s",
			cli.FormatThousands(int64(count.Rows)), done, printableCell(cmp.Or(count.State, "(empty)"))))
	}
	if more := len(states) - maxLedgerStatesShown; more > 0 {
		lines = append(lines, "and "+cli.FormatThousands(int64(more))+" more states")
	}
	if slices.ContainsFunc(states, func(count reconcile.StateCount) bool { return !count.Done }) {
		lines = append(lines, "",
			"Wait for work that is under way, name all finished states with --done, or settle a final failure by hand.",
			"Do not remove these rows from the ledger: their keys would be freed, and could run twice.")
	}
	return cli.PrintTable(a.Stderr, lines...)
}

// maxMissesShownPerRoute is how many missed requests are printed for each route.
const maxMissesShownPerRoute = 10

func printRequestsMissingFromLedger(a *cli.App, log string, misses []reconcile.Miss) error {
	if len(misses) == 0 {
		return nil
	}
	fmt.Fprintf(a.Stderr, "\nrequests in %s that succeeded, and that the ledger lacks: %s\n",
		log, cli.FormatThousands(int64(len(misses))))
	lines := []string{"LINE\tROUTE\tCUSTOMER\tKEY"}
	shown := map[string]int{}
	for _, m := range misses {
		if shown[m.Route]++; shown[m.Route] <= maxMissesShownPerRoute {
			lines = append(lines, fmt.Sprintf("%d\t%s\t%s\t%s",
				m.Line, printableCell(m.Route), printableCell(m.Customer), printableCell(m.Key)))
		}
	}
	if more := len(misses) - (len(lines) - 1); more > 0 {
		lines = append(lines, "and "+cli.FormatThousands(int64(more))+" more")
	}
	return cli.PrintTable(a.Stderr, lines...)
}

func printableCell(text string) string {
	return cli.OrDash(cmdline.Printable(escapeTabsAndNewlines(text)))
}
