package client

import (
	"context"
	"testing"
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

var PlainAnswer, PlainBody, Encoding = plainAnswer, plainBody, encoding

// LimitUnrecorded lowers the bound on kept responses, for a test that is not parallel.
func LimitUnrecorded(t *testing.T, bytes int) {
	usual := unrecordedBytes
	unrecordedBytes = bytes
	t.Cleanup(func() { unrecordedBytes = usual })
}

// Renew keeps the lease of claim until ctx ends, or returns why it was lost.
func Renew(ctx context.Context, c *Client, claim *Claim) error {
	return newLeaseKeeper(c, claim, 0).renew(ctx)
}

// WithConnections turns the limit on requests under way on again after WithTransport.
func WithConnections(n int) Option {
	return func(c *config) error {
		c.Connections = n
		return nil
	}
}
