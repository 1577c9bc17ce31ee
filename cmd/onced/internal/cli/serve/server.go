package serve

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/settings"
	"github.com/onced/onced/cmd/onced/internal/server"
	"github.com/onced/onced/internal/fsguard"
	"github.com/onced/onced/internal/fsowner"
)

// ServerCommand returns the command server.
func ServerCommand(a *cli.App) *cobra.Command {
	var configFile string
	cmd := &cobra.Command{
		Use:   "server",
		Short: "Run a cluster node",
		Long: `Run one node of a cluster. Give every node the same --cluster. Without it, the node
forms a single-node cluster.

Each flag can also be an environment variable (--node-id: ONCED_NODE_ID) or a key in
the TOML file of --config (node-id = "n1"). Flags override the environment, and the
environment overrides the file. If the installed systemd unit runs that file, every
command uses the unit's directories, /var/lib/onced and /var/lib/onced-backups.

On SIGTERM or SIGINT the node shuts down gracefully. /readyz returns 503 for
--drain-delay while it keeps serving, so that load balancers move away. Then it
finishes running requests, transfers leadership and exits 0. A second signal exits
at once. SIGHUP does nothing: new certificates and encryption keys are read without it.
Exit codes: 70 halted (corrupt data, an unknown log entry or diverged state), 71 the
disk is unresponsive, 78 refused to start.`,
		Example: `  onced server --data-dir ./data

  # three nodes on one machine, each in its own terminal
  C=n1=127.0.0.1:4748,n2=127.0.0.1:4758,n3=127.0.0.1:4768
  onced server --node-id n1 --data-dir ./n1 --http-addr 127.0.0.1:4747 --peer-addr 127.0.0.1:4748 --cluster $C
  onced server --node-id n2 --data-dir ./n2 --http-addr 127.0.0.1:4757 --peer-addr 127.0.0.1:4758 --cluster $C
  onced server --node-id n3 --data-dir ./n3 --http-addr 127.0.0.1:4767 --peer-addr 127.0.0.1:4768 --cluster $C`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if configFile == "" {
				configFile = a.Getenv("ONCED_CONFIG")
			}
			var warnings []string
			c, err := fsguard.Await(cmd.Context(), cmp.Or(configFile, "a path in the settings"),
				func(err error) { reportSlowFileAtStart(a, err) }, func() (c server.Config, err error) {
					c, warnings, err = settings.LoadNodeConfig(a, cmd, configFile)
					return c, err
				})
			if err != nil {
				return ignoreCanceled(err)
			}

			logger := NewLogger(a.Stderr, c.LogLevel, c.LogJSON)
			fsowner.SetWarnFunc(func(text string) { logger.Warn(text) })
			c.DroppedLines = a.ReportDroppedLogLines(logger)
			for _, w := range warnings {
				logger.Warn(w)
			}

			c.Wall, c.Uptime, c.PortPatience = server.WallClock(), server.UptimeClock(), a.PortWaitTimeout
			server.TuneProcess(cmd.Context())
			if err = server.Run(cmd.Context(), c, a.Stdout, logger); err != nil && cli.AsExitError(err) == nil {
				return nodeHaltExitError(c.NodeID, err)
			}
			return err
		},
	}

	settings.AddFlags(cmd, server.Settings)
	settings.AddConfigFlag(cmd, &configFile)
	return cmd
}

// reportSlowFileAtStart reports a file whose read hangs. It writes to stderr, because the settings
// of the log are not known yet.
func reportSlowFileAtStart(a *cli.App, err error) {
	fmt.Fprintf(a.Stderr, "the start waits for a file: %v\n", err)
}

// ignoreCanceled returns err, or nil if it only says that a signal has stopped the process.
func ignoreCanceled(err error) error {
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

func NewLogger(w io.Writer, level slog.Leveler, asJSON bool) *slog.Logger {
	options := &slog.HandlerOptions{Level: level}
	if asJSON {
		return slog.New(slog.NewJSONHandler(w, options))
	}
	return slog.New(slog.NewTextHandler(w, options))
}

// nodeHaltExitError converts the reason why a node cannot start or continue into the error that
// ends the process.
func nodeHaltExitError(nodeID string, err error) error {
	msg := nodeID + ": " + err.Error()
	if halt, ok := errors.AsType[*cluster.HaltError](err); ok {
		return &cli.ExitError{Code: halt.ExitCode, Message: msg}
	}
	return &cli.ExitError{Code: cli.ExitInternal, Message: msg}
}
