package nodetest

import (
	"context"
	"testing"
)

// Receive is <-from with a limit. If nothing arrives within WaitLimit, as WithElasticTimeout counts it, it fails
// the test and ends the goroutine that called it.
func Receive[T any](t testing.TB, from <-chan T) (value T) {
	t.Helper()
	ctx, cancel := WithElasticTimeout(context.Background(), WaitLimit)
	defer cancel()
	select {
	case value = <-from:
	case <-ctx.Done():
		t.Fatalf("timed out after %s, waiting to receive from a %T", WaitLimit, from)
	}
	return value
}
