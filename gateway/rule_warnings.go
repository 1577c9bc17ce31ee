package gateway

import (
	"cmp"
	"slices"

	"github.com/onced/onced/gateway/internal/pathmatch"
)

// This file warns of settings under which requests are compared less, or more, strictly than it seems.

// warnOfSharedOperationNames warns of each operation whose paths may be different actions, although
// the digest does not tell them apart.
func (g *Guard) warnOfSharedOperationNames(set *ruleset) {
	for i := range set.rules {
		r := &set.rules[i]
		if r.Operation == "" || len(r.Methods) == 0 {
			continue
		}
		if covered := g.describeRoutesCoveredByOperation(r, set); covered != "" {
			g.warnOnce(r, "an operation covers "+covered+", which count as one action: "+
				"a request that reuses a key for another of them gets the first one's response, and does not run",
				"operation", r.Operation,
				"next", "if they are different actions, give each its own route and operation, "+
					"and list the present name in former-operations")
		}
	}
}

// describeRoutesCoveredByOperation says which paths the operation of a rule does not tell apart, or "".
func (g *Guard) describeRoutesCoveredByOperation(r *Rule, set *ruleset) string {
	namespace := func(r *Rule) string { return cmp.Or(r.Namespace, g.client.Namespace()) }
	shares := func(other Rule) bool {
		return other.Operation == r.Operation && len(other.Methods) > 0 &&
			!other.hasSamePathAs(r) && namespace(&other) == namespace(r)
	}
	// If the id in the path is the key, the paths of one action must share their operation.
	switch keyInPath := len(r.keySegments) > 0; {
	case keyInPath && r.patterns[pathmatch.Extended].MatchesSubpaths:
		return "all paths below its key"
	case !keyInPath && slices.ContainsFunc(set.rules, shares):
		return "the paths of several routes"
	}
	return ""
}

const ignoreNeedsJSON = "ignore applies only to a body with a Content-Type of JSON, and this one is compared byte for byte"

// warnIgnoreNeedsJSON warns if a request conflicts although its rule ignores fields, and they do not apply to it.
func (c *claim) warnIgnoreNeedsJSON() {
	if len(c.rule.Ignore) > 0 && !c.comparesOnlyID && !c.in.CanIgnoreJSONFields() {
		c.g.warnOnce(c.rule, "a request is refused as a conflict: "+ignoreNeedsJSON,
			"next", "send the body as application/json, or remove ignore and list its fields in former-ignore")
	}
}

// adviceForWebhookBodyMismatch says what to do about a delivery whose event is recorded with another body.
func (c *claim) adviceForWebhookBodyMismatch() string {
	copies := "list those fields in ignore"
	if !c.in.CanIgnoreJSONFields() {
		copies = "let the sender post JSON: " + ignoreNeedsJSON
	}
	return "one of the two may be forged. If copies of an event differ, " + copies +
		"; if two events share an id, join more fields in the key of a new route (docs/gateway/webhooks.md#other-senders)"
}
