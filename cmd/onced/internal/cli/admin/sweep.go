package admin

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
)

func sweepCommand(a *cli.App) *cobra.Command {
	var (
		client cli.APIClient
		limit  uint32
	)
	cmd := &cobra.Command{
		Use:   "sweep",
		Short: "Delete records that are past their retention now",
		Long: `Delete the records that are past their retention. The leader does this automatically;
run it by hand to free space under a quota sooner. Uncertain keys are never deleted.
A namespace that keeps its keys shrinks their records, which then count towards no quota.`,
		Example: "  onced sweep\n  onced sweep --limit 10000",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var body struct {
				Limit uint32 `json:"limit,omitzero"`
			}
			if cmd.Flags().Changed("limit") {
				if limit == 0 {
					return cli.UsageErrorf("--limit 0: use 1 or more")
				}
				body.Limit = limit
			}
			b, err := cli.MarshalBody(body)
			if err != nil {
				return err
			}

			r, err := client.Do(cmd.Context(), a, "POST", "/v1/sweep", b, 0)
			if err != nil {
				return a.ExplainCallError(err, cli.ErrorHintSubject{Verb: "sweep"}, client.Out)
			}
			if client.Out.JSON {
				return a.PrintRawResponse(r)
			}

			var swept struct {
				Removed int  `json:"removed"`
				Kept    int  `json:"kept"`
				More    bool `json:"more"`
			}
			if err := cli.UnmarshalResponse(r, &swept); err != nil {
				return err
			}

			lines := []string{"removed\t" + fmt.Sprint(swept.Removed)}
			if swept.Kept > 0 {
				lines = append(lines, "kept for ever\t"+fmt.Sprint(swept.Kept))
			}
			cli.PrintTable(a.Stdout, lines...)
			if swept.More {
				_, err = fmt.Fprintln(a.Stderr, "there is more: repeat, or --limit N (at most 10000)")
			}
			return err
		},
	}

	cmd.Flags().SortFlags = false
	cmd.Flags().Uint32Var(&limit, "limit", 0, "maximum number of records to delete (default 1000)")
	client.AddFlags(cmd)
	return cmd
}
