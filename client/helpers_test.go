package client_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

const key = "order-0001"

const ms = time.Millisecond

func nthKey(i int) string { return fmt.Sprint(key, "-", i) }

func assertNoError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Error(err)
	}
}

// assertErrorIs fails the test unless err matches all targets.
func assertErrorIs(t testing.TB, err error, targets ...error) {
	t.Helper()
	for _, target := range targets {
		if !errors.Is(err, target) {
			t.Errorf("the call returned the error %v, want %v", err, target)
		}
	}
}

func mustAPIError(t testing.TB, err error) *idem.Error {
	t.Helper()
	p, ok := errors.AsType[*idem.Error](err)
	if !ok {
		t.Fatalf("the call returned the error %v, want an *idem.Error", err)
	}
	return p
}

// mustReserve claims key.
func mustReserve(t testing.TB, c *client.Client, key string) *client.Claim {
	t.Helper()
	res, err := c.Reserve(t.Context(), client.ReserveRequest{Key: key})
	if err != nil || res.Claim == nil {
		t.Fatalf("reserve of %s got no claim: error = %v", key, err)
	}
	return res.Claim
}

func unavailableError(applied idem.Applied, after time.Duration) error {
	return &idem.Error{Code: idem.CodeUnavailable, Applied: applied, RetryAfter: after}
}

func contextWithTimeout(t testing.TB, d time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(t.Context(), d)
}
