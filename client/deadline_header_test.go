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
func TestDeadlineHeaderHasTheCallersDeadlineInLogTime(t *testing.T) {
	t.Parallel()
	for name, trip := range map[string]time.Duration{"near": 0, "far": 700 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mc, nw := newClusterAndNetwork()
				nw.faultFor = func(sentRequest, int) netFault { return netFault{responseDelay: trip} }
				c := newClient(t, nw)

				time.Sleep(900 * time.Microsecond) // truncated in Onced-Time
				claim := mustReserve(t, c, key)
				if at := nw.sentCalls("")[0].header["Onced-Deadline"]; at != nil {
					t.Errorf("the first call has the Onced-Deadline %s, want none before log time is known", at)
				}

				// The log time in a response that waited is from long after the call was
				// sent.
				other := newClient(t, &fakeNetwork{nodes: nw.nodes})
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
				ctx, cancel := contextWithTimeout(t, 7*time.Second)
				defer cancel()
				over := mc.currentMoment().Time.Std().Add(7 * time.Second)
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

				for _, s := range nw.sentCalls("")[2:] {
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
func TestReserveArrivingAfterItsDeadlineClaimsNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mc, nw := newClusterAndNetwork()
		c := newClient(t, nw, client.WithEndpoints("http://n1"), client.WithBudget(2*time.Second), client.WithTryTimeout(time.Second))
		mustReserve(t, c, key)
		nw.faultFor = func(s sentRequest, _ int) netFault { return netFault{silent: s.op == "reserve"} }
		_, err := c.Reserve(t.Context(), client.ReserveRequest{Key: "order-0002"})
		assertErrorIs(t, err, client.ErrUnavailable)
		time.Sleep(time.Second)
		late := nw.sentCalls("reserve")[1]
		if got := late.deliverCopy(t, nw); got != 503 {
			t.Errorf("a reserve that arrives after its deadline: status = %d, want 503", got)
		}
		mc.mu.Lock()
		defer mc.mu.Unlock()
		if r, ok := mc.machine.Record("default", "order-0002"); ok {
			t.Errorf("a reserve that arrived after its deadline made the record %+v, want none", r)
		}
	})
}

// If log time jumps, for example after a restart of all nodes, the client gets one
// refusal and does not wait, even with a single endpoint.
func TestReserveIsRetriedAtOnceAfterALogTimeJump(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mc, nw := newClusterAndNetwork()
		c, err := client.New(client.WithTransport(nw), client.WithoutDiscovery(), client.WithEndpoints("http://n1"))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		mustReserve(t, c, key)
		mc.mu.Lock()
		mc.logTimeJump = time.Hour
		mc.mu.Unlock()
		start := time.Now()
		mustReserve(t, c, "order-0002")
		if took := time.Since(start); took > 50*time.Millisecond || len(nw.sentCalls("reserve")) != 3 {
			t.Errorf("%d reserves were sent, and the call after the jump took %s; want 3, and at most 50ms",
				len(nw.sentCalls("reserve")), took)
		}
	})
}
