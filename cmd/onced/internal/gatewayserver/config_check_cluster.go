package gatewayserver

import (
	"context"
	"log/slog"

	"github.com/onced/onced/gateway"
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
