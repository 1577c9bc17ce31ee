package gateway_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/idem"
)

// A rule that replays needs a namespace that does so too. The error contains the
// command.
func TestCheckNamesTheCommandThatFixesTheNamespace(t *testing.T) {
	t.Parallel()
	upstream, _ := startStatusEchoUpstream(t)
	gw := startProxy(t, upstream, gateway.Rule{Namespace: "orders"})
	var policy *gateway.PolicyError
	if err := gw.guard.Check(t.Context()); !errors.As(err, &policy) || policy.Command != "onced ns set orders" {
		t.Errorf("Check without the namespace = %v, want a PolicyError whose command creates it", err)
	}

	trades := gateway.TradingWebhook()
	trades.Namespace = "trading"
	if err := gw.guard.CheckRules(t.Context(), []gateway.Rule{trades}); !errors.As(err, &policy) ||
		policy.Command != "onced ns set trading --preset gateway" {
		t.Errorf("CheckRules without the trading namespace = %v, want a PolicyError with --preset gateway", err)
	}

	gw.setPolicy(t, "orders", `{"preset":"gateway"}`)
	if err := gw.guard.Check(t.Context()); !errors.As(err, &policy) || policy.Command != "onced ns set orders --preset strict" {
		t.Errorf("Check of a namespace with the policy preset gateway = %v, want a PolicyError with --preset strict",
			err)
	}

	gw.setPolicy(t, "orders", `{"preset":"strict","onDuplicate":"reject"}`)
	if err := gw.guard.Check(t.Context()); !errors.As(err, &policy) || policy.Command != "onced ns set orders --on-duplicate replay" {
		t.Errorf("Check of a namespace that rejects duplicates = %v, want a PolicyError with --on-duplicate replay",
			err)
	}
	// If the cluster refuses duplicates, the caller still gets 409.
	gw.assertStatusAndCode(gw.post("/x?status=201", "order-0001", ""), 201, "")
	gw.assertStatusAndCode(gw.post("/x?status=201", "order-0001", ""), 409, "idempotency_duplicate")
	if err := gw.guard.CheckRules(t.Context(), []gateway.Rule{{Namespace: "orders", OnDuplicate: gateway.Reject}}); err != nil {
		t.Errorf("CheckRules when rule and namespace both reject duplicates = %v, want nil", err)
	}

	gw.setPolicy(t, "orders", `{"onDuplicate":"replay"}`)
	if err := gw.guard.Check(t.Context()); err != nil {
		t.Error(err)
	}

	gw.guard.ExpectTimeout(gateway.SetRealClaimTimeout)
	gw.withLock(func() { gw.fault = &idem.Error{Code: idem.CodeUnavailable, Applied: idem.AppliedNo} })
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	if err := gw.guard.Check(ctx); !errors.Is(err, client.ErrUnavailable) || errors.As(err, &policy) {
		t.Errorf("Check while the cluster is unavailable = %v, want ErrUnavailable and no PolicyError", err)
	}
}
