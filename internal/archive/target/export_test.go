package target

import (
	"context"
	"time"
)

// SetStallTimeout sets how long a call of a target may make no progress.
func SetStallTimeout(t Target, limit time.Duration) {
	switch t := t.(type) {
	case *directoryTarget:
		t.guard.Limit = limit
	case *bucketTarget:
		t.transport.limit = limit
	}
}

// RequestHostOf returns the host to which a bucket with a region sends its requests. It sends none.
func RequestHostOf(ctx context.Context, t Target) (string, error) {
	b := t.(*bucketTarget)
	var host string
	err := b.callWithCredentials(ctx, "read", "a", func() error {
		signed, err := b.client.PresignedGetObject(ctx, b.bucket, "a", time.Minute, nil)
		if err == nil {
			host = signed.Host
		}
		return err
	})
	return host, err
}
