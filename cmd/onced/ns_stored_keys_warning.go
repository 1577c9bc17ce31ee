package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/onced/onced/idem"
)

// warnThatStoredKeysKeepTheirPeriods says so if a change of the policy has made a period longer. An operator
// does that for fear of late retries, but a key has the ttl and retention of its claim.
func (a *app) warnThatStoredKeysKeepTheirPeriods(ctx context.Context, client *apiClient, before, after *idem.Namespace) {
	was, now := &before.Policy, &after.Policy
	var warning string
	switch {
	case !policyKeepsKeysForever(now) && ttlPlusRetention(now) > ttlPlusRetention(was):
		warning = "keep the ttl and retention that they were reserved under, and can run again after those. " +
			"To protect them too, keep all keys for ever: " + keepForeverCommandLine(after)
	case parsePolicyPeriod(now.TTL) > parsePolicyPeriod(was.TTL):
		warning = "keep the ttl that they were reserved under, so their outcomes are not replayed for longer"
	}
	if warning != "" && a.mayHaveKeysWithPeriods(ctx, client, after.Name) {
		fmt.Fprintf(a.stderr, "warning: the longer period is only for new keys. The keys that %s already has %s\n", after.Name, warning)
	}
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

func ttlPlusRetention(p *idem.Policy) time.Duration {
	return parsePolicyPeriod(p.TTL) + parsePolicyPeriod(p.Retention)
}

func parsePolicyPeriod(period *string) time.Duration {
	d, _ := idem.DurationOf(stringOrDash(period)) // a node has formatted it
	return d
}
