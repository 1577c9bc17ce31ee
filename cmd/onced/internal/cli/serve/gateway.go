package serve

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/settings"
	"github.com/onced/onced/cmd/onced/internal/gatewayserver"
	"github.com/onced/onced/cmd/onced/internal/listen"
	"github.com/onced/onced/cmd/onced/internal/server"
	"github.com/onced/onced/cmd/onced/internal/systemdunit"
)

// GatewaySettings returns the flags of the gateway's options.
func GatewaySettings() (settings []server.Setting) {
	for _, group := range gatewayserver.FlagGroups() {
		for _, f := range group.Flags {
			settings = append(settings, server.Setting{Name: f.Name, Default: f.Default, Usage: f.Usage, IsBool: f.IsSwitch})
		}
	}
	return settings
}

// printGatewayUsage prints what cobra would, with the flags in their groups.
func printGatewayUsage(cmd *cobra.Command) error {
	text := fmt.Sprintf("Usage:\n  %s\n  %s [command]\n\nExamples:\n%s\n\nAvailable Commands:\n",
		cmd.UseLine(), cmd.CommandPath(), cmd.Example)
	for _, sub := range cmd.Commands() {
		text += fmt.Sprintf("  %s  %s\n", sub.Name(), sub.Short)
	}

	for i, group := range gatewayserver.FlagGroups() {
		section := pflag.NewFlagSet(group.Title, pflag.ContinueOnError)
		section.SortFlags = false
		for _, f := range group.Flags {
			section.AddFlag(cmd.Flag(f.Name))
		}
		if i == 0 {
			cmd.InitDefaultHelpFlag()
			section.AddFlag(cmd.Flag("config"))
			section.AddFlag(cmd.Flag("help"))
		}
		text += "\n" + group.Title + ":\n" + section.FlagUsages()
	}
	_, err := fmt.Fprint(cmd.OutOrStderr(), text)
	return err
}

// acceptOnlyPreserveHostArg refuses all arguments but the value in "--preserve-host false". The flag needs no
// value, but the gateway's other flags for true and false are written that way.
func acceptOnlyPreserveHostArg(cmd *cobra.Command, args []string) error {
	host := cmd.Flag("preserve-host")
	if len(args) == 1 && (args[0] == "true" || args[0] == "false") && host.Changed && host.Value.String() == "true" {
		return host.Value.Set(args[0])
	}
	return cobra.NoArgs(cmd, args)
}

// GatewayCommand returns the command gateway, without its subcommands.
func GatewayCommand(a *cli.App) *cobra.Command {
	var configFile string
	cmd := &cobra.Command{
		Use:   "gateway",
		Short: "Run a reverse proxy that makes an HTTP service idempotent",
		Long: `Run a reverse proxy that makes an HTTP service idempotent. A request with an
idempotency key takes effect once, and its retries get the first response. The
service needs no change.

If the cluster is unavailable, the response is 503 and the service is not called.
A timeout or a broken connection after the request was sent leaves the key
uncertain. The request is not sent again until the key is resolved: by an operator
with onced resolve, or by asking the service at --probe.

The flags configure one route. For several, give --config a TOML file with [[routes]].
Some settings, such as status, credentials and record, exist only in that file.
SIGHUP reloads that file, and onced config reload also reports the result. The old
routes stay if the file is invalid, or if a retry could run again under it: because of
another key, namespace or lineage, a lost action-header, or requests that are no longer
guarded. With --state-dir, a start refuses the same files, and serves the last accepted one.

On SIGTERM, /readyz returns 503 for --drain-delay, then unguarded streams are
closed, other requests get the time that their routes allow, and it exits 0.`,
		Example: `  onced gateway --upstream http://127.0.0.1:8080 --namespace shop
  onced gateway --upstream http://127.0.0.1:8080 --preset trading-webhook --namespace trading
  onced gateway --upstream http://127.0.0.1:8080 --preset stripe-webhook --secret-file stripe.secret --namespace stripe
  onced gateway --upstream http://127.0.0.1:8080 --key header:Idempotency-Key,body:/id --on-duplicate wait --namespace shop
  onced gateway --upstream http://shop.internal:8080 --preserve-host --namespace shop
  onced gateway --config gateway.toml`,
		Args: acceptOnlyPreserveHostArg,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return GatewayExitError(ignoreCanceled(runGateway(a, cmd, configFile)))
		},
	}
	settings.AddFlags(cmd, GatewaySettings())
	cmd.Flags().StringVar(&configFile, "config", "", "TOML file with the same keys as the flags, and [[routes]]")
	cmd.SetUsageFunc(printGatewayUsage)
	return cmd
}

// GatewayConfigSource returns the flags of cmd, the environment and the name of the file, which is not opened yet.
func GatewayConfigSource(a *cli.App, cmd *cobra.Command, configFile string) (source gatewayserver.Source, warnings []string, err error) {
	values, warnings, err := settings.Load(cmd, GatewaySettings(), "", a.Environ)
	return gatewayserver.Source{
		File: configFile, Values: values, Token: a.APITokenClientOption,
		IsSet: func(name string) bool {
			return cmd.Flags().Changed(name) || a.Getenv(settings.EnvVariableName(name)) != ""
		},
		Nearest: cli.SuggestSpelling,
	}, warnings, err
}

// reportStartToSystemd lets systemctl start succeed. A gateway does that once it serves, and also when it
// begins to wait for a file or an address: systemd would otherwise hold up the boot, and then kill it.
func reportStartToSystemd(a *cli.App, status string) {
	if err := systemdunit.NotifyReady(a.Getenv("NOTIFY_SOCKET"), status); err != nil {
		fmt.Fprintf(a.Stderr, "warning: the start cannot be reported to systemd: %v\n", err)
	}
}

func runGateway(a *cli.App, cmd *cobra.Command, configFile string) error {
	source, warnings, err := GatewayConfigSource(a, cmd, configFile)
	if err != nil {
		return err
	}

	reported := ""
	return gatewayserver.Run(cmd.Context(), source, gatewayserver.StartHooks{
		WaitsForFile: func(err error) {
			reportSlowFileAtStart(a, err)
			reportStartToSystemd(a, err.Error())
		},
		Prepare: func(c *gatewayserver.Config) *slog.Logger {
			logger := NewLogger(a.Stderr, c.LogLevel, c.LogJSON)
			c.DroppedLines = a.ReportDroppedLogLines(logger)
			c.StartWaits = func(status string) { reportStartToSystemd(a, status) }
			for _, w := range warnings {
				logger.Warn(w)
			}
			return logger
		},
		Started: func(summary string) { fmt.Fprintf(a.Stdout, "onced %s: %s\n", cli.BuildVersion(), summary) },
		Refused: func(reason error) {
			status := "serving"
			if reason != nil {
				status = systemdunit.RefusedFileStatus + reason.Error()
			}
			if status != reported {
				reported = status
				reportStartToSystemd(a, status)
			}
		},
	})
}

// GatewayExitError adds the exit code and the hint to an error of the gateway.
func GatewayExitError(err error) error {
	if e, ok := errors.AsType[*gatewayserver.ConfigError](err); ok {
		return cli.NewExitError(cli.ExitRefused, e.Message, e.Hint)
	}
	if e, ok := errors.AsType[*listen.Error](err); ok {
		return cli.ListenExitError(e)
	}
	if _, ok := errors.AsType[*cli.ExitError](err); ok || err == nil {
		return err
	}
	return cli.NewExitError(cli.ExitInternal, err.Error(), "")
}
