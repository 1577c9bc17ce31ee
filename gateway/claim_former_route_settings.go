package gateway

import (
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/subsets"
)

// A record may be from before its route was given another operation, or other fields to ignore.

func (r *Rule) validateFormerSettings() error {
	for _, p := range r.FormerIgnore {
		if err := validateJSONPointer(string(p)); err != nil {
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

	getCtx, cancel := context.WithTimeout(ctx, c.g.timeouts.Load().claim)
	defer cancel()
	rec, err := on.Get(getCtx, client.GetRequest{Key: blockingKeyFromError(conflict, c.call.Key)})
	if errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrOverloaded) {
		return false, err // a conflict would tell the caller not to retry
	}
	if err != nil {
		return false, nil
	}

	if !isOperationOnlyConflict(conflict) && !c.comparesOnlyID {
		request := c.findFormerSettingsDigestInput(rec.RequestHash)
		if request == nil {
			// A forgery that ran nothing must not keep the genuine event out.
			return c.rule.isUnverifiedWebhook() && rec.Status == "released" && c.unbindReleasedKey(ctx, on, rec), nil
		}
		c.call.Request, again = request, true
	}

	if rec.Operation != c.call.Operation && c.isFormerOperation(rec.Operation, c.queryDigest) {
		c.call.Operation, again = rec.Operation, true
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
	return len(r.Ignore)+len(r.FormerIgnore) > 0 || r.isUnverifiedWebhook()
}

// isFormerOperation reports whether the route has given this request that operation before. suffix is
// the digest of a webhook's query. A route with an operation of its own once had the method and path.
func (c *claim) isFormerOperation(operation, suffix string) bool {
	matches := func(former string) bool { return operation == operationWithQueryDigest(former, suffix) }
	if slices.ContainsFunc(c.rule.FormerOperations, matches) {
		return true
	}
	plain, suffixed := strings.CutSuffix(operation, suffix)
	return c.rule.Operation != "" && suffixed && operationMatchesRequest(plain, c.in.r)
}

// findFormerSettingsDigestInput returns the form of the request that has this digest under the route's present
// or former settings, or nil.
func (c *claim) findFormerSettingsDigestInput(digest string) jsontext.Value {
	readings := []*bufferedRequest{c.in}
	if c.rule.isUnverifiedWebhook() { // before it had the preset, the route compared the query too
		readings = []*bufferedRequest{c.in.withoutQuery(), c.in}
	}
	account := c.rule.extractAccountHeaders(c.in.r)
	for _, ignore := range c.rule.currentAndFormerIgnoreLists(len(c.in.body)) {
		for _, in := range readings {
			request := in.digestInput(account, ignore)
			if sum, refused := idem.Digest(request); refused == nil && sum == digest {
				return request
			}
		}
	}
	return nil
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

// withoutQuery returns the request as if it had no query.
func (req *bufferedRequest) withoutQuery() *bufferedRequest {
	if req.decoded != nil {
		return req.decoded.withoutQuery()
	}
	bare, address := *req, *req.r.URL
	address.RawQuery = ""
	bare.r = req.r.WithContext(req.r.Context())
	bare.r.URL = &address
	return &bare
}
