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
func (a *app) warnThatStoredKeysKeepTheirPeriods(ctx context.Context, client *apiClient, before, after *idem.Namespace) {
	was, now := &before.Policy, &after.Policy
	longerTTL := parsePolicyPeriod(now.TTL) > parsePolicyPeriod(was.TTL)
	longerLife := !policyKeepsKeysForever(now) && ttlPlusRetention(now) > ttlPlusRetention(was)
	var warning string
	switch {
	case longerTTL && stringOrDash(now.OnExpired) == "rerun":
		warning = "keep the ttl that they were reserved under, and can run again after it. " +
			"To protect them too, keep all keys for ever: " + keepForeverCommandLine(after)
	case longerLife && !a.extendsStoredKeys(ctx, client):
		warning = fmt.Sprintf("keep the ttl and retention that they were reserved under, and can run again after those, "+
			"while the cluster is below feature level %d. To protect them too, upgrade all nodes and run onced upgrade finish, "+
			"or keep all keys for ever: %s", fsm.KeepByDefaultLevel, keepForeverCommandLine(after))
	case longerTTL:
		warning = "keep the ttl that they were reserved under, so their outcomes are not replayed for longer"
	}
	if warning != "" && a.mayHaveKeysWithPeriods(ctx, client, after.Name) {
		fmt.Fprintf(a.stderr, "warning: the keys that %s already has %s\n", after.Name, warning)
	}
}

// extendsStoredKeys reports whether the cluster is known to give stored keys a longer retention.
func (a *app) extendsStoredKeys(ctx context.Context, client *apiClient) bool {
	var status idem.ClusterStatus
	r, err := client.do(ctx, a, "GET", "/v1/cluster", nil, 0)
	return err == nil && unmarshalResponse(r, &status) == nil && status.Upgrade.Active >= fsm.KeepByDefaultLevel
}

// mayHaveKeysWithPeriods is false if a namespace has only keys that did not run, or that are expired and kept
// for ever. It reads one short page. The policy has changed even if that read fails.
func (a *app) mayHaveKeysWithPeriods(ctx context.Context, client *apiClient, namespace string) bool {
	var page idem.RecordList
	r, err := client.do(ctx, a, "GET", namespaceAPIPath(namespace, "records")+"?limit=100", nil, 0)
	if err != nil || unmarshalResponse(r, &page) != nil || page.NextCursor != "" {
		return true
	}
	return slices.ContainsFunc(page.Records, func(r idem.Record) bool {
		return r.Status != "released" && (r.Status != "expired" || !r.KeptForever)
	})
}
