package client

import (
	"context"
	"sync/atomic"
)

// insideTxContextKey is the key of a *atomic.Bool in the context of a function of Tx. It is true
// while that function runs.
type insideTxContextKey struct{}

// markContextInsideTx returns the context for a function of Tx, and what to call when that has ended.
func markContextInsideTx(ctx context.Context) (_ context.Context, leave func()) {
	open := new(atomic.Bool)
	open.Store(true)
	return context.WithValue(ctx, insideTxContextKey{}, open), func() { open.Store(false) }
}

// markContextOutsideTx hides an outer Tx from an inner one, which commits its own transaction.
func markContextOutsideTx(ctx context.Context) context.Context {
	return context.WithValue(ctx, insideTxContextKey{}, nil)
}

// warnIfDoInsideTx warns if ctx is that of a running function of Tx. It does not refuse,
// because the work may have no effect in the database.
func (c *Client) warnIfDoInsideTx(ctx context.Context, operation string) {
	if open, ok := ctx.Value(insideTxContextKey{}).(*atomic.Bool); ok && open.Load() {
		c.warnOnce("Do was called inside the transaction of Tx, so its key is committed even if its rows are rolled back: "+
			"write those rows without Do, or call it outside", "operation", operation)
	}
}
