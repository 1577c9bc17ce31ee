package admin

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/idem"
)

func leaderCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "leader",
		Short:   "Show the leader, or transfer leadership",
		Example: "  onced leader show\n  onced leader move n2",
		Args:    cobra.ArbitraryArgs,
		RunE:    cli.ShowHelpOrRejectSubcommand,
	}
	cmd.AddCommand(leaderShowCommand(a), leaderMoveCommand(a))
	return cmd
}

func leaderShowCommand(a *cli.App) *cobra.Command {
	var client cli.APIClient
	cmd := &cobra.Command{
		Use:     "show",
		Short:   "Print the id of the leader",
		Example: "  onced leader show",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := showLeader(a, cmd, &client)
			return err
		},
	}
	cmd.Flags().SortFlags = false
	client.AddFlags(cmd)
	return cmd
}

// showLeader prints the leader, and returns the status that names it.
func showLeader(a *cli.App, cmd *cobra.Command, client *cli.APIClient) (*idem.ClusterStatus, error) {
	r, err := client.Do(cmd.Context(), a, "GET", "/v1/cluster", nil, 0)
	if err != nil {
		return nil, a.ExplainCallError(err, cli.ErrorHintSubject{Verb: "leader"}, client.Out)
	}
	var status idem.ClusterStatus
	if err := cli.UnmarshalResponse(r, &status); err != nil {
		return nil, err
	}
	if status.Leader == nil {
		return nil, cli.NewExitError(cli.ExitUnavailable, "the cluster has no leader", "see which nodes are missing: onced node ls")
	}
	if client.Out.JSON {
		return &status, a.PrintJSON(map[string]any{"leader": *status.Leader, "term": status.Term})
	}
	_, err = fmt.Fprintln(a.Stdout, *status.Leader)
	return &status, err
}

// leaderWillHandOver reports whether the leader has the setting avoid-leading, and another voter may lack it.
func leaderWillHandOver(s *idem.ClusterStatus) bool {
	return slices.ContainsFunc(s.Nodes, func(n idem.NodeStatus) bool { return n.ID == *s.Leader && n.AvoidsLeading }) &&
		slices.ContainsFunc(s.Nodes, func(n idem.NodeStatus) bool { return n.Voter && !n.AvoidsLeading })
}

func leaderMoveCommand(a *cli.App) *cobra.Command {
	var client cli.APIClient
	cmd := &cobra.Command{
		Use:     "move [NODE]",
		Short:   "Transfer leadership to NODE, or to the best candidate",
		Example: "  onced leader move\n  onced leader move n2",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			to := ""
			if len(args) > 0 {
				to = args[0]
			}
			body, err := cli.MarshalBody(map[string]string{"to": to})
			if err != nil {
				return err
			}

			// One node only: a move that has failed would fail again, and writes wait during each.
			knowsLeader, _, err := a.FindNodeThatKnowsLeader(cmd.Context(), &client)
			if err != nil {
				return a.ExplainCallError(err, cli.ErrorHintSubject{Verb: "leader"}, client.Out)
			}
			singleNode := *knowsLeader
			singleNode.EndpointList, _, _ = strings.Cut(knowsLeader.EndpointList, ",")
			if _, err := singleNode.Do(cmd.Context(), a, "POST", "/v1/cluster/leader", body, 0); err != nil {
				return a.ExplainCallError(err, cli.ErrorHintSubject{Verb: "leader move"}, client.Out)
			}

			status, err := showLeader(a, cmd, knowsLeader)
			if err == nil && leaderWillHandOver(status) {
				fmt.Fprintf(a.Stderr, "%s has the setting avoid-leading, so leadership will return to a voter without it, "+
					"unless %[1]s restarts without the setting. That takes a minute, or up to ten if each such voter has just led.\n", *status.Leader)
			}
			return err
		},
	}

	cmd.Flags().SortFlags = false
	client.AddFlags(cmd)
	return cmd
}
