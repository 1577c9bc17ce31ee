package client_test

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
)

func TestCallsFailOverOnceAHungLeaderIsReplaced(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]client.Option{
		"own transport": nil,
		"default":       {client.WithInFlightRequestLimit(8), client.WithBatching()},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				nw, _, leader := newClientWithSettableLeader(t)
				c := newClient(t, nw, opts...)
				var hangs atomic.Bool
				nw.faultFor = func(s sentRequest, _ int) netFault { return netFault{silent: hangs.Load() && s.host == "n1"} }
				mustReserve(t, c, "order-first")
				hangs.Store(true)
				time.AfterFunc(1200*ms, func() { leader.Store("n3") })
				countSuccessesOfPacedCalls(100, 20*ms, func(i int) error {
					began := time.Now()
					mustReserve(t, c, nthKey(i))
					if took := time.Since(began); took > 1600*ms {
						t.Errorf("reserve %d took %s, want at most 1.6s: the hanging leader was replaced after 1.2s",
							i, took)
					}
					return nil
				})
			})
		})
	}
}

func TestCallsFailOverOnceAHungCrowdedLeaderIsReplaced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		nw, _, leader := newClientWithSettableLeader(t)
		var crowded, hangs atomic.Bool
		n1 := nw.nodes["n1"]
		nw.nodes["n1"] = http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
			if crowded.Load() {
				rw.Header().Set("Onced-Crowded", "true")
			}
			n1.ServeHTTP(rw, r)
		})
		nw.faultFor = func(s sentRequest, _ int) netFault { return netFault{silent: hangs.Load() && s.host == "n1"} }
		c := newClient(t, nw, client.WithInFlightRequestLimit(8), client.WithBatching())

		crowded.Store(true)
		mustReserve(t, c, "order-in-the-peak")
		crowded.Store(false)
		time.Sleep(3 * time.Second)
		mustReserve(t, c, "order-after-the-peak")

		hangs.Store(true)
		time.AfterFunc(1200*ms, func() { leader.Store("n3") })
		done := countSuccessesOfPacedCalls(100, 20*ms, func(i int) error {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second) // as a gateway's claim
			defer cancel()
			_, err := c.Reserve(ctx, client.ReserveRequest{Key: nthKey(i)})
			return err
		})
		if done != 100 {
			t.Errorf("%d of 100 calls succeeded while a hanging leader was replaced, want all", done)
		}
	})
}

func TestASlowLeaderGetsEachCallOnce(t *testing.T) {
	t.Parallel()
	for takes, asks := range map[time.Duration]bool{900 * ms: false, 3 * time.Second: true} {
		synctest.Test(t, func(t *testing.T) {
			nw, _, _ := newClientWithSettableLeader(t)
			c := newClient(t, nw)
			nw.faultFor = func(s sentRequest, _ int) netFault {
				return map[string]netFault{"reserve": {responseDelay: takes}}[s.op]
			}
			for i := range 5 {
				mustReserve(t, c, nthKey(i))
			}
			got, probes := hostsOf(nw.sentCalls("reserve")), len(nw.sentCalls("healthz"))
			if len(nw.sentCalls("reserve")) != 5 || (probes > 0) != asks {
				t.Errorf("5 calls that take %s went to %v, with %d health checks; want one try each, and checks: %t",
					takes, got, probes, asks)
			}
		})
	}
}
