package gatewayserver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/onced/onced/client"
	"github.com/onced/onced/internal/fsguard"
)

// ReloadResult is a gateway's response to a reload.
type ReloadResult struct {
	Routes  string `json:"routes,omitzero"` // those that apply now
	Warning string `json:"warning,omitzero"`

	Refusal string `json:"refusal,omitzero"` // why the old routes stay
	Hint    string `json:"hint,omitzero"`
}

const restartNeededWarning = "listen, admin-listen, reload-socket, tls-dir, endpoints, lineage, discovery, batching, token-file, " +
	"probe-token-file, ca-file, client-cert, drain-delay, log-level and log-format change only at a restart"

var refusedWhileStopping = ReloadResult{Refusal: "the gateway is shutting down"}

// reloadAndWarnIfSlow calls reloadRules. If reading a file hangs, it logs a warning, and still returns
// when ctx ends.
func (g *gatewayProcess) reloadAndWarnIfSlow(ctx context.Context, old *Config) ReloadResult {
	waits := func(err error) {
		g.logger.Warn("the reload waits for a file, and the old rules stay meanwhile", "error", err)
	}
	result, err := fsguard.Await(ctx, "the configuration, or a file that it names", waits, func() (ReloadResult, error) {
		return g.reloadRules(ctx, old), nil
	})
	if err != nil {
		return refusedWhileStopping
	}
	return result
}

// reloadRules reads the file again and applies its rules. If there is an error, it logs the
// reason and keeps the old rules.
func (g *gatewayProcess) reloadRules(ctx context.Context, old *Config) ReloadResult {
	c, warnings, err := g.loadAndApplyRules(ctx, old)
	defer g.hooks.Refused(err)
	if err != nil {
		g.admin.reloadRefused.Set(1)
		g.admin.reloads.WithLabelValues("refused").Inc()
		g.logger.Error("reload refused, the old rules stay", "reason", err, "hint", hintOf(err))
		return ReloadResult{Refusal: err.Error(), Hint: hintOf(err)}
	}

	g.admin.reloadRefused.Set(0)
	g.admin.reloads.WithLabelValues("ok").Inc()

	needsRestart := c.listen != old.listen || c.admin != old.admin || c.tlsDir != old.tlsDir || c.reloadSocket != old.reloadSocket ||
		c.tokenFile != old.tokenFile || c.probeTokenFile != old.probeTokenFile || c.clusterTLS != old.clusterTLS ||
		c.batching != old.batching || c.lineage != old.lineage || c.discovery != old.discovery ||
		c.drainDelay != old.drainDelay || c.LogLevel != old.LogLevel || c.LogJSON != old.LogJSON ||
		fmt.Sprint(c.endpoints) != fmt.Sprint(old.endpoints)
	if needsRestart {
		warnings = append(warnings, restartNeededWarning)
		g.logger.Warn(restartNeededWarning)
	}
	result := ReloadResult{Routes: describeRules(c.rules), Warning: strings.Join(warnings, "; ")}
	g.logger.Info("reloaded", "rules", result.Routes)
	return result
}

// loadAndApplyRules returns the configuration whose rules it has applied. Its warnings are in the log already.
func (g *gatewayProcess) loadAndApplyRules(ctx context.Context, old *Config) (c *Config, warnings []string, err error) {
	if c, err = Load(g.live); err != nil {
		return nil, nil, err
	}
	if err := c.validateRulesLocally(slog.New(slog.DiscardHandler)); err != nil {
		return nil, nil, err
	}

	// This comes before the cluster's check, whose advice would be to create the wrong namespace.
	accepted, pending := g.keeper.current()
	if warnings, err = c.checkAgainstAccepted(accepted, g.keeper.dir); err != nil {
		return nil, nil, err
	}
	if pending != nil && g.admin.hasRunRequest.Load() { // some routes can work while the gateway is not ready
		if err := c.compareWithAccepted(&acceptedFile{configSnapshot: *pending}).refusal(restartHint); err != nil {
			return nil, nil, err
		}
	}

	unchecked := g.checkRulesWithCluster(ctx, c.rules)
	if err := g.logUnlessConfigError(refuseForbiddenNamespace(unchecked)); err != nil {
		return nil, nil, err
	}
	if unchecked != nil {
		warnings = append(warnings, "the routes' namespaces are not checked, because "+describeClusterFault(unchecked))
	}

	if err := g.guard.SetRules(c.rules); err != nil {
		return nil, nil, c.ruleError(err)
	}
	if err := g.keeper.setServed(c.takeSnapshot().withProcessSettingsOf(old.takeSnapshot()), unchecked == nil, g.logger); err != nil {
		warnings = append(warnings, "the accepted file cannot be saved: "+err.Error())
	}
	return c, warnings, nil
}

// refuseForbiddenNamespace turns that error of checkRulesWithCluster into a *ConfigError, and returns any other as it is.
func refuseForbiddenNamespace(err error) error {
	if !errors.Is(err, client.ErrForbidden) {
		return err
	}
	return &ConfigError{
		describeClusterFault(err) + ": " + err.Error(),
		"correct the namespace, or first put an API token that has it into the gateway's token-file",
	}
}
