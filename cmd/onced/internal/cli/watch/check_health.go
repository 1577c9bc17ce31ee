package watch

import (
	"context"
	"encoding/json/v2"
	"fmt"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
)

func checkCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check",
		Short: "Check the health of a node, for containers and scripts",
		Long: `Check the health of a node: exit code 0 if it is healthy, 3 if not.

live checks that the process is running. Restart a node only if this check fails.
ready checks that the node can serve requests. A node without a quorum is live but
not ready, and restarting it does not help.
stop checks that the cluster can do without a node, and has the usual exit codes.`,
		Example: "  onced check ready --endpoints http://127.0.0.1:4747\n  onced check live",
		Args:    cobra.ArbitraryArgs,
		RunE:    cli.ShowHelpOrRejectSubcommand,
	}
	cmd.AddCommand(
		healthCheckCommand(a, "ready", "/readyz?verbose", "Check that the node can serve requests."),
		healthCheckCommand(a, "live", "/healthz", "Check that the process is running."),
		checkSafeToStopCommand(a),
	)
	return cmd
}

func healthCheckCommand(a *cli.App, name, path, short string) *cobra.Command {
	var client cli.APIClient
	cmd := &cobra.Command{
		Use:   name,
		Short: short + " Exit code 0 or 3",
		Long: short + ` Exit code 0 or 3. With several endpoints, all of them must
pass: to check one node, give only its endpoint.`,
		Example: "  onced check " + name + " --endpoints http://127.0.0.1:4747\n" +
			"  HEALTHCHECK CMD [\"onced\", \"check\", \"" + name + "\"]",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			caller, err := client.NewCaller(a)
			if err != nil {
				return err
			}

			results := make([]healthCheckResult, len(caller.Endpoints))
			firstFailure := ""
			for i, e := range caller.Endpoints {
				results[i] = checkNodeHealth(cmd.Context(), caller, e, path)
				if !results[i].OK && firstFailure == "" {
					firstFailure = e + ": " + results[i].Detail
				}
			}

			if client.Out.JSON {
				if err := a.PrintJSON(struct {
					Nodes []healthCheckResult `json:"nodes"`
				}{results}); err != nil {
					return err
				}
			} else {
				printHealthChecks(a, name, results)
			}
			if firstFailure != "" {
				return cli.NewExitError(cli.ExitUnavailable, firstFailure, "")
			}
			return nil
		},
	}

	cmd.Flags().SortFlags = false
	client.AddFlags(cmd)
	return cmd
}

// healthCheckResult is the health of one node.
type healthCheckResult struct {
	Endpoint string       `json:"endpoint"`
	OK       bool         `json:"ok"`
	Detail   string       `json:"detail,omitempty"`
	Checks   []idem.Check `json:"checks,omitempty"`
}

// checkNodeHealth asks one node for its health, once.
func checkNodeHealth(ctx context.Context, caller apicall.SinglePassCaller, endpoint, path string) healthCheckResult {
	result := healthCheckResult{Endpoint: endpoint}
	r, err := caller.SendTo(ctx, endpoint, &apicall.Request{Method: "GET", Path: path})
	brief, _, verbose := strings.Cut(path, "?")
	if err == nil && verbose && (r.Status == http.StatusUnauthorized || r.Status == http.StatusForbidden) {
		r, err = caller.SendTo(ctx, endpoint, &apicall.Request{Method: "GET", Path: brief}) // the short form needs no credentials
	}
	if err != nil {
		result.Detail = fmt.Sprintf("no response: %v", cli.RootCause(err))
		return result
	}
	var body struct {
		Status string       `json:"status"`
		Reason string       `json:"reason"`
		Checks []idem.Check `json:"checks"`
	}
	if err := json.Unmarshal(r.Body, &body); err != nil || body.Status == "" || !r.HasNodeID() {
		result.Detail = fmt.Sprintf("status %d, and the response is not from an onced node", r.Status)
		return result
	}
	result.OK, result.Detail, result.Checks = r.Status == http.StatusOK, body.Reason, body.Checks
	if !result.OK && result.Detail == "" {
		result.Detail = fmt.Sprintf("returned %d", r.Status)
	}
	return result
}

func printHealthChecks(a *cli.App, name string, results []healthCheckResult) {
	for _, r := range results {
		state := name
		if !r.OK {
			state = "not " + name
		}
		lines := []string{r.Endpoint + "\t" + state}
		for _, c := range r.Checks {
			line := "  " + c.Name + "\tok"
			if !c.OK {
				line = "  " + c.Name + "\tNO: " + strings.TrimSpace(c.Detail)
			}
			lines = append(lines, line)
		}
		cli.PrintTable(a.Stdout, lines...)
	}
}
