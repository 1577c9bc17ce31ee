package client_test

import (
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
)

// outageFixture is a cluster that becomes unreachable while runs work.
type outageFixture struct {
	*memoryCluster
	nw          *fakeNetwork
	c           *client.Client
	unreachable atomic.Bool
	logged      strings.Builder
}

func newOutageFixture(t *testing.T) *outageFixture {
	mc, nw := newClusterAndNetwork()
	o := &outageFixture{memoryCluster: mc, nw: nw}
	nw.setPolicy(t, "default", `{"maxResponseBytes":262144}`)
	nw.faultFor = func(sentRequest, int) netFault { return netFault{refused: o.unreachable.Load()} }
	o.c = newClient(t, nw, client.WithLogger(slog.New(slog.NewTextHandler(&o.logged, &slog.HandlerOptions{Level: slog.LevelError}))))
	return o
}

// runCallsThatEndInOutage makes the calls order-0000 and so on, which end with results once the cluster is unreachable.
func (o *outageFixture) runCallsThatEndInOutage(t *testing.T, response string, results ...error) {
	var claimed, calls sync.WaitGroup
	claimed.Add(len(results))
	for i, result := range results {
		calls.Go(func() {
			_, err := client.Do(t.Context(), o.c, client.Call{Key: fmt.Sprintf("order-%04d", i)}, func(context.Context, client.Attempt) (string, error) {
				claimed.Done()
				claimed.Wait()
				o.unreachable.Store(true)
				return response, result
			})
			assertErrorIs(t, err, client.ErrUnrecorded, client.ErrUnavailable)
		})
	}
	calls.Wait()
}

func (o *outageFixture) endOutageAndFlush(t *testing.T) {
	o.unreachable.Store(false)
	assertNoError(t, o.c.Flush(t.Context()))
}

var errDeclined = client.Failed("declined", errors.New("no funds"))

func TestQueuedOutcomesAreRecordedAfterAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutageFixture(t)
		o.runCallsThatEndInOutage(t, "paid", nil, errDeclined, client.NotStarted(nil))
		time.Sleep(time.Hour)
		if n := o.c.Unrecorded(); n != 2 {
			t.Errorf("%d outcomes are kept, want all but the release", n)
		}
		o.endOutageAndFlush(t)
		o.assertStatus(t, "order-0000", "committed")
		o.assertStatus(t, "order-0001", "failed")
		o.assertStatus(t, "order-0002", "uncertain")
		out, err := client.Do(t.Context(), o.c, client.Call{Key: "order-0000"},
			func(context.Context, client.Attempt) (string, error) { return "again", nil })
		if out.Value != "paid" || err != nil || o.c.Unrecorded() != 0 || o.logged.Len() > 0 {
			t.Errorf("Do after the outage = %+v, %v, log %q; want a replay of paid, and nothing unrecorded or logged",
				out, err, &o.logged)
		}
	})
}

func TestAfterARestoreQueuedCommitsAreSentButFailuresOnlyLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutageFixture(t)
		o.runCallsThatEndInOutage(t, "paid", errDeclined, nil)
		o.mu.Lock()
		o.machine.FenceRestore(o.currentMoment().Time, "restored", false)
		o.mu.Unlock()
		o.endOutageAndFlush(t)
		o.assertStatus(t, "order-0001", "committed")
		if got := o.keyStatus(t, "order-0000"); got == "failed" || !strings.Contains(o.logged.String(), "key=order-0000 verdict=failed") {
			t.Errorf("a key whose failure was queued before a restore is %s, want the failure only logged; log: %s",
				got, &o.logged)
		}
	})
}

func TestTheQueueGoesOnAfterAFailureFromBeforeARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutageFixture(t)
		o.runCallsThatEndInOutage(t, "paid", errDeclined, errDeclined)
		o.mu.Lock()
		o.machine.FenceRestore(o.currentMoment().Time, "restored", false)
		o.mu.Unlock()

		o.endOutageAndFlush(t)
		for _, key := range []string{"order-0000", "order-0001"} {
			if !strings.Contains(o.logged.String(), "key="+key+" verdict=failed") {
				t.Errorf("the failure of %s is not in the log: %s", key, &o.logged)
			}
		}
	})
}

func TestQueuedFailureWaitsUntilAReadHasRuledOutARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutageFixture(t)
		var writesPass atomic.Bool
		o.nw.faultFor = func(s sentRequest, _ int) netFault {
			return netFault{refused: o.unreachable.Load() && (s.body == "" || !writesPass.Load())}
		}
		o.runCallsThatEndInOutage(t, "", errDeclined)

		writesPass.Store(true)
		time.Sleep(time.Minute)
		o.assertStatus(t, "order-0000", "uncertain")

		o.endOutageAndFlush(t)
		o.assertStatus(t, "order-0000", "failed")
	})
}

func TestQueuedOutcomeThatIsRefusedIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutageFixture(t)
		o.runCallsThatEndInOutage(t, "paid", nil)
		o.setFault(client.ErrStaleToken)
		o.endOutageAndFlush(t)
		if text := o.logged.String(); !strings.Contains(text, "key=order-0000 verdict=committed") || !strings.Contains(text, "stale_token") {
			t.Errorf("the log is %q, want the key and verdict of the refused outcome, and stale_token", text)
		}
	})
}

func TestQueuedOutcomesAreRetriedAfterUnauthorized(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutageFixture(t)
		for i, result := range []error{nil, errDeclined} {
			key := fmt.Sprintf("order-%04d", i)
			_, err := client.Do(t.Context(), o.c, client.Call{Key: key}, func(context.Context, client.Attempt) (string, error) {
				o.setFault(client.ErrUnauthorized)
				return "paid", result
			})
			assertErrorIs(t, err, client.ErrUnrecorded, client.ErrUnauthorized)
			time.Sleep(time.Minute)
			o.setFault(nil)
			o.endOutageAndFlush(t)
		}
		o.assertStatus(t, "order-0000", "committed")
		o.assertStatus(t, "order-0001", "failed")
	})
}

func TestCloseLogsUnrecordedOutcomes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutageFixture(t)
		o.runCallsThatEndInOutage(t, "paid", nil, errDeclined)
		began := time.Now()
		if o.c.Flush(t.Context()) == nil {
			t.Error("Flush succeeded although two outcomes are not recorded")
		}
		o.c.Close()
		if took := time.Since(began); took > 5*time.Second || strings.Count(o.logged.String(), "is not recorded") != 2 {
			t.Errorf("Flush and Close took %s, want at most 5s and two unrecorded outcomes logged; log: %s",
				took, &o.logged)
		}
	})
}

// One at a time, these outcomes would take longer than Close waits.
func TestCloseRecordsAllQueuedOutcomesAtASlowCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutageFixture(t)
		o.nw.faultFor = func(s sentRequest, _ int) netFault {
			if s.op != "commit" {
				return netFault{}
			}
			return netFault{silent: o.unreachable.Load(), requestDelay: 3 * time.Second}
		}
		// With a single endpoint, one try may take the whole timeout of a resend.
		var err error
		if o.c, err = client.New(client.WithTransport(o.nw), client.WithoutDiscovery(), client.WithEndpoints("http://n1")); err != nil {
			t.Fatal(err)
		}

		const count = 15
		o.runCallsThatEndInOutage(t, "paid", make([]error, count)...)

		o.unreachable.Store(false)
		o.c.Close()
		for i := range count {
			o.assertStatus(t, fmt.Sprintf("order-%04d", i), "committed")
		}
	})
}

func TestOutcomeThatCannotBeQueuedIsLogged(t *testing.T) {
	for name, prepare := range map[string]func(*testing.T, *client.Client){
		"the client is closed": func(_ *testing.T, c *client.Client) { c.Close() },
		"the queue is full":    client.FillOutcomeQueue,
	} {
		synctest.Test(t, func(t *testing.T) {
			o := newOutageFixture(t)
			prepare(t, o.c)
			before := o.c.Unrecorded()
			o.runCallsThatEndInOutage(t, "paid", nil)

			synctest.Wait()
			queued, lines := o.c.Unrecorded()-before, strings.Count(o.logged.String(), "key=order-0000 verdict=committed")
			if queued != 0 || lines != 1 {
				t.Errorf("%s: the outcome is queued %d times and logged %d times, want it only logged, once", name, queued, lines)
			}
		})
	}
}

func TestFullOutcomeQueueDropsResponsesButKeepsVerdicts(t *testing.T) {
	client.SetMaxUnrecordedBytes(t, 2500)
	synctest.Test(t, func(t *testing.T) {
		o := newOutageFixture(t)
		o.runCallsThatEndInOutage(t, strings.Repeat("x", 1000), nil, nil, nil, nil, nil)
		o.endOutageAndFlush(t)
		omitted := 0
		for i := range 5 {
			key := fmt.Sprintf("order-%04d", i)
			if o.assertStatus(t, key, "committed"); o.storedRecord(t, key).ResponseOmitted {
				omitted++
				_, err := client.Do(t.Context(), o.c, client.Call{Key: key}, func(context.Context, client.Attempt) (string, error) { return "", nil })
				assertErrorIs(t, err, client.ErrReplay)
			}
		}
		if omitted != 3 {
			t.Errorf("%d responses are omitted, want 3", omitted)
		}
	})
}

func TestQueuedLargeOutcomesAreSentAFewAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutageFixture(t)
		o.c = newClient(t, o.nw, client.WithSettleTimeout(10*ms))
		var mu sync.Mutex
		sentAt := map[time.Time]int{}
		o.nw.faultFor = func(s sentRequest, _ int) netFault {
			if refused := o.unreachable.Load(); refused || len(s.body) < 1<<20 {
				return netFault{refused: refused}
			}
			mu.Lock()
			sentAt[time.Now()] += len(s.body) >> 20
			mu.Unlock()
			return netFault{requestDelay: time.Second}
		}

		o.runCallsThatEndInOutage(t, strings.Repeat("x", 1<<20-2), make([]error, 7)...)
		synctest.Wait()
		o.endOutageAndFlush(t)
		if most := slices.Max(slices.Collect(maps.Values(sentAt))); most != 4 {
			t.Errorf("the client sent %d responses of 1 MiB at once, want 4", most)
		}
	})
}

func TestRecordedOutcomesFreeTheirSpaceInTheQueue(t *testing.T) {
	client.SetMaxUnrecordedBytes(t, 1500)
	synctest.Test(t, func(t *testing.T) {
		o := newOutageFixture(t)
		for i := range 3 {
			_, err := client.Do(t.Context(), o.c, client.Call{Key: nthKey(i)}, func(context.Context, client.Attempt) (string, error) {
				o.unreachable.Store(true)
				return strings.Repeat("x", 1000), nil
			})
			assertErrorIs(t, err, client.ErrUnrecorded)

			o.endOutageAndFlush(t)
			o.assertStatus(t, nthKey(i), "committed")
			if o.storedRecord(t, nthKey(i)).ResponseOmitted {
				t.Errorf("outage %d: the only queued outcome has lost its response, want it kept", i+1)
			}
		}
	})
}

func TestQueuedOutcomeKeepsItsResponseWhenTheCallerReusesTheBuffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutageFixture(t)
		buffer := jsontext.Value(`{"amount":10}`)
		for i, result := range []error{nil, client.FailedWith("declined", nil, buffer)} {
			copy(buffer, `{"amount":10}`)
			_, err := client.Do(t.Context(), o.c, client.Call{Key: nthKey(i)}, func(context.Context, client.Attempt) (jsontext.Value, error) {
				o.unreachable.Store(true)
				return buffer, result
			})
			assertErrorIs(t, err, client.ErrUnrecorded)

			copy(buffer, `{"amount":99}`)
			o.endOutageAndFlush(t)
			if r := o.storedRecord(t, nthKey(i)); string(r.Response) != `{"amount":10}` {
				t.Errorf("the key is %s with the response %s, want the amount 10 that the run returned", r.Status, r.Response)
			}
		}
	})
}
