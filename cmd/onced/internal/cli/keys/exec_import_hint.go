package keys

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/cmd/onced/internal/execchild"
	"github.com/onced/onced/idem"
)

// isAttemptUnknown reports whether the cluster has refused an outcome because it has no record of the attempt.
func isAttemptUnknown(err error) bool {
	return errors.Is(err, client.ErrNotFound) ||
		errors.Is(err, client.ErrNamespaceNotFound) || errors.Is(err, client.ErrStaleToken)
}

// execImportHint says how to record an exit code if a restore has lost the attempt. An import gives the key
// the ttl of its namespace. namespaceTTL is 0 if that is unknown.
func execImportHint(o execOptions, result *execchild.Result, namespaceTTL time.Duration) string {
	steps := "record it with: "
	switch {
	case o.ttl <= namespaceTTL:
	case namespaceTTL == 0: // a printed ns set could lower the ttl
		steps = fmt.Sprintf("first raise its ttl to at least %s with onced ns set, and then %s",
			idem.FormatDuration(o.ttl), steps)
	default:
		steps += fmt.Sprintf("onced ns set %s --ttl %s && ", o.namespace, idem.FormatDuration(o.ttl))
	}

	row := fmt.Sprintf(`{"key":"%s","verdict":"committed","response":%s}`, o.key, result.JSONWithoutOutput())
	return fmt.Sprintf("if a restore has lost this attempt, it could run again; "+
		"while the namespace is held, %secho '%s' | onced import -n %s --stored --from -",
		steps, row, o.namespace)
}

// fetchNamespaceTTL returns 0 if the policy cannot be read.
func fetchNamespaceTTL(c *client.Client) time.Duration {
	policy := fetchExecPolicy(context.Background(), c)
	if policy.TTL == nil {
		return 0
	}
	ttl, _ := idem.DurationOf(*policy.TTL)
	return ttl
}
