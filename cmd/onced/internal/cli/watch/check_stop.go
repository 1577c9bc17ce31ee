package watch

import (
	"fmt"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
)

func checkSafeToStopCommand(a *cli.App) *cobra.Command {
	var client cli.APIClient
	cmd := &cobra.Command{
		Use:   "stop NODE",
		Short: "Check that the cluster can do without a node. It changes nothing",
		Long: `Check that the cluster keeps granting keys if a node stops. It changes nothing. The exit
code is 0 if the node may be stopped; otherwise the error says why not.

A node that does not count, because it is behind or its disk is nearly full, may be
stopped while the others can still commit.`,
		Example: "  onced check stop n2 && systemctl restart onced",
		Args:    cli.RequireOneNodeArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			r, err := client.Do(cmd.Context(), a, "GET", "/v1/cluster/maintenance?"+url.Values{"node": args}.Encode(), nil, 0)
			if err != nil {
				return a.ExplainCallError(err, cli.ErrorHintSubject{Verb: "check stop"}, client.Out)
			}
			if client.Out.JSON {
				return a.PrintRawResponse(r)
			}
			_, err = fmt.Fprintln(a.Stdout, args[0], "may be stopped")
			return err
		},
	}
	cmd.Flags().SortFlags = false
	client.AddFlags(cmd)
	return cmd
}
