package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/onced/onced/idem"
)

// claimAcceptingPreDeployRecord claims the key. A conflict may only mean that the record is from before a
// deploy, which renamed the operation, gave the request new fields, or changed the form of its numbers.
// Then the call takes over the record's operation and digest, and asks once more.
func (c *Client) claimAcceptingPreDeployRecord(ctx context.Context, call *Call, o *doOptions) (*Reservation, error) {
	res, conflict := c.claimDroppingUnsupportedRedrive(ctx, call, *o)
	if !errors.Is(conflict, ErrConflict) {
		return res, conflict
	}

	var forms []*zeroRequestFields
	for _, encoded := range encodeRequestForms(call.Request) {
		forms = append(forms, findZeroRequestFields(call.Request, encoded, call.AddedFields))
	}
	if len(forms) == 0 || len(forms) == 1 && len(forms[0].fields) == 0 && len(call.FormerOperations) == 0 {
		return nil, conflict
	}

	o.failOpen = false // the key has a record, so its work may have run
	rec, err := c.getConflictingRecord(ctx, call, conflict)
	switch {
	case isUndecidedCallError(err):
		return nil, err // a conflict would tell the caller not to retry
	case err != nil:
		return nil, conflict
	case rec.Operation != call.Operation && !slices.Contains(call.FormerOperations, rec.Operation):
		return nil, conflict
	}

	if c.matchesFormerRequest(call, forms, rec.RequestHash) {
		call.Request, call.RequestHash = nil, rec.RequestHash
	} else if rec.Operation == call.Operation {
		return nil, conflict
	}
	call.Operation = rec.Operation
	return c.claimDroppingUnsupportedRedrive(ctx, call, *o)
}

// matchesFormerRequest reports whether digest is that of the call's request in its other form, or
// without some of its zero fields.
func (c *Client) matchesFormerRequest(call *Call, forms []*zeroRequestFields, digest string) bool {
	if digest != "" && digest == otherRequestDigest(call.Request) {
		return true
	}
	for _, form := range forms {
		if missing := form.findOmissionsMatchingDigest(digest); missing != nil {
			c.warnOfUnlistedAddedFields(call, missing)
			return true
		}
	}
	return false
}

// warnOfUnlistedAddedFields warns that a request is taken for one that lacks these fields, unless
// the program has listed them in Call.AddedFields. The record may just as well be that of another
// kind of request.
func (c *Client) warnOfUnlistedAddedFields(call *Call, missing []string) {
	if call.AddedFields != nil {
		return
	}
	c.warnOnce("a request is taken for a retry of one that lacked some of its fields, although that may have been other work: "+
		"list them in Call.AddedFields if a deploy has added them, or set it to []string{} to get a conflict",
		"operation", call.Operation, "type", fmt.Sprintf("%T", call.Request), "fields", strings.Join(missing, ", "))
}

// getConflictingRecord reads the record that a call conflicts with.
func (c *Client) getConflictingRecord(ctx context.Context, call *Call, conflict error) (*idem.Record, error) {
	if call.ClaimTimeout > 0 {
		limited, cancel := context.WithTimeout(ctx, call.ClaimTimeout)
		defer cancel()
		ctx = limited
	}
	return c.Get(ctx, GetRequest{Key: cmp.Or(asIdemError(conflict).Key, call.Key)})
}
