package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// warnThatStoredKeysKeepTheirPeriods says what a longer period does not do for the stored keys. An operator
// raises one for fear of late retries.
func (a *App) warnThatStoredKeysKeepTheirPeriods(ctx context.Context, client *APIClient, before, after *idem.Namespace) {
	was, now := &before.Policy, &after.Policy
	longerTTL := ParsePolicyPeriod(now.TTL) > ParsePolicyPeriod(was.TTL)
	longerLife := !PolicyKeepsKeysForever(now) && TTLPlusRetention(now) > TTLPlusRetention(was)
	var warning string
	switch {
	case longerTTL && StringOrDash(now.OnExpired) == "rerun":
		warning = "keep the ttl that they were reserved under, and can run again after it. " +
			"To protect them too, keep all keys for ever: " + KeepForeverCommandLine(after)
	case longerLife && !a.extendsStoredKeys(ctx, client):
		warning = fmt.Sprintf("keep the ttl and retention that they were reserved under, and can run again after those, "+
			"while the cluster is below feature level %d. To protect them too, upgrade all nodes and run onced upgrade finish, "+
			"or keep all keys for ever: %s", fsm.KeepByDefaultLevel, KeepForeverCommandLine(after))
	case longerTTL:
		warning = "keep the ttl that they were reserved under, so their outcomes are not replayed for longer"
	}
	if warning != "" && a.mayHaveKeysWithPeriods(ctx, client, after.Name) {
		fmt.Fprintf(a.Stderr, "warning: the keys that %s already has %s\n", after.Name, warning)
	}
}

// extendsStoredKeys reports whether the cluster is known to give stored keys a longer retention.
func (a *App) extendsStoredKeys(ctx context.Context, client *APIClient) bool {
	var status idem.ClusterStatus
	r, err := client.Do(ctx, a, "GET", "/v1/cluster", nil, 0)
	return err == nil && UnmarshalResponse(r, &status) == nil && status.Upgrade.Active >= fsm.KeepByDefaultLevel
}

// mayHaveKeysWithPeriods is false if a namespace has only keys that did not run, or that are expired and kept
// for ever. It reads one short page. The policy has changed even if that read fails.
func (a *App) mayHaveKeysWithPeriods(ctx context.Context, client *APIClient, namespace string) bool {
	var page idem.RecordList
	r, err := client.Do(ctx, a, "GET", NamespaceAPIPath(namespace, "records")+"?limit=100", nil, 0)
	if err != nil || UnmarshalResponse(r, &page) != nil || page.NextCursor != "" {
		return true
	}
	return slices.ContainsFunc(page.Records, func(r idem.Record) bool {
		return r.Status != "released" && (r.Status != "expired" || !r.KeptForever)
	})
}
