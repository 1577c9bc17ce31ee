package gateway

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway/internal/payload"
	"github.com/onced/onced/gateway/internal/settle"
	"github.com/onced/onced/idem"
)

// Two endpoints of one sender may share a path, differ in their query, and get the same
// event. The operation of a record therefore ends in a digest of the delivery's query, and a
// copy with another query is neither run nor acknowledged. The digest also covers what else tells
// endpoints apart: the sender's id of the app, and what the wildcards match under an operation.

// webhookEndpoint is what tells the endpoints of one route apart, besides the query.
type webhookEndpoint struct {
	app       string
	wildcards []string
}

func (c *claim) ownWebhookEndpoint() webhookEndpoint {
	endpoint := webhookEndpoint{app: c.readWebhookApp()}
	if c.rule.Operation != "" {
		endpoint.wildcards = c.rule.wildcardValues(c.in.HTTP)
	}
	return endpoint
}

// readWebhookApp returns the sender's id of the app that a delivery is for, or "".
func (c *claim) readWebhookApp() string {
	sender := c.rule.webhookVerifier.Sender
	if sender.AppPointer == "" {
		return c.in.HTTP.Header.Get(sender.AppHeader)
	}
	value, _, _ := cmp.Or(c.in.Decoded, c.in).ValueAtPointer(sender.AppPointer)
	app, _ := jsontext.AppendUnquote(nil, value) // empty unless it is a string
	return string(app)
}

// webhookQueryDigest returns the end of the operation for a delivery, or "" if nothing in it
// counts. The order and escaping of the query do not matter.
func (c *claim) webhookQueryDigest() string {
	if c.rule.webhookVerifier == nil {
		return ""
	}
	return c.ownWebhookEndpoint().digestWithQueryExcept(c.rule.IgnoreQuery, c.in.HTTP.URL.RawQuery)
}

func (e webhookEndpoint) digestWithQueryExcept(ignored []string, query string) string {
	var counted []string
	for _, p := range payload.ParseQueryParams(query) {
		if !slices.Contains(ignored, p[0]) {
			counted = append(counted, url.QueryEscape(p[0])+"="+url.QueryEscape(p[1]))
		}
	}
	if e.app != "" { // no escaped parameter has a space
		counted = append(counted, "app "+url.QueryEscape(e.app))
	}
	for i, value := range e.wildcards {
		counted = append(counted, fmt.Sprintf("wildcard %d %s", i, url.QueryEscape(value)))
	}
	if counted == nil {
		return ""
	}
	slices.Sort(counted)
	sum := sha256.Sum256([]byte(strings.Join(counted, "&")))
	return fmt.Sprintf(" ?%x", sum[:8])
}

// maxIgnoredParams limits the parameters whose combinations matchesQueryDigest tries.
const maxIgnoredParams = 8

// matchesQueryDigest reports whether a record with this suffix has the query of a delivery. The record
// may be from before a parameter was added to IgnoreQuery.
func (r *Rule) matchesQueryDigest(endpoint webhookEndpoint, query, suffix string) bool {
	sent := payload.ParseQueryParams(query)
	names := slices.DeleteFunc(slices.Clone(r.IgnoreQuery), func(name string) bool {
		return !slices.ContainsFunc(sent, func(p [2]string) bool { return p[0] == name })
	})
	for counted := range 1 << min(len(names), maxIgnoredParams) {
		var ignored []string
		for i, name := range names {
			if counted>>i&1 == 0 {
				ignored = append(ignored, name)
			}
		}
		if endpoint.digestWithQueryExcept(ignored, query) == suffix {
			return true
		}
	}
	return false
}

var queryDigestPattern = regexp.MustCompile(` \?[0-9a-f]{16}$`)

// operationWithQueryDigest appends a query's suffix to an operation, or to its digest if that is too long.
func operationWithQueryDigest(operation, suffix string) string {
	if len(operation)+len(suffix) > idem.MaxOperationLength {
		operation = fmt.Sprintf("sha256-%x", sha256.Sum256([]byte(operation)))
	}
	return operation + suffix
}

// comparePathAndQueryWithRecord reports whether the operation of a record has the path of the delivery,
// and whether it has its query and its webhookEndpoint.
func (c *claim) comparePathAndQueryWithRecord(rec *idem.Record) (samePath, sameQuery bool) {
	operation := rec.Operation
	suffix := queryDigestPattern.FindString(operation)
	plain := strings.TrimSuffix(operation, suffix)
	samePath = operation == operationWithQueryDigest(c.rule.operationName(c.in.HTTP), suffix) ||
		c.isFormerOperation(operation, suffix) ||
		c.rule.Operation == "" &&
			(operationMatchesRequest(plain, c.in.HTTP) || operationMatchesRequest(plain, withToggledTrailingSlash(c.in.HTTP)))

	matches := func(e webhookEndpoint) bool { return c.rule.matchesQueryDigest(e, c.in.HTTP.URL.RawQuery, suffix) }
	own := c.ownWebhookEndpoint()
	sameQuery = matches(own) ||
		// The route may have gained or lost its operation since.
		!c.rule.isNamedOperation(operation) &&
			(matches(webhookEndpoint{app: own.app}) || matches(webhookEndpoint{own.app, c.rule.wildcardValues(c.in.HTTP)})) ||
		// An older release names no endpoint. Nor does a route without a preset, but it has compared the whole request.
		matches(webhookEndpoint{}) && (isFromOlderRelease(rec) || c.findFormerSettingsDigestInput(rec) != nil)
	return samePath, sameQuery
}

// adoptRecordedQuery handles a conflict with a record whose operation has another suffix. If that
// stands for the delivery's own query, the call takes it over, so it can be replayed or
// redriven. It reports whether the delivery should try its claim again.
func (c *claim) adoptRecordedQuery(ctx context.Context, on *client.Client, conflict error) bool {
	rec, _ := c.readRefusingRecord(ctx, on, conflict) // the sender gets 503 either way
	if rec == nil {
		return false
	}
	suffix := queryDigestPattern.FindString(rec.Operation)
	switch samePath, sameQuery := c.comparePathAndQueryWithRecord(rec); {
	case !samePath, suffix == c.queryDigest:
		return false
	case sameQuery && c.unbindOlderReleasedKey(ctx, on, rec):
		return true
	case sameQuery:
		c.queryDigest, c.call.Operation = suffix, operationWithQueryDigest(c.rule.operationName(c.in.HTTP), suffix)
		if c.isFormerOperation(rec.Operation, suffix) {
			c.call.Operation = rec.Operation
		}
		return true
	}
	return (rec.Status == "released" || rec.Takeover) && c.unbindReleasedKey(ctx, on, rec)
}

// unbindReleasedKey lets a request claim a key that was released under another operation or digest. A release binds
// the key to its operation, so this claims it with that operation, runs nothing, and
// releases it unbound. It reports whether that succeeded, and the call then has its own form again.
func (c *claim) unbindReleasedKey(ctx context.Context, on *client.Client, rec *idem.Record) bool {
	call := c.call
	call.Operation, call.Request, call.RequestHash = rec.Operation, nil, rec.RequestHash
	call.RedriveFor, call.Wait, call.ProbeURL = 0, 0, ""
	_, err := client.Do(ctx, on, call, func(context.Context, client.Attempt) (jsontext.Value, error) {
		return nil, client.Unbound(errors.New("another delivery of the event takes over"))
	}, client.Detached())
	if actionFromDoError(err) != settle.Release {
		return false
	}
	c.setOwnOperationAndRequest()
	return true
}

// newWebhookQueryMismatchError refuses a copy of an event that is recorded for another query.
func (run *guardedRequestRun) newWebhookQueryMismatchError(rec *idem.Record) *idem.Error {
	why := "the event is recorded for a URL with another query, so this endpoint may not have handled it"
	if !queryDigestPattern.MatchString(rec.Operation) {
		why = "the event is recorded without a query, or by a guard of 0.1.0, so this endpoint may not have handled it"
	}
	next := "if one endpoint has this path, list its parameters in ignore-query; " +
		"if two share it, import the ids that one has handled " +
		`into a new namespace, then give it a route with that namespace and query = "NAME=VALUE" ` +
		`(docs/gateway/webhooks.md#two-endpoints-at-one-path)`
	switch endpoint := run.ownWebhookEndpoint(); {
	case endpoint.app != "":
		why = "the event is recorded for another app or another URL, so this app may not have handled it"
		next = "give each app a URL of its own, with its own route and namespace " +
			"(docs/gateway/webhooks.md#two-endpoints-at-one-path). If there is only one app and its query has changed, " +
			"list those parameters in ignore-query"
	case endpoint.wildcards != nil:
		why = "the event is recorded for a URL with another path or query, so this endpoint may not have handled it"
		next = "give each path its own route and namespace. Also, " + next
	}
	if rec.Status == "uncertain" {
		next = "onced uncertain -n " + run.ns.Namespace() + " -o json shows the key whose correlationId is recordCorrelation; " +
			"check its outcome in the service, then record it with onced resolve: " +
			"after not_applied, the next delivery runs. Also, " + next
	}
	return run.logUnacknowledgedWebhook(why,
		"status", cmp.Or(rec.Verdict, rec.Status), "recordCorrelation", rec.CorrelationID, "next", next)
}
