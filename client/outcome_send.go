package client

import (
	"context"
	"encoding/json/jsontext"
	"errors"
	"time"
)

// outcomeToRecord is a commit or a failure as Do sends it. It does not refer to the run's value,
// so it can be sent again after Do has returned.
type outcomeToRecord struct {
	c          *Client
	key, token string
	generation uint64 // of the cluster that granted the claim
	ttl        time.Duration
	response   jsontext.Value // nil: none
	omitted    bool

	errorCode   string // "": a commit
	allAttempts bool

	refusal error // why a node did not take the response
}

// send records o. A response that a node refuses is recorded as omitted, because the
// effect has happened.
func (o *outcomeToRecord) send(ctx context.Context) (s *Settlement, err error) {
	var response any
	if o.response != nil {
		response = encodedResult(o.response)
	}
	if o.errorCode == "" {
		s, err = o.c.Commit(ctx, CommitRequest{
			Key: o.key, Token: o.token, TTL: o.ttl, Response: response, OmitResponse: o.omitted,
		})
	} else {
		s, err = o.c.Fail(ctx, FailRequest{
			Key: o.key, Token: o.token, TTL: o.ttl, Response: response, OmitResponse: o.omitted,
			ErrorCode: o.errorCode, AllAttempts: o.allAttempts,
		})
	}
	if response != nil && errors.Is(err, ErrInvalid) {
		o.refusal = err
		o.omitResponse()
		return o.send(ctx)
	}
	return s, err
}

func (o *outcomeToRecord) omitResponse() { o.response, o.omitted = nil, true }

func (o *outcomeToRecord) verdictName() string {
	if o.errorCode == "" {
		return "committed"
	}
	return "failed"
}
