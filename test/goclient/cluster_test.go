package goclient

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/internal/lab/nodetest"
)

// Many clients, each connected to its own node, submit every key several times to a
// real cluster. Each key has one effect, and all clients get the same value.
func TestConcurrentClientsRunEachKeyOnceOnRealNodes(t *testing.T) {
	t.Parallel()
	endpoints := nodetest.Endpoints(nodetest.StartDevCluster(t))
	const keys, copies = 40, 6
	var effects [keys]atomic.Int32
	var wg sync.WaitGroup
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()

	clients := make([]*client.Client, len(endpoints))
	for i := range clients {
		c, err := client.New(client.WithEndpoints(endpoints[i:]...), client.WithEndpoints(endpoints[:i]...))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		clients[i] = c
	}

	for k := range keys {
		for n := range copies {
			wg.Go(func() {
				call := client.Call{Key: fmt.Sprintf("real-%05d", k), Operation: "pay", Request: k, Wait: 20 * time.Second}
				out, err := client.Do(ctx, clients[n%len(clients)], call, func(context.Context, client.Attempt) (string, error) {
					return fmt.Sprintf("effect %d of %d", effects[k].Add(1), k), nil
				})
				if want := fmt.Sprintf("effect 1 of %d", k); err != nil || out.Value != want {
					t.Errorf("Do of key %d = %q, %v, want %q", k, out.Value, err, want)
				}
			})
		}
	}
	wg.Wait()

	for k := range keys {
		if n := effects[k].Load(); n != 1 {
			t.Errorf("key %d had %d effects, want 1", k, n)
		}
	}

	// Each of the other calls once, with the responses of the real API.
	c := clients[0]
	claim := mustReserve(t, c, "real-call-1")
	extend := client.ExtendRequest{Key: "real-call-1", Token: claim.Token, Lease: time.Minute}
	if ext, err := c.Extend(ctx, extend); err != nil || ext.Lease.Length() < 59*time.Second {
		t.Errorf("Extend = %+v, %v, want a lease of a minute", ext, err)
	}

	res, err := c.Batch(ctx, client.ReleaseRequest{Key: "real-call-1", Token: claim.Token}, client.CancelRequest{Key: "real-call-2", Reason: "late"})
	if err != nil || res[0].Err != nil || res[1].Err != nil {
		t.Errorf("Batch of a release and a cancel = %+v, %v, want both to succeed", res, err)
	}
	list, err := clients[1].List(ctx, client.ListRequest{Prefix: "real-call", MinIndex: res[0].Settlement.Index})
	if err != nil || len(list.Records) != 2 || list.Records[0].Status != "released" || list.Records[1].Status != "cancelled" {
		t.Errorf("List through another client = %+v, %v, want a released and a cancelled key", list, err)
	}

	t.Run("response omitted", func(t *testing.T) { testOversizedResponseIsOmitted(t, c) })
	t.Run("doubt", func(t *testing.T) { testUncertainKeyIsResolved(t, c, clients[1]) })
}

// A run does not know its outcome. Callers that wait learn that at once, even from another
// node, and a person who knows the outcome can record it at once, although the lease
// lasts an hour.
func testUncertainKeyIsResolved(t *testing.T, c, other *client.Client) {
	job := client.Call{Key: "real-doubt", Lease: time.Hour, Wait: 20 * time.Second}
	began, waiter := make(chan struct{}), make(chan error, 1)
	go func() {
		<-began
		_, err := client.Do(t.Context(), other, job, mustNotRun(t))
		waiter <- err
	}()

	_, err := client.Do(t.Context(), c, job, func(context.Context, client.Attempt) (int, error) {
		close(began)
		return 0, errConnectionReset
	})
	u, ok := errors.AsType[*client.UncertainError](err)
	if !ok {
		t.Fatalf("Do whose work returns a plain error: error = %v, want an UncertainError", err)
	}
	assertErrorIs(t, <-waiter, client.ErrUncertain)

	resolve := client.ResolveRequest{Key: u.Key, Token: u.Token, Verdict: "committed", Response: 7, Reason: "in the statement", Actor: "alice"}
	if _, err := other.Resolve(t.Context(), resolve); err != nil {
		t.Fatal(err)
	}
	failingWork := func(context.Context, client.Attempt) (int, error) { return 0, errConnectionReset }
	if out, err := client.Do(t.Context(), c, job, failingWork); err != nil || out.Value != 7 {
		t.Errorf("Do after the resolve = %+v, %v, want a replay of 7", out, err)
	}
}

// If a response is too large to send, that is recorded.
func testOversizedResponseIsOmitted(t *testing.T, c *client.Client) {
	claim := mustReserve(t, c, orderKey)
	s, err := c.Commit(t.Context(), client.CommitRequest{Key: orderKey, Token: claim.Token, Response: strings.Repeat("x", 2<<20)})
	if err != nil || !s.Record.ResponseOmitted {
		t.Fatalf("Commit of 2 MiB = %+v, %v, want it recorded with the response omitted", s, err)
	}
	for range 2 {
		s, err = c.Commit(t.Context(), client.CommitRequest{Key: orderKey, Token: claim.Token, OmitResponse: true})
		if err != nil || !s.Repeated {
			t.Errorf("Commit again with OmitResponse = %+v, %v, want it accepted as a repeat", s, err)
		}
	}
	_, err = client.Do(t.Context(), c, client.Call{Key: orderKey}, mustNotRun(t))
	assertErrorIs(t, err, client.ErrReplay)
}
