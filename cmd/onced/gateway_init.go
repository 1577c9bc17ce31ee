package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/client"
	"github.com/onced/onced/cmd/onced/internal/clusterdir"
	"github.com/onced/onced/cmd/onced/internal/gatewayserver"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/httpapi"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
	"github.com/onced/onced/internal/cmdline"
)

// gatewayInit is one run of onced gateway init.
type gatewayInit struct {
	app    *app
	cmd    *cobra.Command
	client apiClient

	dir, caller string
	gateway     clusterdir.Gateway
}

func (a *app) gatewayInitCommand() *cobra.Command {
	g := &gatewayInit{app: a}
	g.cmd = &cobra.Command{
		Use:   "init NAME --namespace NAMESPACE --upstream URL",
		Short: "Generate a gateway's directory, with its own API token",
		Long: `Generate the directory of a gateway, for onced install. It has gateway.toml with the
cluster's endpoints and lineage, the CA certificate, and a new API token called NAME,
which has the role write in the namespace. Run this as an admin of the cluster.

A missing namespace is created, with the rule in --caller. An existing namespace is
never changed: the gateway follows its caller rule, and the command fails if the
gateway could not. An existing directory or API token with this name is refused.
If the command is interrupted, run it again.

The gateway guards every POST, PUT, PATCH and DELETE. For routes and all other
settings, edit gateway.toml before you install the directory. A host runs one gateway:
for a second service, add routes to that gateway, or use another host.`,
		Example: `  onced gateway init shop-gateway --namespace shop --upstream http://127.0.0.1:8080
  onced gateway init shop-gateway --namespace shop --upstream http://127.0.0.1:8080 --caller header:X-User-Id --trusted-proxies 10.0.0.0/24`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 {
				return usageErrorf("expected one NAME for the gateway's directory and API token, such as shop-gateway, got %d", len(args))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			g.gateway.Name = args[0]
			g.gateway.Settings.TrustedProxies = cmdline.List(strings.Join(g.gateway.Settings.TrustedProxies, ","))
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
	flags.StringVar(&g.caller, "caller", "", "caller rule of a new namespace: header:NAME, whoami:PATH#POINTER or none")
	flags.StringSliceVar(&settings.TrustedProxies, "trusted-proxies", nil,
		"addresses and networks of the proxies that set a caller rule's header")
	flags.StringVar(&g.dir, "dir", "onced-cluster", "output directory of onced init; the gateway's directory is created in it")
	g.client.addFlags(g.cmd)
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
		g.gateway.Token = httpapi.NewSecret(fsm.RoleWrite)
	}

	ns, err := g.fetchNamespace(ctx)
	if err != nil {
		return err
	}
	if err := g.checkGatewayWouldStart(ctx, ns); err != nil {
		return err
	}

	isNew := ns == nil
	dir, err := folder.AddGateway(g.gateway, func() (err error) {
		if isNew {
			if ns, err = g.createNamespace(ctx); err != nil {
				return err
			}
		}
		return g.registerToken(ctx)
	})
	if err != nil {
		return err
	}
	return g.printResult(dir, ns, isNew)
}

func (g *gatewayInit) checkArguments(folder clusterdir.Folder) error {
	name, settings := g.gateway.Name, g.gateway.Settings
	switch {
	case idem.CheckNamespace(name) != nil: // the names of tokens follow the same rule
		return usageErrorf("NAME %s: use 1 to 63 of a-z, 0-9, '.', '_' and '-', and begin with a letter or digit", quote(name))
	case settings.Namespace == "":
		return usageErrorf("--namespace is required: give each service its own, such as --namespace shop")
	case g.cmd.Flag("caller").Changed && g.caller == "":
		return usageErrorf("--caller is empty: name a rule, such as header:X-User-Id, or leave the flag out")
	}
	if err := idem.CheckNamespace(settings.Namespace); err != nil {
		return usageErrorf("--namespace %s: %s", quote(settings.Namespace), err.Detail)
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
		return &exitError{
			exitUnavailable, "the node names no lineage, so it belongs to no cluster yet",
			"see why with: onced check ready",
		}
	}
	own, err := g.client.loadEndpointsAndToken(g.app)
	if err != nil {
		return err
	}
	g.gateway.Settings.Lineage, g.gateway.Settings.Endpoints = status.Lineage, addEndpointsOfVoters(own, status.Nodes)

	file := g.client.trustFlags.tlsFiles(g.app).CA
	if file == "" {
		return nil
	}
	if g.gateway.CA, err = os.ReadFile(file); err != nil {
		return usageErrorf("--ca-file: %v", err)
	}
	if bytes.Contains(g.gateway.CA, []byte("PRIVATE KEY")) {
		return usageErrorf("%s also has a private key, which must not reach a gateway: give --ca-file only the certificates", file)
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
	_, tokens, err := g.app.fetchAPITokens(g.cmd, &g.client)
	if slices.ContainsFunc(tokens, func(t idem.Credential) bool { return t.Name == g.gateway.Name }) {
		return &exitError{
			exitConflict, "the cluster has an API token called " + g.gateway.Name + " already; nothing was changed",
			"use another name, or if nobody uses that token: onced token rm " + g.gateway.Name,
		}
	}
	return err
}

// fetchNamespace returns nil if the namespace is missing. The read is strong, because a node that is behind
// would report a missing namespace, and createNamespace would then change the existing one.
func (g *gatewayInit) fetchNamespace(ctx context.Context) (*idem.Namespace, error) {
	var ns idem.Namespace
	err := g.call(ctx, http.MethodGet, namespaceAPIPath(g.gateway.Settings.Namespace)+"?consistency=strong", nil, &ns)
	if refusal, ok := errors.AsType[*apicall.Refusal](err); ok && refusal.Problem.Code == idem.CodeNamespaceNotFound {
		return nil, nil
	}
	return &ns, g.explainError(err)
}

// checkGatewayWouldStart makes the checks of a gateway's start. ns is nil if the namespace is missing.
func (g *gatewayInit) checkGatewayWouldStart(ctx context.Context, ns *idem.Namespace) error {
	c, err := g.loadGatewayConfig()
	if err == nil {
		_, err = c.Validate(slog.New(slog.DiscardHandler))
	}
	if e, ok := errors.AsType[*gatewayserver.ConfigError](err); ok {
		return &exitError{exitUsage, e.Message, e.Hint}
	}
	if err != nil || ns == nil {
		return err
	}

	// This comes first, because CheckWithCluster would store the rule in a namespace without one.
	if rule := formatCallerRule(ns.Policy.Caller); g.caller != "" && !strings.EqualFold(g.caller, rule) {
		return &exitError{
			exitConflict, fmt.Sprintf("the namespace %s exists, and its caller rule is %s; nothing was changed", ns.Name, rule),
			"leave --caller out, or first change the rule: onced ns set " + ns.Name + " --caller " + cmdline.Quote(g.caller),
		}
	}
	return gatewayExitError(c.CheckWithCluster(ctx, newLogger(g.app.stderr, slog.LevelWarn, false)))
}

// loadGatewayConfig returns the new gateway's configuration, but with the admin's credentials. It ignores the
// settings in the admin's environment, which the gateway's machine does not have.
func (g *gatewayInit) loadGatewayConfig() (*gatewayserver.Config, error) {
	s, tls := g.gateway.Settings, g.client.trustFlags.tlsFiles(g.app)
	values := map[string]string{
		"listen": s.Listen, "upstream": s.Upstream, "namespace": s.Namespace, "caller": g.caller,
		"trusted-proxies": strings.Join(s.TrustedProxies, ","), "endpoints": strings.Join(s.Endpoints, ","),
		"lineage": s.Lineage, "ca-file": tls.CA, "client-cert": tls.Cert, "preserve-host": strconv.FormatBool(s.PreserveHost),
	}
	for _, setting := range gatewaySettings() {
		if _, given := values[setting.name]; !given {
			values[setting.name] = setting.defaultValue
		}
	}
	return gatewayserver.Load(gatewayserver.Source{
		Values: values, IsSet: func(flag string) bool { return flag == "preserve-host" && g.cmd.Flag(flag).Changed },
		Token: func(string) client.Option { return client.WithToken(g.client.token) },
	})
}

func (g *gatewayInit) createNamespace(ctx context.Context) (*idem.Namespace, error) {
	var policy idem.Policy
	if g.caller != "" {
		policy.Caller = &g.caller
	}
	var ns idem.Namespace
	err := g.call(ctx, http.MethodPut, namespaceAPIPath(g.gateway.Settings.Namespace), policy, &ns)
	return &ns, g.explainError(err)
}

func (g *gatewayInit) registerToken(ctx context.Context) error {
	return g.explainError(g.call(ctx, http.MethodPost, "/v1/tokens", map[string]any{
		"name": g.gateway.Name, "role": "write", "namespaces": []string{g.gateway.Settings.Namespace},
		"secretHash": hashSecretHex(g.gateway.Token),
	}, &idem.Credential{}))
}

// call sends request, which may be nil, and decodes the response into result.
func (g *gatewayInit) call(ctx context.Context, method, path string, request, result any) (err error) {
	var body []byte
	if request != nil {
		if body, err = marshalBody(request); err != nil {
			return err
		}
	}
	r, err := g.client.do(ctx, g.app, method, path, body, 0)
	if err != nil {
		return err
	}
	return unmarshalResponse(r, result)
}

func (g *gatewayInit) explainError(err error) error {
	if err == nil {
		return nil
	}
	return g.app.explainCallError(err, errorHintSubject{verb: "gateway init", namespace: g.gateway.Settings.Namespace}, g.client.out)
}

func (g *gatewayInit) printResult(dir string, ns *idem.Namespace, isNew bool) error {
	if ns.HeldSince != "" {
		fmt.Fprintf(g.app.stderr, "onced: warning: the namespace %s is held, so the gateway refuses new keys until it is opened: "+
			"see docs/keys/import.md#a-held-namespace\n", ns.Name)
	}
	if g.client.out.json {
		g.app.sayWhenKeysAreForgotten(ns, g.client.out)
		return g.app.printJSON(map[string]any{"directory": dir, "token": g.gateway.Name, "namespace": ns, "namespaceCreated": isNew})
	}

	state, lifetime := "unchanged", ""
	if isNew {
		state = "new"
	}
	if !policyKeepsKeysForever(&ns.Policy) {
		lifetime = "  " + describeWhenKeysAreForgotten(ns) + "\n"
	}
	_, err := fmt.Fprintf(g.app.stdout, `made %s, and the API token %s with the role write
  namespace %s (%s), caller rule: %s
%s  it guards every POST, PUT, PATCH and DELETE: to leave out a login, add routes to its gateway.toml
  then copy it to the gateway's machine with the binary, and run there: sudo ./onced install %[2]s
`, dir, g.gateway.Name, ns.Name, state, formatCallerRule(ns.Policy.Caller), lifetime)
	return err
}
