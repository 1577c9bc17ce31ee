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

// claimAsRecorded claims the key. A conflict may only mean that the record is from before a
// deploy, which renamed the operation or gave the request new fields. Then the call takes over
// the record's operation and digest, and asks once more.
func (c *Client) claimAsRecorded(ctx context.Context, call *Call, o *doOptions) (*Reservation, error) {
	res, conflict := c.claimRedriven(ctx, call, *o)
	if !errors.Is(conflict, ErrConflict) {
		return res, conflict
	}
	request := zeroFieldsOf(call.Request, call.AddedFields)
	if len(request.fields) == 0 && len(call.FormerOperations) == 0 {
		return nil, conflict
	}
	o.failOpen = false // the key has a record, so its work may have run
	rec, err := c.conflicting(ctx, call, conflict)
	switch {
	case noDecision(err):
		return nil, err // a conflict would tell the caller not to retry
	case err != nil:
		return nil, conflict
	case rec.Operation != call.Operation && !slices.Contains(call.FormerOperations, rec.Operation):
		return nil, conflict
	}
	if missing := request.missingFrom(rec.RequestHash); missing != nil {
		c.warnFormerForm(call, missing)
		call.Request, call.RequestHash = nil, rec.RequestHash
	} else if rec.Operation == call.Operation {
		return nil, conflict
	}
	call.Operation = rec.Operation
	return c.claimRedriven(ctx, call, *o)
}

// warnFormerForm warns that a request is taken for one that lacks these fields, unless the program
// has named them. The record may just as well be that of another kind of request.
func (c *Client) warnFormerForm(call *Call, missing []string) {
	if call.AddedFields != nil {
		return
	}
	c.warnOnce("a request is taken for a retry of one that lacked some of its fields, although that may have been other work: "+
		"list them in Call.AddedFields if a deploy has added them, or set it to []string{} to get a conflict",
		"operation", call.Operation, "type", fmt.Sprintf("%T", call.Request), "fields", strings.Join(missing, ", "))
}

// conflicting reads the record that a call conflicts with.
func (c *Client) conflicting(ctx context.Context, call *Call, conflict error) (*idem.Record, error) {
	if call.ClaimTimeout > 0 {
		limited, cancel := context.WithTimeout(ctx, call.ClaimTimeout)
		defer cancel()
		ctx = limited
	}
	return c.Get(ctx, GetRequest{Key: cmp.Or(problemOf(conflict).Key, call.Key)})
}
