package admin

import (
	"context"
	"fmt"
	"slices"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// warnThatStoredKeysKeepTheirPeriods says what a longer period does not do for the stored keys. An operator
// raises one for fear of late retries.
func warnThatStoredKeysKeepTheirPeriods(ctx context.Context, a *cli.App, client *cli.APIClient, before, after *idem.Namespace) {
	was, now := &before.Policy, &after.Policy
	longerTTL := cli.ParsePolicyPeriod(now.TTL) > cli.ParsePolicyPeriod(was.TTL)
	longerLife := !cli.PolicyKeepsKeysForever(now) && cli.TTLPlusRetention(now) > cli.TTLPlusRetention(was)
	var warning string
	switch {
	case longerTTL && cli.StringOrDash(now.OnExpired) == "rerun":
		warning = "keep the ttl that they were reserved under, and can run again after it. " +
			"To protect them too, keep all keys for ever: " + cli.KeepForeverCommandLine(after)
	case longerLife && !extendsStoredKeys(ctx, a, client):
		warning = fmt.Sprintf("keep the ttl and retention that they were reserved under, and can run again after those, "+
			"while the cluster is below feature level %d. To protect them too, upgrade all nodes and run onced upgrade finish, "+
			"or keep all keys for ever: %s", fsm.KeepByDefaultLevel, cli.KeepForeverCommandLine(after))
	case longerTTL:
		warning = "keep the ttl that they were reserved under, so their outcomes are not replayed for longer"
	}
	if warning != "" && mayHaveKeysWithPeriods(ctx, a, client, after.Name) {
		fmt.Fprintf(a.Stderr, "warning: the keys that %s already has %s\n", after.Name, warning)
	}
}

// extendsStoredKeys reports whether the cluster is known to give stored keys a longer retention.
func extendsStoredKeys(ctx context.Context, a *cli.App, client *cli.APIClient) bool {
	var status idem.ClusterStatus
	r, err := client.Do(ctx, a, "GET", "/v1/cluster", nil, 0)
	return err == nil && cli.UnmarshalResponse(r, &status) == nil && status.Upgrade.Active >= fsm.KeepByDefaultLevel
}

// mayHaveKeysWithPeriods is false if a namespace has only keys that did not run, or that are expired and kept
// for ever. It reads one short page. The policy has changed even if that read fails.
func mayHaveKeysWithPeriods(ctx context.Context, a *cli.App, client *cli.APIClient, namespace string) bool {
	var page idem.RecordList
	r, err := client.Do(ctx, a, "GET", cli.NamespaceAPIPath(namespace, "records")+"?limit=100", nil, 0)
	if err != nil || cli.UnmarshalResponse(r, &page) != nil || page.NextCursor != "" {
		return true
	}
	return slices.ContainsFunc(page.Records, func(r idem.Record) bool {
		return r.Status != "released" && (r.Status != "expired" || !r.KeptForever)
	})
}
