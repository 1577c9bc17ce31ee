package gateway

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

// Two endpoints of one sender may share a path, differ in their query, and get the same
// event. The operation of a record therefore ends in a digest of the delivery's query, and a
// copy with another query is neither run nor acknowledged.

// querySuffix returns the end of the operation for a delivery with this query, or "" if the
// query does not count. Order and escaping do not matter.
func (r *Rule) querySuffix(query string) string {
	if r.sender == nil {
		return ""
	}
	var counted []string
	for _, p := range parameters(query) {
		if !slices.Contains(r.IgnoreQuery, p[0]) {
			counted = append(counted, url.QueryEscape(p[0])+"="+url.QueryEscape(p[1]))
		}
	}
	if counted == nil {
		return ""
	}
	slices.Sort(counted)
	sum := sha256.Sum256([]byte(strings.Join(counted, "&")))
	return fmt.Sprintf(" ?%x", sum[:8])
}

var querySuffixPattern = regexp.MustCompile(` \?[0-9a-f]{16}$`)

// withSuffix appends a query's suffix to an operation, or to its digest if that is too long.
func withSuffix(operation, suffix string) string {
	if len(operation)+len(suffix) > idem.MaxOperationLength {
		operation = fmt.Sprintf("sha256-%x", sha256.Sum256([]byte(operation)))
	}
	return operation + suffix
}

// compareEndpoint reports whether the operation of a record has the path of the delivery,
// and whether it has its query.
func (c *claim) compareEndpoint(operation string) (samePath, sameQuery bool) {
	suffix := querySuffixPattern.FindString(operation)
	plain := strings.TrimSuffix(operation, suffix)
	samePath = operation == withSuffix(c.rule.operation(c.in.r), suffix) ||
		c.rule.Operation == "" && (spells(plain, c.in.r) || spells(plain, withOtherSlash(c.in.r)))
	return samePath, suffix == c.query
}

// unbind lets a delivery claim a key that was released under another query. A release binds
// the key to its operation, so unbind claims it with that operation, runs nothing, and
// releases it unbound. It reports whether the delivery should try its own claim again.
func (c *claim) unbind(ctx context.Context, on *client.Client, conflict error) bool {
	short, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	rec, err := on.Get(short, client.GetRequest{Key: keyOf(conflict, c.call.Key)})
	if err != nil || rec.Status != "released" && !rec.Takeover {
		return false
	}
	if samePath, sameQuery := c.compareEndpoint(rec.Operation); !samePath || sameQuery {
		return false
	}
	call := c.call
	call.Operation, call.Request, call.RequestHash = rec.Operation, nil, rec.RequestHash
	call.RedriveFor, call.Wait, call.ProbeURL = 0, 0, ""
	_, err = client.Do(ctx, on, call, func(context.Context, client.Attempt) (jsontext.Value, error) {
		return nil, client.Unbound(errors.New("a delivery with another query takes over"))
	}, client.Detached())
	return reportedBy(err) == Release
}

// otherQuery refuses a copy of an event that is recorded for another query.
func (u *run) otherQuery() *idem.Error {
	return u.unacknowledged("the event is recorded for a URL with another query, so this endpoint may not have handled it", "next",
		`if two endpoints share this path, give one its own route with query = "NAME=VALUE" and its own namespace; `+
			"if it is one endpoint, list its parameters in ignore-query (docs/webhooks.md)")
}
