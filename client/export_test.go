package client

import (
	"context"
	"testing"

	"github.com/onced/onced/idem"
)

// Endpoints returns the base URLs that the client knows.
func (c *Client) Endpoints() []string { return c.api.Endpoints() }

// WithBatching turns batches on again after WithTransport.
func WithBatching() Option {
	return func(c *config) error {
		c.Batch = true
		return nil
	}
}

var FastEncodeBody, Encoding = fastEncodeBody, encoding

// FastDecodeResponse returns what fastDecodeResponse reads, or nil.
func FastDecodeResponse(b []byte) *idem.Answer {
	var ans keyResponse
	if !fastDecodeResponse(b, &ans) {
		return nil
	}
	ans.Record = &ans.record
	return &ans.Answer
}

// SetMaxUnrecordedBytes lowers the bound on kept responses, for a test that is not parallel.
func SetMaxUnrecordedBytes(t *testing.T, bytes int) {
	usual := maxUnrecordedBytes
	maxUnrecordedBytes = bytes
	t.Cleanup(func() { maxUnrecordedBytes = usual })
}

// FillOutcomeQueue fills the empty queue of c with placeholders that are never sent.
func FillOutcomeQueue(t *testing.T, c *Client) {
	c.unrecorded.queue = make([]*outcomeToRecord, maxUnrecordedOutcomes)
	t.Cleanup(func() { c.unrecorded.queue = nil })
}

// LeaveSpaceForUnusedClaims makes the empty queue of unused claims full after n of them.
func (c *Client) LeaveSpaceForUnusedClaims(n int) {
	c.unusedClaims.mu.Lock()
	defer c.unusedClaims.mu.Unlock()
	c.unusedClaims.count = maxUnusedClaims - n
}

// KeepLeaseRenewed keeps the lease of claim until ctx ends, or returns why it was lost.
func KeepLeaseRenewed(ctx context.Context, c *Client, claim *Claim) error {
	return newLeaseKeeper(c, claim, 0).renewLoop(ctx)
}

// WithInFlightRequestLimit turns the limit on requests under way on again after WithTransport.
func WithInFlightRequestLimit(n int) Option {
	return func(c *config) error {
		c.Connections = n
		return nil
	}
}
