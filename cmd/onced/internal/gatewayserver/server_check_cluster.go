package gatewayserver

import (
	"context"
	"errors"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/timeouts"
)

// ruleCheckTimeout is how long a start or a reload waits for the cluster to check the rules.
const ruleCheckTimeout = 3 * time.Second

// checkRulesWithCluster asks the cluster whether the rules can work. It returns a *ConfigError if a
// namespace does not fit them.
func (g *gatewayProcess) checkRulesWithCluster(ctx context.Context, rules []gateway.Rule) error {
	ctx, cancel := context.WithTimeout(ctx, timeouts.Of(ruleCheckTimeout))
	defer cancel()
	return asConfigErrorIfPolicyError(g.guard.CheckRules(ctx, rules))
}

func asConfigErrorIfPolicyError(err error) error {
	if policy, ok := errors.AsType[*gateway.PolicyError](err); ok {
		return &ConfigError{"namespace " + policy.Namespace + " " + policy.Problem, "set it with: " + policy.Command}
	}
	return err
}

// logUnlessConfigError returns a *ConfigError of checkRulesWithCluster, and only logs its other errors. Those can
// end while the gateway runs. Until then it refuses requests, and /readyz says so.
func (g *gatewayProcess) logUnlessConfigError(err error) error {
	if _, ok := errors.AsType[*ConfigError](err); ok || err == nil {
		return err
	}
	if fault := describeClusterFault(err); fault != clusterDoesNotRespond {
		g.logger.Error(fault+": requests are refused", "cause", err)
	} else {
		g.logger.Warn(fault+": requests are rejected until it does", "cause", err)
	}
	return nil
}

const clusterDoesNotRespond = "the cluster does not respond"

// describeClusterFault says why the rules could not be checked.
func describeClusterFault(err error) string {
	switch {
	case errors.Is(err, client.ErrWrongCluster):
		return "the endpoints belong to another cluster"
	case errors.Is(err, client.ErrForbidden), errors.Is(err, client.ErrUnauthorized):
		return "the cluster refuses the API token"
	}
	return clusterDoesNotRespond
}
