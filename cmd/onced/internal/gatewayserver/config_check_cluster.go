package gatewayserver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/timeouts"
)

// CheckWithCluster makes the check of a start that asks the cluster: it returns a *ConfigError if a
// namespace does not fit the rules. Like a start, it stores a rule's caller in a namespace that has none.
func (c *Config) CheckWithCluster(ctx context.Context, logger *slog.Logger) error {
	cl, err := c.newClusterClient(logger)
	if err != nil {
		return err
	}
	defer cl.Close()

	g := &gatewayProcess{logger: logger}
	if g.guard, err = gateway.New(gateway.Config{Client: cl, Rules: c.rules, Logger: logger}); err != nil {
		return c.ruleError(err)
	}
	return g.checkRulesWithCluster(ctx, c.rules)
}

// CheckWithNewNamespace is CheckWithCluster for a namespace that will be created with the rules' caller rule.
func (c *Config) CheckWithNewNamespace() error {
	for _, r := range c.rules {
		if err := r.CheckProbeFitsCaller(); err != nil {
			return asConfigErrorIfPolicyError(err)
		}
	}
	return nil
}

// FindRefusalOfCredentials returns the cluster's 401 or 403 to the credentials, or nil, also if the cluster
// does not respond. It only reads.
func (c *Config) FindRefusalOfCredentials(ctx context.Context) error {
	cl, err := c.newClusterClient(slog.New(slog.DiscardHandler))
	if err != nil {
		return nil
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(ctx, timeouts.Of(ruleCheckTimeout))
	defer cancel()

	for _, r := range c.rules {
		in, err := cl.In(r.Namespace)
		if err != nil || !guardsAnyMethod(r) {
			continue
		}
		_, err = in.GetNamespace(ctx)
		if errors.Is(err, client.ErrUnauthorized) || errors.Is(err, client.ErrForbidden) && r.Mode != gateway.Observe {
			return err
		}
	}
	return c.findRefusalOfProbeToken(ctx)
}

// findRefusalOfProbeToken finds what a reload would not: a running gateway keeps its former token if the new one is refused.
func (c *Config) findRefusalOfProbeToken(ctx context.Context) error {
	prober, _ := c.newUncertainKeyProbeClient(slog.New(slog.DiscardHandler))
	if prober == nil {
		return nil
	}
	defer prober.Close()
	if _, err := prober.GetNamespace(ctx); errors.Is(err, client.ErrUnauthorized) {
		return fmt.Errorf("probe-token-file: %w", err)
	}
	return nil
}
