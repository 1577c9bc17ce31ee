package admin

import (
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/httpapi"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/cmdline"
)

func tokenCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "token",
		Short: "Create, list, rotate and revoke API tokens",
		Long: `Manage API tokens. Each has a name, a role and a list of namespaces. Clients read it
from ONCED_TOKEN or --token-file. The cluster stores only its digest.

  read      read records and lists
  write     also reserve, commit, fail, release, extend, doubt, cancel
  operator  also resolve, and read the fencing tokens of uncertain keys
  admin     also manage policies, the audit trail and API tokens of its namespaces;
            with -n '*', everything`,
		Example: "  onced token add gateway-eu --role write -n payments,refunds\n" +
			"  onced token ls\n" +
			"  onced token rotate gateway-eu --overlap 24h\n" +
			"  onced token rm gateway-eu",
		Args: cobra.ArbitraryArgs,
		RunE: cli.ShowHelpOrRejectSubcommand,
	}
	cmd.AddCommand(tokenAddCommand(a), tokenLsCommand(a), tokenRotateCommand(a), tokenRmCommand(a))
	return cmd
}

func tokenAddCommand(a *cli.App) *cobra.Command {
	var (
		client     cli.APIClient
		role       string
		namespaces []string
	)
	cmd := &cobra.Command{
		Use:     "add NAME --role read|write|operator|admin -n NAMESPACE,...",
		Aliases: []string{"create"},
		Short:   "Create an API token; its secret is shown once (alias: create)",
		Example: `  onced token add gateway-eu --role write -n payments,refunds
  onced token add on-call --role operator -n '*'
  onced token add ci --role read -n default -o json | jq -r .secret`,
		Args: requireOneTokenNameArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			r, ok := fsm.RoleOf(role)
			namespaces = cmdline.List(strings.Join(namespaces, ","))
			switch {
			case role == "":
				return cli.NewExitError(cli.ExitUsage, "--role is required for "+args[0], "use --role read, write, operator or admin")
			case !ok:
				return cli.UsageErrorf("--role %s: use read, write, operator or admin", strconv.Quote(role))
			case len(namespaces) == 0:
				return cli.NewExitError(
					cli.ExitUsage,
					"-n is required for "+args[0],
					"name the namespaces, as in -n payments,refunds, or all: -n '*'",
				)
			}

			secret := httpapi.NewSecret(r)
			return registerAndPrintTokenSecret(a, cmd, &client, "add", args[0], "/v1/tokens", secret, map[string]any{
				"name": args[0], "role": role, "namespaces": namespaces, "secretHash": cli.HashSecretHex(secret),
			})
		},
	}

	cmd.Flags().SortFlags = false
	cmd.Flags().StringVar(&role, "role", "", "read, write, operator or admin")
	_ = cmd.RegisterFlagCompletionFunc("role",
		cobra.FixedCompletions([]string{"read", "write", "operator", "admin"}, cobra.ShellCompDirectiveNoFileComp))
	cmd.Flags().StringSliceVarP(&namespaces, "namespaces", "n", nil, "namespaces, comma-separated or in repeated flags, or '*' for all")
	client.AddFlags(cmd)
	return cmd
}

func tokenRotateCommand(a *cli.App) *cobra.Command {
	var (
		client  cli.APIClient
		overlap string
	)
	cmd := &cobra.Command{
		Use:   "rotate NAME",
		Short: "Rotate an API token; the old secret stays valid for --overlap",
		Long: `Rotate an API token. The old secret stays valid for --overlap, so that clients can
switch one by one. Clients that read it from a file switch automatically.

--overlap 0s invalidates the old secret at once, so clients fail until they have the new
one. To replace a leaked token without a failed call, see docs/security/access.md#an-api-token-has-leaked.`,
		Example: "  onced token rotate gateway-eu\n  onced token rotate gateway-eu --overlap 0s     # stop a thief at once",
		Args:    requireOneTokenNameArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			_, all, err := a.FetchAPITokens(cmd, &client)
			if err != nil {
				return err
			}
			var role fsm.Role // if the name is unknown, the cluster will say so
			for _, t := range all {
				if t.Name == args[0] {
					role, _ = fsm.RoleOf(t.Role)
				}
			}

			secret := httpapi.NewSecret(role)
			return registerAndPrintTokenSecret(a, cmd, &client, "rotate", args[0], tokenAPIPath(args[0])+"/rotate",
				secret, map[string]any{"overlap": overlap, "secretHash": cli.HashSecretHex(secret)})
		},
	}

	cmd.Flags().SortFlags = false
	cmd.Flags().StringVar(&overlap, "overlap", "24h", "how long the old secret stays valid")
	client.AddFlags(cmd)
	return cmd
}

// registerAndPrintTokenSecret sends the digest of secret to the cluster, and prints the secret. Because
// the secret is created here, the call can be repeated at another node, and nobody on
// the way sees the secret.
func registerAndPrintTokenSecret(
	a *cli.App, cmd *cobra.Command, client *cli.APIClient, verb, name, path, secret string, body any,
) error {
	b, err := cli.MarshalBody(body)
	if err != nil {
		return err
	}
	r, err := client.Do(cmd.Context(), a, "POST", path, b, 0)
	if err != nil {
		return a.ExplainCallError(err, cli.ErrorHintSubject{Verb: "token " + verb}, client.Out)
	}
	var t idem.Credential
	if err := cli.UnmarshalResponse(r, &t); err != nil {
		return err
	}

	a.LostOutputHint = "the new secret is lost; generate another: onced token rotate " + name + " --overlap 0s"
	if client.Out.JSON {
		t.Secret = secret
		return a.PrintJSON(&t)
	}

	if err := cli.PrintTable(a.Stdout, strings.Join([]string{t.Name, t.Role, strings.Join(t.Namespaces, ",")}, "\t")); err != nil {
		return err
	}
	_, err = fmt.Fprintf(a.Stdout, "%s      shown once: keep it now\n", secret)
	if err == nil && t.OlderEndsAt != "" {
		_, err = fmt.Fprintf(a.Stdout, "the old one is good until %s\n", t.OlderEndsAt)
	}
	return err
}

func tokenLsCommand(a *cli.App) *cobra.Command {
	var client cli.APIClient
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List API tokens, without their secrets",
		Example: "  onced token ls\n  onced token ls -o json | jq -r '.tokens[].name'",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			r, all, err := a.FetchAPITokens(cmd, &client)
			if err != nil {
				return err
			}
			if client.Out.JSON {
				return a.PrintRawResponse(r)
			}

			lines := []string{"NAME\tROLE\tNAMESPACES\tSECRETS\tMADE\tOLDER ENDS"}
			for _, t := range all {
				lines = append(lines, strings.Join([]string{
					t.Name, t.Role, strings.Join(t.Namespaces, ","), fmt.Sprint(t.Secrets),
					dateOfTimestamp(t.CreatedAt), cli.OrDash(t.OlderEndsAt),
				}, "\t"))
			}
			return cli.PrintTable(a.Stdout, lines...)
		},
	}

	cmd.Flags().SortFlags = false
	client.AddFlags(cmd)
	return cmd
}

func tokenRmCommand(a *cli.App) *cobra.Command {
	var client cli.APIClient
	cmd := &cobra.Command{
		Use:     "rm NAME",
		Aliases: []string{"remove", "revoke"},
		Short:   "Revoke an API token on all nodes at once (alias: revoke)",
		Example: "  onced token rm gateway-eu",
		Args:    requireOneTokenNameArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			if _, err := client.Do(cmd.Context(), a, "DELETE", tokenAPIPath(args[0]), nil, 0); err != nil {
				return a.ExplainCallError(err, cli.ErrorHintSubject{Verb: "token rm"}, client.Out)
			}
			if client.Out.JSON {
				return nil // the API responds with 204
			}
			_, err := fmt.Fprintf(a.Stdout, "removed  %s\n", args[0])
			return err
		},
	}
	cmd.Flags().SortFlags = false
	client.AddFlags(cmd)
	return cmd
}

func tokenAPIPath(name string) string { return "/v1/tokens/" + url.PathEscape(name) }

// dateOfTimestamp returns the date of a time from the API.
func dateOfTimestamp(stamp string) string {
	return cli.OrDash(stamp[:min(len(stamp), len("2006-01-02"))])
}

// requireOneTokenNameArg checks that the arguments are the name of one credential.
func requireOneTokenNameArg(_ *cobra.Command, args []string) error {
	switch len(args) {
	case 0:
		return cli.NewExitError(cli.ExitUsage, "which NAME?", "list them with: onced token ls")
	case 1:
		return nil
	}
	return cli.UsageErrorf("expected one NAME, got %d", len(args))
}
