package client_test

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
)

func TestCallersWhoLeaveClaimNothing(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"plain", "fail open", "closed first"} {
		t.Run(how, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mc, nw := newClusterAndNetwork()
				nw.faultFor = func(sentRequest, int) netFault { return netFault{responseDelay: 400 * time.Millisecond} }
				c := newClient(t, nw)
				var opts []client.DoOption
				if how == "fail open" {
					opts = append(opts, client.FailOpen())
				}

				ctx, leave := context.WithCancel(t.Context())
				var callers sync.WaitGroup
				const count = 600 // their release takes longer than Close waits for a silent cluster
				for i := range count {
					callers.Go(func() {
						request := map[string]int{"amount": 1}
						_, _ = client.Do(ctx, c, client.Call{Key: fmt.Sprint(key, i), Request: request}, mustNotRun(t), opts...)
						clear(request)
					})
					synctest.Wait()
				}
				mc.assertStatus(t, fmt.Sprint(key, 0), "pending")

				if how == "closed first" {
					c.Close()
				}
				leave()
				callers.Wait()
				c.Close()
				for i := range count {
					mc.assertStatus(t, fmt.Sprint(key, i), "released")
				}
			})
		})
	}
}

func TestAbandoningIsPacedInAnOutageAndDoesNotHoldUpClose(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nw := newClusterAndNetwork()
		nw.faultFor = func(sentRequest, int) netFault { return netFault{silent: true} }
		c, began := newClient(t, nw, client.WithBudget(10*time.Millisecond), client.WithLogger(slog.New(slog.DiscardHandler))), time.Now()
		for range 300 {
			_, err := client.Do(t.Context(), c, client.Call{Key: key}, mustNotRun(t))
			assertErrorIs(t, err, client.ErrUnavailable)
		}
		if err := c.Flush(t.Context()); err == nil || time.Since(began) > 6*time.Second {
			t.Errorf("Flush in an outage returned after %v with %v, want an error within 6s", time.Since(began), err)
		}
		time.Sleep(10 * time.Second)
		attempts := map[string]bool{}
		for _, s := range nw.sentCalls("abandon") {
			attempts[s.bodyField(t, "attemptId")] = true
		}
		if len(attempts) != 16 {
			t.Errorf("%d claims are being abandoned at once, want 16", len(attempts))
		}
		began = time.Now()
		if c.Close(); time.Since(began) > 0 {
			t.Errorf("Close in an outage took %s, want no wait", time.Since(began))
		}
	})
}
