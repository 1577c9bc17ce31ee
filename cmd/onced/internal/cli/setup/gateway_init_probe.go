package setup

import (
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/clusterdir"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/cmdline"
)

func (g *gatewayInit) addProbeFlags() {
	flags, probe := g.cmd.Flags(), &g.gateway.Probe
	flags.StringVar(&probe.URL, "probe", "",
		"path at which the service reports the outcome of an uncertain key, such as '/outcome?key={key}'; "+
			"with a caller rule it needs {caller} too (default: none; an operator resolves the key)")
	flags.StringSliceVar(&probe.Paths, "probe-paths", nil,
		"paths whose work the probe finds, comma-separated, such as '/orders,/orders/{id}/refund' (required with --probe)")
	flags.StringVar(&probe.FinalAfter, "probe-final-after", "",
		"longest time after which an interrupted request can still take effect; "+
			"a key that the probe does not find is then released (required with --probe; no default)")
	cmdline.RefuseSecondValue(g.cmd, "probe", "for a second endpoint, add a route with its own probe to gateway.toml")
}

// checkProbeFlags leaves the URL and the duration to the gateway's own checks.
func (g *gatewayInit) checkProbeFlags() error {
	switch p := g.gateway.Probe; {
	case p.URL == "" && (g.cmd.Flag("probe").Changed || g.cmd.Flag("probe-paths").Changed || g.cmd.Flag("probe-final-after").Changed):
		return cli.UsageErrorf("--probe is missing or empty: name the service's endpoint, such as --probe '/outcome?key={key}'")
	case p.URL == "":
		return nil
	case len(p.Paths) == 0:
		return cli.NewExitError(
			cli.ExitUsage, "--probe-paths is required with --probe",
			"name only paths whose work the endpoint finds, such as --probe-paths /orders: on any other path, a retry could run the work again",
		)
	case p.FinalAfter == "":
		return cli.NewExitError(
			cli.ExitUsage, "--probe-final-after is required with --probe, and has no default",
			"give the longest time after which an interrupted request can still take effect, plus the lag of the data that the probe reads: "+
				"with less, the work can run twice",
		)
	}

	var rules []gateway.Rule
	for _, route := range g.gateway.Probe.Routes() {
		// Any upstream makes it the rule of a gateway, whose errors are spelt in TOML.
		rules = append(rules, gateway.Rule{Path: route.Path, Methods: route.Methods, Upstream: &url.URL{Scheme: "http", Host: "localhost"}})
	}
	err := gateway.ValidateRules(rules)
	if e, ok := errors.AsType[*gateway.RuleError](err); ok {
		return cli.UsageErrorf("--probe-paths %s: %v", strconv.Quote(rules[e.Index].Path), e.Err)
	}
	return err
}

// describeProbe returns the lines that say what becomes of uncertain keys.
func (g *gatewayInit) describeProbe(dir string) []string {
	p := g.gateway.Probe
	if p.URL == "" {
		return []string{"it has no probe, so a hard restart of the service leaves keys for an operator: docs/run/deploy.md#prepare-your-service"}
	}
	return []string{
		fmt.Sprintf("it probes the uncertain keys of %s, and releases those without a trace after %s", strings.Join(p.Paths, ", "), p.FinalAfter),
		fmt.Sprintf("make the probe's endpoint require the header %s, with the value in %s",
			clusterdir.ProbeSecretHeader, filepath.Join(dir, clusterdir.ProbeHeaderFile)),
	}
}
