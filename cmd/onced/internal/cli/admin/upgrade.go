package admin

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/idem"
)

func upgradeCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "upgrade",
		Short: "Show, finish or hold a rolling upgrade",
		Long: `Upgrade one node at a time. Until the upgrade is finished you can roll back the same
way; the new version's features become available after that. An upgrade finishes
automatically once every node has run the new version for 24 hours.`,
		Example: "  onced upgrade status\n  onced upgrade finish",
		Args:    cobra.ArbitraryArgs,
		RunE:    cli.ShowHelpOrRejectSubcommand,
	}
	cmd.AddCommand(
		upgradeSubcommand(a, "status", "Show the active feature level, and what blocks the next one"),
		upgradeSubcommand(a, "finish", "Finish the upgrade now; the previous version cannot start afterwards"),
		upgradeSubcommand(a, "hold", "Do not finish automatically: wait for `onced upgrade finish`"),
	)
	return cmd
}

// upgradeSubcommand returns the command status, finish or hold. All three print the
// state of the upgrade.
func upgradeSubcommand(a *cli.App, verb, short string) *cobra.Command {
	var client cli.APIClient
	var reason, actor string
	cmd := &cobra.Command{
		Use:     verb,
		Short:   short,
		Example: "  onced upgrade " + verb,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			method, path, body := "GET", "/v1/cluster", []byte(nil)
			if verb != "status" {
				var err error
				method, path = "POST", "/v1/cluster/upgrade"
				if body, err = cli.MarshalBody(struct {
					Action string `json:"action"`
					Reason string `json:"reason,omitzero"`
					Actor  string `json:"actor,omitzero"`
				}{verb, reason, actor}); err != nil {
					return err
				}
			}
			r, err := client.Do(cmd.Context(), a, method, path, body, 0)
			if err != nil {
				return a.ExplainCallError(err, cli.ErrorHintSubject{Verb: "upgrade " + verb}, client.Out)
			}

			var status idem.ClusterStatus
			into := any(&status.Upgrade)
			if verb == "status" {
				into = &status
			}
			if err := cli.UnmarshalResponse(r, into); err != nil {
				return err
			}

			if client.Out.JSON {
				return a.PrintJSON(status.Upgrade)
			}
			_, err = fmt.Fprintln(a.Stdout, upgradeStatusLine(status.Upgrade))
			return err
		},
	}

	cmd.Flags().SortFlags = false
	if verb != "status" {
		cmd.Flags().StringVar(&reason, "reason", "", "reason, for the audit trail")
		cmd.Flags().StringVar(&actor, "actor", "", "your name, for the audit trail")
	}
	client.AddFlags(cmd)
	return cmd
}

// upgradeStatusLine returns the state of the upgrade in one line, with what to do next.
func upgradeStatusLine(u idem.Upgrade) string {
	line := fmt.Sprintf("feature level %d active", u.Active)
	if u.Possible > u.Active {
		line += fmt.Sprintf(", %d possible", u.Possible)
	}
	if u.Detail != "" {
		line += ": " + u.Detail
	}
	if u.RisesAt != "" {
		line += ". The level rises by itself at " + u.RisesAt
	}
	if u.Held {
		line += " (held)"
	}
	return line
}
