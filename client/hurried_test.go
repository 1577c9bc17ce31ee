package client_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/onced/onced/client"
)

func TestHurriedCallsLeaveTheOthersAlone(t *testing.T) {
	for name, c := range map[string]struct {
		namespace         string
		distance, hurried time.Duration
	}{
		"another namespace":  {"quotes", 120 * ms, 100 * ms},
		"the same namespace": {"default", 120 * ms, 100 * ms},
		"a slow cluster":     {"quotes", 600 * ms, 550 * ms},
		"two tries":          {"quotes", 600 * ms, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			runOverloadTest(t, func(t *testing.T, l *limitedCapacityCluster) {
				l.nw.setPolicy(t, "quotes", `{}`)
				l.nw.faultFor = func(sentRequest, int) netFault { return netFault{responseDelay: c.distance} }

				steady := func(first int) (sum time.Duration) {
					var mu sync.Mutex
					callAtIntervals(600, 10*ms, func(i int) error {
						began := time.Now()
						mustReserve(t, l.c, nthKey(first+i))
						mu.Lock()
						defer mu.Unlock()
						sum += time.Since(began)
						return nil
					})
					return sum / 600
				}
				alone := steady(0)

				other, _ := l.c.In(c.namespace)
				var hurried sync.WaitGroup
				hurried.Go(func() {
					callAtIntervals(30, 200*ms, func(i int) error {
						ctx, cancel := context.WithTimeout(t.Context(), c.hurried)
						defer cancel()
						_, err := other.Reserve(ctx, client.ReserveRequest{Key: nthKey(5000 + i)})
						return err
					})
				})

				if beside := steady(1000); beside > alone+alone/5 {
					t.Errorf("a call takes %s alone, and %s beside calls with short deadlines; want at most a fifth more",
						alone, beside)
				}
				hurried.Wait()
				if _, err := l.c.GetNamespace(t.Context()); err != nil || l.nw.sentCalls("default")[0].host != "n1" {
					t.Errorf("after calls with short deadlines a read went to %v, error %v; want it still at n1",
						hostsOf(l.nw.sentCalls("default")), err)
				}
			})
		})
	}
}
