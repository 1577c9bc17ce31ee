package client_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/httpapi"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/memnode"
)

// limitedCapacityCluster is a cluster that decides one request after the other, at a cost for each command.
type limitedCapacityCluster struct {
	*batchingFixture
	costPerCommand atomic.Int64

	deciding chan struct{} // has a value while a request is being decided

	mu                    sync.Mutex
	inFlight, maxInFlight int // requests, each of which needs a connection
}

// ProposeForCaller drops a request whose time is over before its turn, as a leader does.
func (l *limitedCapacityCluster) ProposeForCaller(ctx context.Context, basis fsm.Basis, cmds []*fsm.Command, o fsm.ProposeOptions) (*fsm.Decision, error) {
	select {
	case l.deciding <- struct{}{}:
	case <-ctx.Done():
		return nil, memnode.Unavailable()
	}
	time.Sleep(time.Duration(len(cmds)) * time.Duration(l.costPerCommand.Load()))
	<-l.deciding
	return l.batchingFixture.ProposeForCaller(ctx, basis, cmds, o)
}

func (l *limitedCapacityCluster) RoundTrip(req *http.Request) (*http.Response, error) {
	count := func(n int) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.inFlight += n
		l.maxInFlight = max(l.maxInFlight, l.inFlight)
	}
	count(1)
	defer count(-1)
	return l.nw.RoundTrip(req)
}

func runOverloadTest(t *testing.T, test func(*testing.T, *limitedCapacityCluster), opts ...client.Option) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &limitedCapacityCluster{batchingFixture: &batchingFixture{memoryCluster: newMemoryCluster(), t: t}, deciding: make(chan struct{}, 1)}
		l.decisionTime.Store(int64(ms))
		h := httpapi.New(httpapi.Options{Node: l})
		l.nw = &fakeNetwork{nodes: map[string]http.Handler{"n1": h, "n2": h, "n3": h}}
		l.c = newClient(t, l.nw, append([]client.Option{
			client.WithTransport(l), client.WithInFlightRequestLimit(8), client.WithBatching(),
		}, opts...)...)
		mustReserve(t, l.c, "learns-log-time")
		test(t, l)
		time.Sleep(time.Minute)
	})
}

// countSuccessesOfPacedCalls makes n calls, one in each interval, and returns how many succeeded.
func countSuccessesOfPacedCalls(n int, interval time.Duration, call func(i int) error) (done int) {
	var calls sync.WaitGroup
	var succeeded atomic.Int64
	for i := range n {
		calls.Go(func() {
			if call(i) == nil {
				succeeded.Add(1)
			}
		})
		time.Sleep(interval)
	}
	calls.Wait()
	return int(succeeded.Load())
}

func (l *limitedCapacityCluster) doSleepingWork(call client.Call, takes time.Duration, opts ...client.DoOption) error {
	out, err := client.Do(l.t.Context(), l.c, call,
		func(ctx context.Context, _ client.Attempt) (string, error) { return "", sleepOrCancel(ctx, takes) }, opts...)
	if out.Unguarded {
		l.t.Errorf("%s ran without a claim", call.Key)
	}
	return err
}

func TestStalledClusterGetsLargerBatchesNotMoreRequests(t *testing.T) {
	runOverloadTest(t, func(t *testing.T, l *limitedCapacityCluster) {
		l.deciding <- struct{}{}
		time.AfterFunc(1500*ms, func() { nodetest.Receive(t, l.deciding) })
		done := countSuccessesOfPacedCalls(300, 5*ms, func(i int) error { return l.doSleepingWork(client.Call{Key: nthKey(i)}, 0) })
		if done != 300 || l.maxInFlight > 4 {
			t.Errorf("in a stall %d calls succeeded, with %d requests at once; want 300, with at most 4",
				done, l.maxInFlight)
		}
	})
}

// Many clients get late responses at the same moment. If each opened connections, the cluster would get slower still.
func TestOnlyAClusterThatStaysSlowGetsMoreConnections(t *testing.T) {
	runOverloadTest(t, func(t *testing.T, l *limitedCapacityCluster) {
		l.decisionTime.Store(int64(200 * ms))
		var slowest atomic.Int64
		calls := func(first, n int) {
			slowest.Store(0)
			countSuccessesOfPacedCalls(n, 70*ms, func(i int) error {
				began := time.Now()
				mustReserve(t, l.c, nthKey(first+i))
				slowest.Store(max(slowest.Load(), int64(time.Since(began))))
				return nil
			})
		}
		if calls(0, 70); l.maxInFlight != 1 {
			t.Errorf("%d requests at once in the first 5 s of a slow cluster, want 1", l.maxInFlight)
		}
		calls(100, 500)
		if calls(1000, 70); time.Duration(slowest.Load()) > 210*ms {
			t.Errorf("after 40 s of a slow cluster a call still takes %s, want at most 210ms",
				time.Duration(slowest.Load()))
		}
	})
}

// The pauses between retries are random, so the count varies by a tenth. Each bound lies midway between
// the fewest operations with the window and the most without it.
func TestThroughputHoldsUpUnderOverload(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for timeout, least := range map[time.Duration]int{2 * time.Second: 325, 3 * time.Second: 450} {
		t.Run(timeout.String(), func(t *testing.T) {
			runOverloadTest(t, func(t *testing.T, l *limitedCapacityCluster) {
				l.costPerCommand.Store(int64(5 * ms)) // 100 operations a second
				call := func(i int) client.Call { return client.Call{Key: nthKey(i), ClaimTimeout: timeout} }
				if done := countSuccessesOfPacedCalls(3000, 2*ms, func(i int) error { return l.doSleepingWork(call(i), 0) }); done < least {
					t.Errorf("%d operations succeeded in a surge of 6 s, want at least %d", done, least)
				}
				if done := countSuccessesOfPacedCalls(50, 20*ms, func(i int) error { return l.doSleepingWork(call(5000+i), 0) }); done < 50 {
					t.Errorf("after the surge %d of 50 calls succeeded, want all", done)
				}
			})
		})
	}
}

func TestAClusterThatIsOnlySlowIsNotThrottled(t *testing.T) {
	runOverloadTest(t, func(t *testing.T, l *limitedCapacityCluster) {
		l.decisionTime.Store(int64(800 * ms))
		done := countSuccessesOfPacedCalls(1000, 20*ms, func(i int) error {
			return l.doSleepingWork(client.Call{Key: nthKey(i), ClaimTimeout: 3 * time.Second}, 0)
		})
		if done < 990 {
			t.Errorf("%d of 1,000 calls succeeded at a slow cluster, want at least 990", done)
		}
	})
}

func TestCallThatTimesOutInTheClientQueueDoesNotFailOpen(t *testing.T) {
	runOverloadTest(t, func(t *testing.T, l *limitedCapacityCluster) {
		l.decisionTime.Store(int64(100 * ms))
		done := countSuccessesOfPacedCalls(400, 0, func(i int) error {
			err := l.doSleepingWork(client.Call{Key: nthKey(i), ClaimTimeout: 2050 * ms}, 0, client.FailOpen())
			if err != nil && !errors.Is(err, client.ErrUnavailable) {
				t.Errorf("Do in an overloaded client: error = %v, want nil or ErrUnavailable", err)
			}
			return err
		})
		if done == 0 || done == 400 {
			t.Errorf("%d of 400 calls succeeded in an overloaded client, want some but not all", done)
		}
	}, client.WithoutBatching())
}

func TestBurstOfCallsQueuesAndSucceedsOverFewConnections(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for name, c := range map[string]struct {
		call client.Call
		work time.Duration
		opts []client.Option
	}{
		"batched":   {},
		"unbatched": {opts: []client.Option{client.WithoutBatching()}},
		"waiting":   {call: client.Call{Wait: time.Second}},
		"long jobs": {call: client.Call{Lease: 15 * time.Second}, work: 20 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			runOverloadTest(t, func(t *testing.T, l *limitedCapacityCluster) {
				l.costPerCommand.Store(int64(2 * ms))
				done := countSuccessesOfPacedCalls(1000, 0, func(i int) error {
					call := c.call
					call.Key = nthKey(i)
					return l.doSleepingWork(call, c.work)
				})

				if done != 1000 || l.maxInFlight > 3*8 {
					t.Errorf("%d calls of a burst succeeded, with %d requests at once; want 1,000, with at most 24",
						done, l.maxInFlight)
				}
			}, append(c.opts, client.WithTryTimeout(3*time.Second), client.WithBudget(time.Minute))...)
		})
	}
}

func TestManyDuplicatesWaitOverFewConnections(t *testing.T) {
	runOverloadTest(t, func(t *testing.T, l *limitedCapacityCluster) {
		// The first keys are held for longer than their duplicates wait, and those occupy every connection slot.
		for i := range 50 {
			claim := mustReserve(t, l.c, nthKey(i))
			if i >= 10 {
				time.AfterFunc(2*time.Second, func() { _, _ = l.c.Commit(t.Context(), client.CommitRequest{Key: claim.Key, Token: claim.Token}) })
			}
		}
		done := countSuccessesOfPacedCalls(50, ms, func(i int) error {
			_, err := l.c.Reserve(t.Context(), client.ReserveRequest{Key: nthKey(i), Wait: 10 * time.Second})
			if i < 10 {
				assertErrorIs(t, err, client.ErrInFlight)
			}
			return err
		})
		if done != 40 || l.maxInFlight > 2*8 {
			t.Errorf("%d duplicates got a replay, with %d requests at once; want 40, with at most 16", done, l.maxInFlight)
		}
	})
}

func TestHungClaimsDoNotDelayCommitsAndRenewals(t *testing.T) {
	runOverloadTest(t, func(t *testing.T, l *limitedCapacityCluster) {
		claim := mustReserve(t, l.c, key)
		l.nw.faultFor = func(s sentRequest, _ int) netFault {
			return netFault{silent: s.op == "reserve" || strings.Contains(s.body, `"op":"reserve"`)}
		}
		go countSuccessesOfPacedCalls(2000, ms, func(i int) error { return l.reserveWithTimeout(i, 10*time.Second) })
		time.Sleep(1500 * ms)
		began := time.Now()
		_, err := l.c.Extend(t.Context(), client.ExtendRequest{Key: key, Token: claim.Token})
		assertErrorIs(t, err, nil)
		_, err = l.c.Commit(t.Context(), client.CommitRequest{Key: key, Token: claim.Token})
		if err != nil || time.Since(began) > 15*ms {
			t.Errorf("an extend and a commit beside hanging claims took %s, error %v; want success within 15ms",
				time.Since(began), err)
		}
	})
}

func TestCallsWithShortDeadlinesDoNotSlowOtherCalls(t *testing.T) {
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
					countSuccessesOfPacedCalls(600, 10*ms, func(i int) error {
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
					countSuccessesOfPacedCalls(30, 200*ms, func(i int) error {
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
