package setup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/client"
	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/serve"
	"github.com/onced/onced/cmd/onced/internal/clusterdir"
	"github.com/onced/onced/cmd/onced/internal/gatewayserver"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/httpapi"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
	"github.com/onced/onced/internal/cmdline"
	"github.com/onced/onced/internal/pki"
)

// gatewayInit is one run of onced gateway init.
type gatewayInit struct {
	app    *cli.App
	cmd    *cobra.Command
	client cli.APIClient

	dir, caller     string
	tokenNamespaces []string // beside the gateway's own
	gateway         clusterdir.Gateway
}

// GatewayInitCommand returns the command that serve.Commands puts below gateway.
func GatewayInitCommand(a *cli.App) *cobra.Command {
	g := &gatewayInit{app: a}
	g.cmd = &cobra.Command{
		Use:   "init NAME --namespace NAMESPACE --upstream URL",
		Short: "Generate a gateway's directory, with its own API token",
		Long: `Generate the directory of a gateway, for onced install. It has gateway.toml with the
cluster's endpoints and lineage, the CA certificate, and a new API token called NAME,
which has the role write in the namespace, or with --probe the role operator. Run this
as an admin of the cluster. For more gateways of one service, listen on 0.0.0.0, and
install the same directory on each machine.

A missing namespace is created, with the rule in --caller. An existing namespace is
never changed: the gateway follows its caller rule, and the command fails if the
gateway could not. An existing directory or API token with this name is refused.
If the command is interrupted, run it again.

A request that a restart of the service cuts off leaves its key uncertain. With
--upstream-ready you can drain the service first. With --probe the gateway asks the
service what happened, and sends it the secret header in the directory's probe.headers.
A wrong not_applied runs the work twice: see docs/run/deploy.md#prepare-your-service.

The gateway guards every POST, PUT, PATCH and DELETE. For routes and all other
settings, edit gateway.toml before you install the directory. A host runs one gateway:
for a second service, add routes to that gateway, or use another host.`,
		Example: `  onced gateway init shop-gateway --namespace shop --upstream http://127.0.0.1:8080
  onced gateway init shop-gateway --namespace shop --upstream http://127.0.0.1:8080 --upstream-ready /ready --probe '/outcome?key={key}' --probe-paths /orders --probe-final-after 2m
  onced gateway init shop-gateway --namespace shop --upstream http://127.0.0.1:8080 --token-namespaces stripe
  onced gateway init shop-gateway --namespace shop --upstream http://127.0.0.1:8080 --caller header:X-User-Id --trusted-proxies 10.0.0.0/24`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 {
				return cli.UsageErrorf("expected one NAME for the gateway's directory and API token, such as shop-gateway, got %d", len(args))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			g.gateway.Name = args[0]
			for _, list := range []*[]string{&g.gateway.Settings.TrustedProxies, &g.gateway.Probe.Paths, &g.tokenNamespaces} {
				*list = cmdline.List(strings.Join(*list, ","))
			}
			if g.gateway.Settings.UpstreamReady != "" {
				g.gateway.Settings.ConnectWait = "5s"
			}
			return g.run(cmd.Context())
		},
	}

	flags, settings := g.cmd.Flags(), &g.gateway.Settings
	flags.SortFlags = false
	flags.StringVarP(&settings.Namespace, "namespace", "n", "", "namespace of the keys; give each service its own (required)")
	flags.StringVar(&settings.Upstream, "upstream", "", "base URL of the guarded service, as the gateway's machine reaches it (required)")
	flags.StringVar(&settings.Listen, "listen", "127.0.0.1:4780", "host:port that the gateway listens on")
	flags.BoolVar(&settings.PreserveHost, "preserve-host", true,
		"send the caller's Host to the service; --preserve-host=false sends the upstream's; "+
			"required unless the upstream is an IP address or localhost")
	flags.StringVar(&settings.UpstreamReady, "upstream-ready", "",
		"path of the service's readiness check; while it fails, requests wait for up to 5 s, and are not sent")
	g.addProbeFlags()
	flags.StringSliceVar(&g.tokenNamespaces, "token-namespaces", nil,
		"further namespaces for the API token, as a webhook route needs, comma-separated; missing ones are created")
	flags.StringVar(&g.caller, "caller", "", "caller rule of a new namespace: header:NAME, whoami:PATH#POINTER or none")
	flags.StringSliceVar(&settings.TrustedProxies, "trusted-proxies", nil,
		"addresses and networks of the proxies that set a caller rule's header")
	flags.StringVar(&g.dir, "dir", "onced-cluster", "output directory of onced init; the gateway's directory is created in it")
	g.client.AddFlags(g.cmd)
	cmdline.RefuseSecondValue(g.cmd, "namespace", "name the API token's further namespaces in --token-namespaces")
	g.cmd.SetUsageFunc((&cobra.Command{}).UsageFunc()) // not that of onced gateway
	return g.cmd
}

// run makes every check before it changes the cluster.
func (g *gatewayInit) run(ctx context.Context) error {
	folder := clusterdir.Folder(g.dir)
	if err := g.checkArguments(folder); err != nil {
		return err
	}
	if err := g.readCluster(ctx); err != nil {
		return err
	}

	// The cluster takes the same secret again as a repeat of the call that added it.
	if g.gateway.Token = folder.UnfinishedGatewayToken(g.gateway.Name); g.gateway.Token == "" {
		if err := g.refuseTakenTokenName(); err != nil {
			return err
		}
		role, _ := fsm.RoleOf(g.tokenRole())
		g.gateway.Token = httpapi.NewSecret(role)
	}

	ns, err := g.fetchNamespace(ctx, g.gateway.Settings.Namespace)
	if err != nil {
		return err
	}
	if err := g.checkGatewayWouldStart(ctx, ns); err != nil {
		return err
	}
	missing, err := g.findMissingTokenNamespaces(ctx)
	if err != nil {
		return err
	}

	isNew := ns == nil
	dir, err := folder.AddGateway(g.gateway, func() (err error) {
		if isNew {
			if ns, err = g.createNamespace(ctx, g.gateway.Settings.Namespace, g.caller); err != nil {
				return err
			}
		}
		for _, name := range missing {
			if _, err := g.createNamespace(ctx, name, ""); err != nil {
				return err
			}
		}
		return g.registerToken(ctx)
	})
	if err != nil {
		return err
	}
	return g.printResult(dir, ns, isNew, missing)
}

func (g *gatewayInit) checkArguments(folder clusterdir.Folder) error {
	name, settings := g.gateway.Name, g.gateway.Settings
	switch {
	case idem.CheckNamespace(name) != nil: // the names of tokens follow the same rule
		return cli.UsageErrorf("NAME %s: use 1 to 63 of a-z, 0-9, '.', '_' and '-', and begin with a letter or digit", strconv.Quote(name))
	case settings.Namespace == "":
		return cli.UsageErrorf("--namespace is required: give each service its own, such as --namespace shop")
	case g.cmd.Flag("caller").Changed && g.caller == "":
		return cli.UsageErrorf("--caller is empty: name a rule, such as header:X-User-Id, or leave the flag out")
	}
	if err := idem.CheckNamespace(settings.Namespace); err != nil {
		return cli.UsageErrorf("--namespace %s: %s", strconv.Quote(settings.Namespace), err.Detail)
	}
	for _, other := range g.tokenNamespaces {
		if err := idem.CheckNamespace(other); err != nil {
			return cli.UsageErrorf("--token-namespaces %s: %s", strconv.Quote(other), err.Detail)
		}
	}
	if err := g.checkProbeFlags(); err != nil {
		return err
	}
	return folder.CheckNewGateway(name)
}

// readCluster fills in the endpoints, the lineage and the CA.
func (g *gatewayInit) readCluster(ctx context.Context) error {
	var status idem.ClusterStatus
	if err := g.call(ctx, http.MethodGet, "/v1/cluster", nil, &status); err != nil {
		return g.explainError(err)
	}
	if status.Lineage == "" {
		return cli.NewExitError(
			cli.ExitUnavailable, "the node names no lineage, so it belongs to no cluster yet",
			"see why with: onced check ready",
		)
	}
	own, err := g.client.LoadEndpointsAndToken(g.app)
	if err != nil {
		return err
	}
	g.gateway.Settings.Lineage, g.gateway.Settings.Endpoints = status.Lineage, addEndpointsOfVoters(own, status.Nodes)

	file := g.client.TrustFlags.TLSFiles(g.app).CA
	if file == "" {
		return nil
	}
	if g.gateway.CA, err = pki.ReadPEM(file); err != nil {
		return cli.UsageErrorf("--ca-file: %v", err)
	}
	if bytes.Contains(g.gateway.CA, []byte("PRIVATE KEY")) {
		return cli.UsageErrorf("%s also has a private key, which must not reach a gateway: give --ca-file only the certificates", file)
	}
	return nil
}

// addEndpointsOfVoters completes the admin's endpoints, which may be a single node, or older than the last
// onced node add. They stay in the list, because they may be a load balancer that is the only way to the nodes.
func addEndpointsOfVoters(endpoints []string, nodes []idem.NodeStatus) []string {
	for _, n := range nodes {
		if n.Voter && n.HTTPAddress != "" && !slices.Contains(endpoints, n.HTTPAddress) {
			endpoints = append(endpoints, n.HTTPAddress)
		}
	}
	return endpoints
}

func (g *gatewayInit) refuseTakenTokenName() error {
	_, tokens, err := g.app.FetchAPITokens(g.cmd, &g.client)
	if slices.ContainsFunc(tokens, func(t idem.Credential) bool { return t.Name == g.gateway.Name }) {
		return cli.NewExitError(
			cli.ExitConflict, "the cluster has an API token called "+g.gateway.Name+" already; nothing was changed",
			"use another name, or if nobody uses that token: onced token rm "+g.gateway.Name,
		)
	}
	return err
}

// fetchNamespace returns nil if the namespace is missing. The read is strong, because a node that is behind
// would report a missing namespace, and createNamespace would then change the existing one.
func (g *gatewayInit) fetchNamespace(ctx context.Context, name string) (*idem.Namespace, error) {
	var ns idem.Namespace
	err := g.call(ctx, http.MethodGet, cli.NamespaceAPIPath(name)+"?consistency=strong", nil, &ns)
	if refusal, ok := errors.AsType[*apicall.Refusal](err); ok && refusal.Problem.Code == idem.CodeNamespaceNotFound {
		return nil, nil
	}
	return &ns, g.explainError(err)
}

// findMissingTokenNamespaces returns the further namespaces that must be created, because a token cannot name a missing one.
func (g *gatewayInit) findMissingTokenNamespaces(ctx context.Context) (missing []string, _ error) {
	for _, name := range g.allTokenNamespaces()[1:] {
		switch ns, err := g.fetchNamespace(ctx, name); {
		case err != nil:
			return nil, err
		case ns != nil:
		case strings.HasSuffix(name, "-observed"):
			return nil, cli.NewExitError(
				cli.ExitUsage, "the namespace "+name+" is missing, and observe mode needs it with other settings than the defaults",
				"first create it: onced ns set "+name+" --on-lease-expiry rerun",
			)
		default:
			missing = append(missing, name)
		}
	}
	return missing, nil
}

// allTokenNamespaces returns each namespace of the API token once, the gateway's own first.
func (g *gatewayInit) allTokenNamespaces() []string {
	all := []string{g.gateway.Settings.Namespace}
	for _, name := range g.tokenNamespaces {
		if !slices.Contains(all, name) {
			all = append(all, name)
		}
	}
	return all
}

func (g *gatewayInit) tokenRole() string {
	if g.gateway.Probe.URL != "" {
		return "operator" // a probe resolves keys
	}
	return "write"
}

// checkGatewayWouldStart makes the checks of a gateway's start. ns is nil if the namespace is missing.
func (g *gatewayInit) checkGatewayWouldStart(ctx context.Context, ns *idem.Namespace) error {
	c, err := g.loadGatewayConfig()
	if err == nil {
		_, err = c.Validate(slog.New(slog.DiscardHandler))
	}
	if err == nil && ns == nil {
		err = c.CheckWithNewNamespace()
	}
	if e, ok := errors.AsType[*gatewayserver.ConfigError](err); ok {
		return cli.NewExitError(cli.ExitUsage, e.Message, e.Hint)
	}
	if err != nil || ns == nil {
		return err
	}

	// This comes first, because CheckWithCluster would store the rule in a namespace without one.
	if rule := cli.FormatCallerRule(ns.Policy.Caller); g.caller != "" && !strings.EqualFold(g.caller, rule) {
		return cli.NewExitError(
			cli.ExitConflict, fmt.Sprintf("the namespace %s exists, and its caller rule is %s; nothing was changed", ns.Name, rule),
			"leave --caller out, or first change the rule: onced ns set "+ns.Name+" --caller "+cmdline.Quote(g.caller),
		)
	}
	return serve.GatewayExitError(c.CheckWithCluster(ctx, serve.NewLogger(g.app.Stderr, slog.LevelWarn, false)))
}

// loadGatewayConfig returns the new gateway's configuration, but with the admin's credentials. It ignores the
// settings in the admin's environment, which the gateway's machine does not have. Its one route has the probe,
// so that errors name flags: checkProbeFlags has checked the paths.
func (g *gatewayInit) loadGatewayConfig() (*gatewayserver.Config, error) {
	s, tls := g.gateway.Settings, g.client.TrustFlags.TLSFiles(g.app)
	values := map[string]string{
		"listen": s.Listen, "upstream": s.Upstream, "namespace": s.Namespace, "caller": g.caller,
		"trusted-proxies": strings.Join(s.TrustedProxies, ","), "endpoints": strings.Join(s.Endpoints, ","),
		"lineage": s.Lineage, "ca-file": tls.CA, "client-cert": tls.Cert, "preserve-host": strconv.FormatBool(s.PreserveHost),
		"upstream-ready": s.UpstreamReady, "probe": g.gateway.Probe.URL, "probe-final-after": g.gateway.Probe.FinalAfter,
	}
	for _, setting := range serve.GatewaySettings() {
		if _, given := values[setting.Name]; !given {
			values[setting.Name] = setting.Default
		}
	}
	return gatewayserver.Load(gatewayserver.Source{
		Values: values, IsSet: func(flag string) bool { return flag == "preserve-host" && g.cmd.Flag(flag).Changed },
		Token: func(string) client.Option { return client.WithToken(g.client.Token) },
	})
}

func (g *gatewayInit) createNamespace(ctx context.Context, name, caller string) (*idem.Namespace, error) {
	var policy idem.Policy
	if caller != "" {
		policy.Caller = &caller
	}
	var ns idem.Namespace
	err := g.call(ctx, http.MethodPut, cli.NamespaceAPIPath(name), policy, &ns)
	return &ns, g.explainError(err)
}

func (g *gatewayInit) registerToken(ctx context.Context) error {
	return g.explainError(g.call(ctx, http.MethodPost, "/v1/tokens", map[string]any{
		"name": g.gateway.Name, "role": g.tokenRole(), "namespaces": g.allTokenNamespaces(),
		"secretHash": cli.HashSecretHex(g.gateway.Token),
	}, &idem.Credential{}))
}

// call sends request, which may be nil, and decodes the response into result.
func (g *gatewayInit) call(ctx context.Context, method, path string, request, result any) (err error) {
	var body []byte
	if request != nil {
		if body, err = cli.MarshalBody(request); err != nil {
			return err
		}
	}
	r, err := g.client.Do(ctx, g.app, method, path, body, 0)
	if err != nil {
		return err
	}
	return cli.UnmarshalResponse(r, result)
}

func (g *gatewayInit) explainError(err error) error {
	if err == nil {
		return nil
	}
	return g.app.ExplainCallError(err, cli.ErrorHintSubject{Verb: "gateway init", Namespace: g.gateway.Settings.Namespace}, g.client.Out)
}

func (g *gatewayInit) printResult(dir string, ns *idem.Namespace, isNew bool, createdOthers []string) error {
	if ns.HeldSince != "" {
		fmt.Fprintf(g.app.Stderr, "onced: warning: the namespace %s is held, so the gateway refuses new keys until it is opened: "+
			"see docs/keys/import.md#a-held-namespace\n", ns.Name)
	}
	if g.client.Out.JSON {
		g.app.SayWhenKeysAreForgotten(ns, g.client.Out)
		return g.app.PrintJSON(map[string]any{
			"directory": dir, "token": g.gateway.Name, "role": g.tokenRole(), "tokenNamespaces": g.allTokenNamespaces(),
			"namespace": ns, "namespaceCreated": isNew,
		})
	}

	state := map[bool]string{true: "new", false: "unchanged"}
	lines := []string{
		fmt.Sprintf("made %s, and the API token %s with the role %s", dir, g.gateway.Name, g.tokenRole()),
		fmt.Sprintf("namespace %s (%s), caller rule: %s", ns.Name, state[isNew], cli.FormatCallerRule(ns.Policy.Caller)),
	}
	if !cli.PolicyKeepsKeysForever(&ns.Policy) {
		lines = append(lines, cli.DescribeWhenKeysAreForgotten(ns))
	}
	for _, name := range g.allTokenNamespaces()[1:] {
		lines = append(lines, fmt.Sprintf("the token also covers the namespace %s (%s)", name, state[slices.Contains(createdOthers, name)]))
	}
	lines = append(lines, g.describeProbe(dir)...)
	lines = append(lines,
		"it guards every POST, PUT, PATCH and DELETE: to leave out a login, add routes to its gateway.toml",
		"then copy it to the gateway's machine with the binary, and run there: sudo ./onced install "+g.gateway.Name)
	_, err := fmt.Fprintln(g.app.Stdout, strings.Join(lines, "\n  "))
	return err
}
