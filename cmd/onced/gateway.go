package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/gatewayserver"
	"github.com/onced/onced/cmd/onced/internal/listen"
	"github.com/onced/onced/internal/fsguard"
)

// gatewaySettings returns the flags of the gateway's options.
func gatewaySettings() (settings []setting) {
	for _, f := range gatewayserver.Flags() {
		settings = append(settings, setting{name: f.Name, value: f.Default, usage: f.Usage})
	}
	return settings
}

func (a *app) gatewayCommand() *cobra.Command {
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
SIGHUP reloads that file; if it is invalid, the error is logged and the old routes
stay. On SIGTERM, /readyz returns 503 for --drain-delay, then unguarded streams are
closed, other requests get the time that their routes allow, and it exits 0.`,
		Example: `  onced gateway --upstream http://127.0.0.1:8080 --namespace shop
  onced gateway --upstream http://127.0.0.1:8080 --preset trading-webhook --namespace trading
  onced gateway --upstream http://127.0.0.1:8080 --preset stripe-webhook --secret-file stripe.secret --namespace stripe
  onced gateway --upstream http://127.0.0.1:8080 --key header:Idempotency-Key,body:/id --on-duplicate wait --namespace shop
  onced gateway --config gateway.toml`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return gatewayError(unlessStopped(a.runGateway(cmd, configFile)))
		},
	}
	addSettingFlags(cmd, gatewaySettings())
	cmd.Flags().StringVar(&configFile, "config", "", "TOML file with the same keys as the flags, and [[routes]]")
	return cmd
}

func (a *app) runGateway(cmd *cobra.Command, configFile string) error {
	values, warnings, err := loadSettings(cmd, gatewaySettings(), "", a.environ)
	if err != nil {
		return err
	}
	source := gatewayserver.Source{
		File: configFile, Values: values, Token: a.clientToken,
		Said:    func(name string) bool { return cmd.Flags().Changed(name) || a.getenv(envName(name)) != "" },
		Nearest: nearest,
	}
	names := strings.TrimPrefix(configFile+" or a secret-file", " or ")
	c, err := fsguard.Await(cmd.Context(), names, a.startWaits, func() (*gatewayserver.Config, error) { return gatewayserver.Load(source) })
	if err != nil {
		return err
	}
	logger := newLogger(a.stderr, c.LogLevel, c.LogJSON)
	c.DroppedLines = a.reportDrops(logger)
	for _, w := range warnings {
		logger.Warn(w)
	}
	return gatewayserver.Serve(cmd.Context(), c, logger, func(summary string) {
		fmt.Fprintf(a.stdout, "onced %s: %s\n", buildVersion(), summary)
	})
}

// gatewayError gives an error of the gateway its exit code and hint.
func gatewayError(err error) error {
	if e, ok := errors.AsType[*gatewayserver.ConfigError](err); ok {
		return &exitError{exitRefused, e.Message, e.Hint}
	}
	if e, ok := errors.AsType[*listen.Error](err); ok {
		return listenExit(e)
	}
	if _, ok := errors.AsType[*exitError](err); ok || err == nil {
		return err
	}
	return &exitError{exitInternal, err.Error(), ""}
}
