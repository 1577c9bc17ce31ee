package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/idem"
)

func (a *app) leaderCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "leader",
		Short:   "Show the leader, or transfer leadership",
		Example: "  onced leader show\n  onced leader move n2",
		Args:    cobra.ArbitraryArgs,
		RunE:    showHelpOrRejectSubcommand,
	}
	cmd.AddCommand(a.leaderShowCommand(), a.leaderMoveCommand())
	return cmd
}

func (a *app) leaderShowCommand() *cobra.Command {
	var client apiClient
	cmd := &cobra.Command{
		Use:     "show",
		Short:   "Print the id of the leader",
		Example: "  onced leader show",
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return a.showLeader(cmd, &client) },
	}
	cmd.Flags().SortFlags = false
	client.addFlags(cmd)
	return cmd
}

func (a *app) showLeader(cmd *cobra.Command, client *apiClient) error {
	r, err := client.do(cmd.Context(), a, "GET", "/v1/cluster", nil, 0)
	if err != nil {
		return a.explainCallError(err, errorHintSubject{verb: "leader"}, client.out)
	}
	var status idem.ClusterStatus
	if err := unmarshalResponse(r, &status); err != nil {
		return err
	}
	if status.Leader == nil {
		return &exitError{exitUnavailable, "the cluster has no leader", "see which nodes are missing: onced node ls"}
	}
	if client.out.json {
		return a.printJSON(map[string]any{"leader": *status.Leader, "term": status.Term})
	}
	_, err = fmt.Fprintln(a.stdout, *status.Leader)
	return err
}

func (a *app) leaderMoveCommand() *cobra.Command {
	var client apiClient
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
			body, err := marshalBody(map[string]string{"to": to})
			if err != nil {
				return err
			}

			// One node only: a move that has failed would fail again, and writes wait during each.
			knowsLeader, _, err := a.findNodeThatKnowsLeader(cmd.Context(), &client)
			if err != nil {
				return a.explainCallError(err, errorHintSubject{verb: "leader"}, client.out)
			}
			singleNode := *knowsLeader
			singleNode.endpointList, _, _ = strings.Cut(knowsLeader.endpointList, ",")
			if _, err := singleNode.do(cmd.Context(), a, "POST", "/v1/cluster/leader", body, 0); err != nil {
				return a.explainCallError(err, errorHintSubject{verb: "leader move"}, client.out)
			}
			return a.showLeader(cmd, knowsLeader)
		},
	}

	cmd.Flags().SortFlags = false
	client.addFlags(cmd)
	return cmd
}
