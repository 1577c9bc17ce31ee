// Package goclient tests the Go client against real nodes.
package goclient

import (
	"context"
	"errors"
	"testing"

	"github.com/onced/onced/client"
)

const orderKey = "order-0001"

var errConnectionReset = errors.New("connection reset")

func assertErrorIs(t testing.TB, err, target error) {
	t.Helper()
	if !errors.Is(err, target) {
		t.Errorf("the error is %v, want %v", err, target)
	}
}

func mustReserve(t testing.TB, c *client.Client, key string) *client.Claim {
	t.Helper()
	res, err := c.Reserve(t.Context(), client.ReserveRequest{Key: key})
	if err != nil || res.Claim == nil {
		t.Fatalf("Reserve of %s = %+v, %v, want a claim", key, res, err)
	}
	return res.Claim
}

func mustNotRun(t testing.TB) func(context.Context, client.Attempt) (int, error) {
	return func(context.Context, client.Attempt) (int, error) {
		t.Error("the work ran again for a key that had already run")
		return 0, nil
	}
}
