package gateway

import (
	"context"
	"encoding/json/jsontext"
	"fmt"
	"slices"
	"strings"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway/internal/payload"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/subsets"
)

// A record may be from before its route was given another operation, or other fields to ignore. It may
// also have the digest of an older release (see claim_older_records.go).

func (r *Rule) validateFormerSettings() error {
	for _, p := range r.FormerIgnore {
		if err := payload.ValidateJSONPointer(string(p)); err != nil {
			return fmt.Errorf("former-ignore: %w", err)
		}
	}
	for _, name := range r.FormerOperations {
		if err := idem.CheckOperation(name); err != nil {
			return fmt.Errorf("former-operations: %w", err)
		}
	}
	return nil
}

// adoptFormerSettings handles a conflict. If the record is that of the same request under the route's
// former settings, the call adopts the record's request and operation. It reports whether to try the
// claim again.
func (c *claim) adoptFormerSettings(ctx context.Context, on *client.Client, conflict error) (again bool, err error) {
	if !c.mayMatchFormerSettings(conflict) {
		return false, nil
	}

	rec, err := c.readRefusingRecord(ctx, on, conflict)
	if rec == nil {
		return false, err
	}

	if !isOperationOnlyConflict(conflict) && !c.comparesOnlyID {
		request := c.findFormerSettingsDigestInput(rec)
		if request == nil {
			// A forgery that ran nothing must not keep the genuine event out.
			return c.rule.isUnverifiedWebhook() && rec.Status == "released" && c.unbindReleasedKey(ctx, on, rec), nil
		}
		c.call.Request, again = request, true
	}

	if rec.Operation != c.call.Operation && c.isFormerOperation(rec.Operation, c.queryDigest) {
		c.call.Operation, again = rec.Operation, true
	}
	if again && rec.Operation == c.call.Operation && !c.comparesOnlyID {
		c.unbindOlderReleasedKey(ctx, on, rec)
	}
	return again, nil
}

// mayMatchFormerSettings reports whether it is worth reading the record that a call conflicts with.
func (c *claim) mayMatchFormerSettings(conflict error) bool {
	r := c.rule
	renamed := r.Operation != "" || len(r.FormerOperations) > 0
	if isOperationOnlyConflict(conflict) || c.comparesOnlyID {
		return renamed
	}
	return renamed || len(r.Ignore)+len(r.FormerIgnore) > 0 || r.isUnverifiedWebhook() || c.digestHasHostAtGateway()
}

// isFormerOperation reports whether the route has given this request that operation before. suffix is
// the digest of a webhook's query. A route with an operation of its own once had the method and path.
func (c *claim) isFormerOperation(operation, suffix string) bool {
	matches := func(former string) bool { return operation == operationWithQueryDigest(former, suffix) }
	if slices.ContainsFunc(c.rule.FormerOperations, matches) {
		return true
	}
	plain, suffixed := strings.CutSuffix(operation, suffix)
	return c.rule.Operation != "" && suffixed && operationMatchesRequest(plain, c.in.HTTP)
}

// findFormerSettingsDigestInput returns the form of the request that has the record's digest under the route's present
// or former settings, or nil.
func (c *claim) findFormerSettingsDigestInput(rec *idem.Record) jsontext.Value {
	readings := []*payload.Request{c.in}
	if c.rule.isUnverifiedWebhook() { // before it had the preset, the route compared the query too
		readings = []*payload.Request{c.in.WithoutQuery(), c.in}
	}
	accounts, routes := c.possibleAccountFields(rec), c.possibleRouteFields(rec)
	for _, ignore := range c.rule.currentAndFormerIgnoreLists(len(c.in.Body)) {
		for _, in := range readings {
			fields := in.DigestFields(ignore)
			for _, fields.Account = range accounts {
				for _, fields.Route = range routes {
					request := fields.MarshalCanonical()
					if sum, refused := idem.Digest(request); refused == nil && sum == rec.RequestHash {
						return request
					}
				}
			}
		}
	}
	return nil
}

// possibleAccountFields returns what payload.DigestFields.Account may be in a record of this request.
func (c *claim) possibleAccountFields(rec *idem.Record) [][]string {
	own := c.rule.extractAccountHeaders(c.in.HTTP)
	if isFromOlderRelease(rec) && c.digestHasHostAtGateway() {
		return [][]string{own, own[:len(own)-2]} // Host and its value come last
	}
	return [][]string{own}
}

// possibleRouteFields returns what payload.DigestFields.Route may be in a record of this request. It is empty
// if the route had no operation then.
func (c *claim) possibleRouteFields(rec *idem.Record) [][]string {
	own := c.rule.methodAndWildcardValues(c.in.HTTP)
	if c.rule.isNamedOperation(rec.Operation) && !isFromOlderRelease(rec) {
		return [][]string{own}
	}
	return [][]string{own, nil}
}

// isNamedOperation reports whether a record's operation is the one that the route names today.
func (r *Rule) isNamedOperation(operation string) bool {
	return r.Operation != "" && operation == operationWithQueryDigest(r.Operation, queryDigestPattern.FindString(operation))
}

// currentAndFormerIgnoreLists returns what the route ignores, and what it may have ignored earlier. Fewer fields
// need no setting, because that comparison is stricter. size is that of the body.
func (r *Rule) currentAndFormerIgnoreLists(size int) [][]Pattern {
	lists := [][]Pattern{r.Ignore, nil, r.FormerIgnore}
	all := slices.Concat(r.FormerIgnore, r.Ignore)
	for added := range subsets.Of(len(all), size) {
		var list []Pattern
		for i, pattern := range all {
			if !slices.Contains(added, i) {
				list = append(list, pattern)
			}
		}
		lists = append(lists, list)
	}
	if len(r.FormerIgnore) > 0 {
		lists = append(lists, all)
	}
	return lists
}
