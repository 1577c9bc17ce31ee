package client

import (
	"context"
	"sync/atomic"
)

// openTxKey is the key of a *atomic.Bool in the context of a function of Tx. It is true
// while that function runs.
type openTxKey struct{}

// insideTx returns the context for a function of Tx, and what to call when that has ended.
func insideTx(ctx context.Context) (_ context.Context, leave func()) {
	open := new(atomic.Bool)
	open.Store(true)
	return context.WithValue(ctx, openTxKey{}, open), func() { open.Store(false) }
}

// outsideTx hides an outer Tx from an inner one, which commits its own transaction.
func outsideTx(ctx context.Context) context.Context {
	return context.WithValue(ctx, openTxKey{}, nil)
}

// warnInsideTx warns if ctx is that of a running function of Tx. It does not refuse,
// because the work may have no effect in the database.
func (c *Client) warnInsideTx(ctx context.Context, operation string) {
	if open, ok := ctx.Value(openTxKey{}).(*atomic.Bool); ok && open.Load() {
		c.warnOnce("Do was called inside the transaction of Tx, so its key is committed even if its rows are rolled back: "+
			"write those rows without Do, or call it outside", "operation", operation)
	}
}
