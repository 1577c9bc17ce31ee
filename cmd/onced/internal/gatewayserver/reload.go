package gatewayserver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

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
	c, err := old.loadAgain()
	if err == nil {
		if err = c.validateRulesLocally(slog.New(slog.DiscardHandler)); err == nil {
			err = g.checkRulesWithCluster(ctx, c.rules)
		}
	}
	if err == nil {
		if err = g.guard.SetRules(c.rules); err != nil {
			err = c.ruleError(err)
		}
	}
	if err != nil {
		g.admin.reloads.WithLabelValues("refused").Inc()
		hint := ""
		if e, ok := errors.AsType[*ConfigError](err); ok {
			hint = e.Hint
		}
		g.logger.Error("reload refused, the old rules stay", "reason", err, "hint", hint)
		return ReloadResult{Refusal: err.Error(), Hint: hint}
	}

	g.admin.reloads.WithLabelValues("ok").Inc()
	g.warnIfNamespaceUnset(c.rules)
	g.warnIfPreserveHostUnset(c.hostUnset)

	needsRestart := c.listen != old.listen || c.admin != old.admin || c.tlsDir != old.tlsDir || c.reloadSocket != old.reloadSocket ||
		c.tokenFile != old.tokenFile || c.probeTokenFile != old.probeTokenFile || c.clusterTLS != old.clusterTLS ||
		c.batching != old.batching || c.lineage != old.lineage || c.discovery != old.discovery ||
		c.drainDelay != old.drainDelay || c.LogLevel != old.LogLevel || c.LogJSON != old.LogJSON ||
		fmt.Sprint(c.endpoints) != fmt.Sprint(old.endpoints)
	result := ReloadResult{Routes: describeRules(c.rules)}
	if needsRestart {
		result.Warning = restartNeededWarning
		g.logger.Warn(restartNeededWarning)
	}
	g.logger.Info("reloaded", "rules", result.Routes)
	return result
}
