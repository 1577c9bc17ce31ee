package main

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/onced/onced/internal/gatewayserver"
)

var gatewaySettings = []setting{
	{name: "listen", value: "127.0.0.1:4780", usage: "host:port to serve callers on"},
	{name: "admin-listen", value: "127.0.0.1:4781", usage: "host:port of /healthz, /readyz and /metrics"},
	{name: "tls-dir", usage: "directory with tls.crt and tls.key (or node.crt and node.key): callers are served with TLS only; changed files are used without a restart (default: plain text)"},
	{name: "upstream", usage: "base URL of the service that is guarded, as in http://127.0.0.1:8080 (required, here or for each route)"},
	{name: "upstreams", usage: "base URLs of several instances of the service, comma-separated; it wins over --upstream"},
	{name: "connect-wait", usage: "how long a request that was not sent keeps trying to reach an instance; 5s suits deploys (default 0s: each instance once)"},
	{name: "upstream-idle", usage: "how long an unused connection is kept, shorter than the service keeps it; 0s reuses none (default 1s)"},
	{name: "upstream-ready", usage: "path that each instance is asked for every second; without a 2xx it gets no new requests (default: none)"},
	{name: "upstream-ca-file", usage: "CA certificates for https:// upstreams, read again when they change (default: those of the system)"},
	{name: "upstream-client-cert", usage: "client certificate for https:// upstreams; its key is in the same file, or beside it in FILE.key"},
	{name: "endpoints", usage: "base URLs of nodes, comma-separated (default " + defaultEndpoint + ")"},
	{name: "lineage", usage: "refuse any cluster but the one with this lineage, as onced status shows it; any turns the check off (default: the first that responds)"},
	{name: "discovery", usage: "true (default: also use the addresses that the nodes advertise), or false: use only --endpoints, as behind a load balancer"},
	{name: "batching", usage: "true (default: concurrent requests share their calls to the cluster), or false: each call goes alone"},
	{name: "namespace", usage: "namespace of the keys (default: default)"},
	{name: "preset", usage: "stripe-webhook, github-webhook, shopify-webhook, slack-webhook or standard-webhook: the signatures and event ids of that sender; trading-webhook: the keys, soft failures and duplicates of a trading gateway"},
	{name: "secret-file", usage: "file with the signing secrets for a sender's --preset, one a line; read again on SIGHUP"},
	{name: "ignore-query", usage: "query parameters that may differ between the deliveries of a webhook, comma-separated; any other difference means another endpoint"},
	{name: "mode", usage: "enforce (default), or observe: every request passes, and the gateway counts and logs what it would have replayed or refused"},
	{name: "caller", usage: "who is asking: header:NAME as trusted proxies set it, whoami:PATH#POINTER as the service tells it, or none for one customer (default: what the namespace says, or else credentials are compared)"},
	{name: "trusted-proxies", usage: "addresses and networks whose --caller header and forwarded scheme and host are believed, comma-separated"},
	{name: "methods", usage: "guarded methods (default POST,PUT,PATCH,DELETE); others pass through"},
	{name: "key", usage: "where the key is, in order: header:NAME, body:POINTER, fingerprint:trade (default header:Idempotency-Key)"},
	{name: "key-required", usage: "true (default: no key is 400), or false: a request without a key passes"},
	{name: "ignore", usage: "members of a JSON body that may differ between retries, as in /sentAt,/trace/*"},
	{name: "ttl", usage: "how long an outcome is replayed (default: the namespace's)"},
	{name: "soft-fail", usage: "what in the body of a 2xx means that it did not happen, as in /success=false"},
	{name: "on-duplicate", usage: "what a duplicate is told: replay (default), reject with 409, or wait for the first one's answer"},
	{name: "on-omitted", usage: "what a duplicate gets if the response was too large to record: replay (default: its status and an empty body), or refuse with 409 and the verdict"},
	{name: "upstream-timeout", usage: "how long the upstream may take (default 30s); the lease is 10 s longer"},
	{name: "redrive-for", usage: "for how long a caller's retry sends an uncertain request again; only for a service that runs each effect id once, and remembers it for longer (default 0s: never)"},
	{name: "effect-header", usage: "header that carries the effect id with --redrive-for (default Idempotency-Key, in place of the caller's key)"},
	{name: "probe", usage: "where the service says what became of a key in doubt, as in /orders/by-key/{key}?customer={caller} (default: people find out)"},
	{name: "probe-status", usage: "what a status of its answer means, beyond the verdict in the body, as in 200=committed,404=not_applied"},
	{name: "probe-final-after", usage: "how long after a request broke off the service must still not know its key, to give it back (default: never)"},
	{name: "probe-header-file", usage: "file with the headers that the probe shows to the service, as in Authorization: Bearer TOKEN; read again each time"},
	{name: "probe-token-file", usage: "file with the token, of the role operator, by which the probe settles keys (default: that of the gateway)"},
	{name: "ca-file", usage: "certificates that vouch for the nodes of https:// endpoints (default: those of the system)"},
	{name: "client-cert", usage: "certificate to show them; its key is in the same file, or beside it in FILE.key"},
	{name: "token-file", usage: "file with the token that the gateway shows to the cluster, read again when it changes (default: $ONCED_TOKEN)"},
	{name: "drain-delay", value: "1s", usage: "at a stop, serve on for this long while /readyz answers 503"},
	{name: "log-level", value: "info", usage: "debug, info, warn or error"},
	{name: "log-format", value: "text", usage: "text or json"},
}

func (a *app) gatewayCommand() *cobra.Command {
	var configFile string
	cmd := &cobra.Command{
		Use:   "gateway",
		Short: "Guard an HTTP service: each request with a key has its effect once",
		Long: `Guard an HTTP service: each request with a key has its effect once, and whoever
sends it again is given the first answer. The service needs no change.

When the cluster does not decide, the answer is 503 and the service is not
called. A time-out or a broken connection after the request was sent leaves the
key uncertain: it is not sent again until somebody says what happened: a person,
with onced resolve, or the service itself, where --probe says how to ask it.

The flags are for one route; --config names a TOML file with [[routes]]. SIGHUP
reads that file again: a bad one is refused with its line, and the old rules
stay. SIGTERM: /readyz answers 503 for --drain-delay, then unguarded streams
are ended, other requests get the time that their routes allow, and it exits 0.`,
		Example: `  onced gateway --upstream http://127.0.0.1:8080
  onced gateway --upstream http://127.0.0.1:8080 --preset trading-webhook --namespace trading
  onced gateway --upstream http://127.0.0.1:8080 --preset stripe-webhook --secret-file stripe.secret --namespace stripe
  onced gateway --upstream http://127.0.0.1:8080 --key header:Idempotency-Key,body:/id --on-duplicate wait
  onced gateway --config gateway.toml`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return gatewayError(a.runGateway(cmd, configFile))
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
	c, err := gatewayserver.Load(gatewayserver.Source{
		File: configFile, Values: values, Token: a.clientToken,
		Said:    func(name string) bool { return cmd.Flags().Changed(name) || a.getenv(envName(name)) != "" },
		Nearest: nearest,
	})
	if err != nil {
		return err
	}
	logger := newLogger(a.stderr, c.LogLevel, c.LogJSON)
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
