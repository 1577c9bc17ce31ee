package client_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
)

// Calls without a token contain the log time until which their caller waits. It is
// never too early. It is too late by at most the time that the response took from which
// the client knows the log time. Calls with a token have no such limit.
func TestDeadline(t *testing.T) {
	t.Parallel()
	for name, trip := range map[string]time.Duration{"near": 0, "far": 700 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n, w := newWire()
				w.fate = func(sent, int) fate { return fate{after: trip} }
				c := dial(t, w)

				time.Sleep(900 * time.Microsecond) // truncated in Onced-Time
				claim := mustReserve(t, c, key)
				if at := w.calls("")[0].header["Onced-Deadline"]; at != nil {
					t.Errorf("the first call has the Onced-Deadline %s, want none before log time is known", at)
				}

				// The log time in a response that waited is from long after the call was
				// sent.
				other := dial(t, &wire{nodes: w.nodes})
				first := mustReserve(t, other, "order-0009")
				time.AfterFunc(3*time.Second, func() {
					if _, err := other.Commit(context.Background(), client.CommitRequest{Key: first.Key, Token: first.Token}); err != nil {
						t.Error(err)
					}
				})
				if _, err := c.Reserve(t.Context(), client.ReserveRequest{Key: first.Key, Wait: 5 * time.Second}); err != nil {
					t.Error(err)
				}

				time.Sleep(1234567 * time.Microsecond)
				ctx, cancel := contextFor(t, 7*time.Second)
				defer cancel()
				over := n.now().Time.Std().Add(7 * time.Second)
				if _, err := c.Reserve(ctx, client.ReserveRequest{Key: "order-0002"}); err != nil {
					t.Error(err)
				}
				if _, err := c.Cancel(ctx, client.CancelRequest{Key: "order-0003", Reason: "withdrawn"}); err != nil {
					t.Error(err)
				}
				if _, err := c.Batch(ctx, client.CancelRequest{Key: "order-0004", Reason: "withdrawn"}); err != nil {
					t.Error(err)
				}
				if _, err := c.Commit(ctx, client.CommitRequest{Key: key, Token: claim.Token}); err != nil {
					t.Error(err)
				}

				for _, s := range w.calls("")[2:] {
					lines := s.header["Onced-Deadline"]
					if s.op == "commit" {
						if lines != nil {
							t.Errorf("the commit has the Onced-Deadline %s, want none", lines)
						}
						continue
					}
					if len(lines) != 1 {
						t.Fatalf("%s has the Onced-Deadline headers %q, want one", s.op, lines)
					}
					at, err := time.Parse(time.RFC3339, lines[0])
					if late := at.Sub(over); err != nil || late <= -time.Millisecond || late > trip+time.Millisecond {
						t.Errorf("the Onced-Deadline of %s is %s after its caller's (error %v), want 0 to %s",
							s.op, late, err, trip)
					}
				}
			})
		})
	}
}

// A call that was delayed at a node until its caller had gone claims nothing.
func TestDeadlineIsOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, w := newWire()
		c := dial(t, w, client.WithEndpoints("http://n1"), client.WithBudget(2*time.Second), client.WithTryTimeout(time.Second))
		mustReserve(t, c, key)
		w.fate = func(s sent, _ int) fate { return fate{silent: s.op == "reserve"} }
		_, err := c.Reserve(t.Context(), client.ReserveRequest{Key: "order-0002"})
		is(t, err, client.ErrUnavailable)
		time.Sleep(time.Second)
		late := w.calls("reserve")[1]
		if got := late.deliver(t, w); got != 503 {
			t.Errorf("a reserve that arrives after its deadline: status = %d, want 503", got)
		}
		n.mu.Lock()
		defer n.mu.Unlock()
		if r, ok := n.machine.Record("default", "order-0002"); ok {
			t.Errorf("a reserve that arrived after its deadline made the record %+v, want none", r)
		}
	})
}

// If log time jumps, for example after a restart of all nodes, the client gets one
// refusal and does not wait, even with a single endpoint.
func TestLogTimeJumps(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, w := newWire()
		c, err := client.New(client.WithTransport(w), client.WithoutDiscovery(), client.WithEndpoints("http://n1"))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		mustReserve(t, c, key)
		n.mu.Lock()
		n.ahead = time.Hour
		n.mu.Unlock()
		start := time.Now()
		mustReserve(t, c, "order-0002")
		if took := time.Since(start); took > 50*time.Millisecond || len(w.calls("reserve")) != 3 {
			t.Errorf("%d reserves were sent, and the call after the jump took %s; want 3, and at most 50ms",
				len(w.calls("reserve")), took)
		}
	})
}
