package serve

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/settings"
	"github.com/onced/onced/cmd/onced/internal/gatewayserver"
	"github.com/onced/onced/internal/timeouts"
)

func configReloadCommand(a *cli.App) *cobra.Command {
	var (
		socket  string
		timeout time.Duration
	)
	cmd := &cobra.Command{
		Use:   "reload",
		Short: "Make a running gateway read its file again, and report the result",
		Long: `Make a running gateway read its file again, as SIGHUP does, and report its response.
Exit code 78: it has refused the file, and keeps its old routes. Exit code 3: it has not
responded. The gateway needs the same --reload-socket.

Under systemd, run systemctl reload onced-gateway, which calls this command.`,
		Example: "  onced config reload --reload-socket /run/onced-gateway/reload.sock",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if timeout <= 0 {
				return cli.UsageErrorf("--timeout %s: use a duration above zero", timeout)
			}
			ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
			defer cancel()
			return reloadGateway(ctx, a, cmp.Or(socket, a.Getenv(settings.EnvVariableName("reload-socket"))))
		},
	}

	cmd.Flags().StringVar(&socket, "reload-socket", "", "Unix socket of the gateway (default $ONCED_RELOAD_SOCKET)")
	cmd.Flags().DurationVar(&timeout, "timeout", timeouts.Of(30*time.Second), "how long to wait for the gateway")
	return cmd
}

func reloadGateway(ctx context.Context, a *cli.App, socket string) error {
	if socket == "" {
		return cli.UsageErrorf("--reload-socket is required; under systemd, run: systemctl reload onced-gateway")
	}

	result, err := gatewayserver.Reload(ctx, socket)
	switch {
	case err != nil && ctx.Err() != nil:
		return cli.NewExitError(
			cli.ExitUnavailable, "the gateway has not finished the reload, and keeps its old routes until it does",
			"its log says which file it waits for, and how the reload ends",
		)
	case err != nil:
		return cli.NewExitError(
			cli.ExitUnavailable, fmt.Sprintf("no gateway responds at %s: %v", socket, cli.RootCause(err)),
			"if the gateway still waits to start, or was started without this socket, restart it; only its user and root may reload it",
		)
	case result.Refusal != "":
		return cli.NewExitError(cli.ExitRefused, "reload refused, the old routes stay: "+result.Refusal, result.Hint)
	}

	if result.Warning != "" {
		fmt.Fprintln(a.Stderr, "warning:", result.Warning)
	}
	_, err = fmt.Fprintln(a.Stdout, "reloaded:", result.Routes)
	return err
}
