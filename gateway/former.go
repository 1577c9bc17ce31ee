package gateway

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/subsets"
)

// A record may be from before its route was given another operation, or other fields to ignore.

// checkFormer validates the former settings of a rule.
func (r *Rule) checkFormer() error {
	for _, p := range r.FormerIgnore {
		if err := checkPointer(string(p)); err != nil {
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

// reconcile handles a conflict. If the record is that of the same request under the route's former
// settings, the call takes over its form. It reports whether the claim should be tried again.
func (c *claim) reconcile(ctx context.Context, on *client.Client, conflict error) (again bool, err error) {
	if !c.mayHaveFormerForm(conflict) {
		return false, nil
	}
	short, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	rec, err := on.Get(short, client.GetRequest{Key: keyOf(conflict, c.call.Key)})
	if errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrOverloaded) {
		return false, err // a conflict would tell the caller not to retry
	}
	if err != nil {
		return false, nil
	}
	if !onlyOperationDiffers(conflict) && !c.byID {
		request := c.requestWithDigest(rec.RequestHash)
		if request == nil {
			// A forgery that ran nothing must not keep the genuine event out.
			return c.rule.unverified() && rec.Status == "released" && c.unbind(ctx, on, rec), nil
		}
		c.call.Request, again = request, true
	}
	if rec.Operation != c.call.Operation && c.hadOperation(rec.Operation, c.query) {
		c.call.Operation, again = rec.Operation, true
	}
	return again, nil
}

// mayHaveFormerForm reports whether it is worth reading the record that a call conflicts with.
func (c *claim) mayHaveFormerForm(conflict error) bool {
	r := c.rule
	renamed := r.Operation != "" || len(r.FormerOperations) > 0
	if onlyOperationDiffers(conflict) || c.byID {
		return renamed
	}
	return len(r.Ignore)+len(r.FormerIgnore) > 0 || r.unverified()
}

// hadOperation reports whether the route has named this request so before. suffix is that of a
// webhook's query. A route with an operation of its own once had the method and path.
func (c *claim) hadOperation(operation, suffix string) bool {
	if slices.ContainsFunc(c.rule.FormerOperations, func(former string) bool { return operation == withSuffix(former, suffix) }) {
		return true
	}
	plain, suffixed := strings.CutSuffix(operation, suffix)
	return c.rule.Operation != "" && suffixed && spells(plain, c.in.r)
}

// requestWithDigest returns the form of the request that has this digest under the route's present
// or former settings, or nil.
func (c *claim) requestWithDigest(digest string) jsontext.Value {
	readings := []*incoming{c.in}
	if c.rule.unverified() { // before it had the preset, the route compared the query too
		readings = []*incoming{c.in.withoutQuery(), c.in}
	}
	account := c.rule.accountOf(c.in.r)
	for _, ignore := range c.rule.ignoreLists(len(c.in.body)) {
		for _, in := range readings {
			request := in.request(account, ignore)
			if sum, refused := idem.Digest(request); refused == nil && sum == digest {
				return request
			}
		}
	}
	return nil
}

// ignoreLists returns what the route ignores, and what it may have ignored earlier. Fewer fields
// need no setting, because that comparison is stricter. size is that of the body.
func (r *Rule) ignoreLists(size int) [][]Pattern {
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
func (in *incoming) withoutQuery() *incoming {
	if in.opened != nil {
		return in.opened.withoutQuery()
	}
	bare, address := *in, *in.r.URL
	address.RawQuery = ""
	bare.r = in.r.WithContext(in.r.Context())
	bare.r.URL = &address
	return &bare
}
