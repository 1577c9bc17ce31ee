package client

import (
	"context"
	"errors"
	"time"

	"github.com/go-json-experiment/json/jsontext"
)

// verdict is a commit or a failure as Do sends it. It does not refer to the run's value,
// so it can be sent again after Do has returned.
type verdict struct {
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

// send records v. A response that a node refuses is recorded as omitted, because the
// effect has happened.
func (v *verdict) send(ctx context.Context) (s *Settlement, err error) {
	var response any
	if v.response != nil {
		response = v.response
	}
	if v.errorCode == "" {
		s, err = v.c.Commit(ctx, CommitRequest{Key: v.key, Token: v.token, TTL: v.ttl, Response: response, OmitResponse: v.omitted})
	} else {
		s, err = v.c.Fail(ctx, FailRequest{
			Key: v.key, Token: v.token, TTL: v.ttl, Response: response, OmitResponse: v.omitted,
			ErrorCode: v.errorCode, AllAttempts: v.allAttempts,
		})
	}
	if response != nil && errors.Is(err, ErrInvalid) {
		v.refusal = err
		v.omit()
		return v.send(ctx)
	}
	return s, err
}

func (v *verdict) omit() { v.response, v.omitted = nil, true }

func (v *verdict) name() string {
	if v.errorCode == "" {
		return "committed"
	}
	return "failed"
}
