package client

import (
	"context"
	"sync/atomic"
)

// OutsideDatabase says that the effect of the run is outside the database, as the charge of a card
// is, so that no rollback can undo it. Without this option, Do is refused inside a function of Tx.
func OutsideDatabase() DoOption { return func(o *doOptions) { o.outsideDatabase = true } }

// txFunction is one call of a function of Tx. Its context has it under txFunctionContextKey.
type txFunction struct {
	returned atomic.Bool
	outer    *txFunction // the function that called this Tx, or nil
}

type txFunctionContextKey struct{}

// markContextInsideTx returns the context for a function of Tx, and what to call when that has ended.
func markContextInsideTx(ctx context.Context) (_ context.Context, leave func()) {
	f := &txFunction{}
	f.outer, _ = ctx.Value(txFunctionContextKey{}).(*txFunction)
	return context.WithValue(ctx, txFunctionContextKey{}, f), func() { f.returned.Store(true) }
}

// refuseInsideTx returns an error if ctx is that of a function of Tx that is still running.
func refuseInsideTx(ctx context.Context) error {
	f, _ := ctx.Value(txFunctionContextKey{}).(*txFunction)
	for ; f != nil; f = f.outer {
		if !f.returned.Load() {
			return newInvalidRequestError("Do was called inside the transaction of Tx, so its key would stay committed " +
				"if its rows were rolled back. Write those rows without Do, or give them a Tx of their own. " +
				"If the effect is outside the database, as a card's charge is, pass client.OutsideDatabase() to Do")
		}
	}
	return nil
}
