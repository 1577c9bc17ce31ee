package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/gatewayserver"
	"github.com/onced/onced/internal/fsguard"
)

var gatewaySettings = []setting{
	{name: "listen", value: "127.0.0.1:4780", usage: "host:port to listen on"},
	{name: "admin-listen", value: "127.0.0.1:4781", usage: "host:port of /healthz, /readyz and /metrics"},
	{name: "tls-dir", usage: "directory with tls.crt and tls.key (or node.crt and node.key): callers are served with TLS only; changed files are used without a restart (default: plain text)"},
	{name: "upstream", usage: "base URL of the guarded service, such as http://127.0.0.1:8080 (required, here or for each route)"},
	{name: "upstreams", usage: "base URLs of several instances of the service, comma-separated; overrides --upstream"},
	{name: "connect-wait", usage: "how long a request that was not sent keeps trying to reach an instance; 5s suits deploys (default 0s: each instance once)"},
	{name: "upstream-idle", usage: "idle timeout of upstream connections; keep it below the service's own; 0s disables reuse (default 1s)"},
	{name: "upstream-ready", usage: "health check path, requested from each instance every second; without a 2xx the instance gets no new requests (default: none)"},
	{name: "upstream-ca-file", usage: "CA certificates for https:// upstreams, read again when they change (default: those of the system)"},
	{name: "upstream-client-cert", usage: "client certificate for https:// upstreams; its key is in the same file, or beside it in FILE.key"},
	{name: "endpoints", usage: "base URLs of nodes, comma-separated (default " + defaultEndpoint + ")"},
	{name: "lineage", usage: "refuse any cluster but the one with this lineage, as onced status shows it; any turns the check off (default: the first that responds)"},
	{name: "discovery", usage: "true (default: also use the addresses that the nodes advertise), or false: use only --endpoints, as behind a load balancer"},
	{name: "batching", usage: "true (default: concurrent requests share their calls to the cluster), or false: each call goes alone"},
	{name: "namespace", usage: "namespace of the keys; give each service its own, made by onced ns set (default: default, with a warning)"},
	{name: "preset", usage: "stripe-webhook, github-webhook, shopify-webhook, slack-webhook or standard-webhook: the signatures and event ids of that sender; webhook: another sender with one event in each delivery, whose signature the service checks; trading-webhook: the keys, soft failures and duplicates of a trading gateway"},
	{name: "secret-file", usage: "file with the signing secrets for a sender's --preset, one a line; read again on SIGHUP"},
	{name: "ignore-query", usage: "query parameters that may differ between the deliveries of a webhook, comma-separated; any other difference means another endpoint"},
	{name: "mode", usage: "enforce (default), or observe: every request passes, and the gateway counts and logs what it would have replayed or rejected"},
	{name: "caller", usage: "how to identify the caller: header:NAME (set by a trusted proxy), whoami:PATH#POINTER (asks the service), or none for a single tenant (default: the namespace's rule, or else credentials are compared)"},
	{name: "trusted-proxies", usage: "addresses and networks whose --caller header and forwarded scheme and host are trusted, comma-separated"},
	{name: "methods", usage: "guarded methods (default POST,PUT,PATCH,DELETE); others pass through"},
	{name: "key", usage: "where to read the idempotency key, in order: header:NAME, body:POINTER, query:NAME, join:SOURCE+SOURCE for a key of several fields, fingerprint:trade (default header:Idempotency-Key)"},
	{name: "key-required", usage: "true (default: no key is 400), or false: a request without a key passes"},
	{name: "keep-sent-key", usage: "true or false: whether an unsettled record shows operators the key as it was sent, where the stored key is a digest (default: true, unless the --caller header looks like a credential)"},
	{name: "ignore", usage: "fields of a JSON body that may differ between retries, such as /sentAt,/trace/*"},
	{name: "ttl", usage: "how long an outcome is replayed (default: the namespace's)"},
	{name: "soft-fail", usage: "field and value in a 2xx body that mean the request had no effect, such as /success=false"},
	{name: "on-duplicate", usage: "response to a duplicate: replay (default), reject with 409, or wait for the first request's response"},
	{name: "on-omitted", usage: "what a duplicate gets if the response was too large to record: replay (default: its status and an empty body), or refuse with 409 and the verdict"},
	{name: "upstream-timeout", usage: "timeout of an upstream request (default 30s); the lease is 10 s longer"},
	{name: "redrive-for", usage: "how long a caller's retry may resend an uncertain request; only for a service that deduplicates by effect id, and for longer than this (default 0s: never)"},
	{name: "effect-header", usage: "header that carries the effect id with --redrive-for (default Idempotency-Key, in place of the caller's key)"},
	{name: "probe", usage: "path at which the service reports the outcome of an uncertain key, such as /orders/by-key/{key}?customer={caller} (default: none; an operator resolves the key)"},
	{name: "probe-status", usage: "verdict for each status of a probe response, in addition to a verdict in its body, such as 200=committed,404=not_applied"},
	{name: "probe-final-after", usage: "how long after an interrupted request the service must still not know its key before the key is released (default: never)"},
	{name: "probe-header-file", usage: "file with headers for probe requests, such as Authorization: Bearer TOKEN; read for each probe"},
	{name: "probe-token-file", usage: "file with the API token (role operator) that the probe resolves keys with (default: the gateway's token)"},
	{name: "ca-file", usage: "CA certificates for https:// endpoints (default: the system's)"},
	{name: "client-cert", usage: "client certificate for the cluster; its private key is in the same file, or beside it in FILE.key"},
	{name: "token-file", usage: "file with the gateway's API token, reloaded when it changes (default: $ONCED_TOKEN)"},
	{name: "drain-delay", value: "1s", usage: "on shutdown, keep serving for this long while /readyz returns 503"},
	{name: "log-level", value: "info", usage: "log level: debug, info, warn or error"},
	{name: "log-format", value: "text", usage: "log format: text or json"},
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
	addSettingFlags(cmd, gatewaySettings)
	cmd.Flags().StringVar(&configFile, "config", "", "TOML file with the same keys as the flags, and [[routes]]")
	return cmd
}

func (a *app) runGateway(cmd *cobra.Command, configFile string) error {
	values, warnings, err := loadSettings(cmd, gatewaySettings, "", a.environ)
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
	if e, ok := errors.AsType[*gatewayserver.ListenError](err); ok {
		return busy(e.Flag, e.Address, e.Err)
	}
	if _, ok := errors.AsType[*exitError](err); ok || err == nil {
		return err
	}
	return &exitError{exitInternal, err.Error(), ""}
}
