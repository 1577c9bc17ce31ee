package client_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

type receipt struct {
	ID     string        `json:"id"`
	Amount int           `json:"amount"`
	Took   time.Duration `json:"took"`
}

var (
	payCall      = client.Call{Key: key, Operation: "pay", Request: map[string]int{"amount": 10}}
	errConnReset = errors.New("connection reset")
)

// countingPaymentWork returns a run that counts its calls.
func countingPaymentWork(runs *atomic.Int32) func(context.Context, client.Attempt) (receipt, error) {
	return func(context.Context, client.Attempt) (receipt, error) {
		return receipt{fmt.Sprintf("r%d", runs.Add(1)), 10, time.Second}, nil
	}
}

func workThatMustNotRun(t testing.TB) func(context.Context, client.Attempt) (receipt, error) {
	return func(context.Context, client.Attempt) (receipt, error) {
		t.Error("Do ran the work, which it must not run in this call")
		return receipt{}, nil
	}
}

// A value is committed, and every later call gets it.
func TestDoRunsOnceAndReplaysItsValue(t *testing.T) {
	t.Parallel()
	mc, nw := newClusterAndNetwork()
	c := newClient(t, nw)
	var runs atomic.Int32
	for i := range 3 {
		out, err := client.Do(t.Context(), c, payCall, countingPaymentWork(&runs))
		if err != nil || out.Value != (receipt{"r1", 10, time.Second}) || out.Replayed != (i > 0) || out.Record.Status != "committed" {
			t.Errorf("Do number %d = %+v, %v; want the committed receipt r1, replayed in all calls but number 0",
				i, out, err)
		}
	}
	mc.assertStatus(t, key, "committed")
	if runs.Load() != 1 {
		t.Errorf("three calls with one key ran the work %d times, want once", runs.Load())
	}
	other := payCall
	other.Request = map[string]int{"amount": 11}
	_, err := client.Do(t.Context(), c, other, workThatMustNotRun(t))
	assertErrorIs(t, err, client.ErrConflict)
}

// NotStarted releases the key, and the next attempt is executed.
func TestDoReleasesTheKeyAfterNotStarted(t *testing.T) {
	t.Parallel()
	mc, nw := newClusterAndNetwork()
	c := newClient(t, nw)
	cause := errors.New("connection refused")
	_, err := client.Do(t.Context(), c, payCall, func(context.Context, client.Attempt) (receipt, error) {
		return receipt{}, fmt.Errorf("dialling the bank: %w", client.NotStarted(cause))
	})
	assertErrorIs(t, err, client.ErrNotStarted, cause)
	if err == nil || !strings.Contains(err.Error(), "dialling the bank") {
		t.Errorf("Do returned the error %v, want it to keep the text of the run's error", err)
	}
	mc.assertStatus(t, key, "released")
	out, err := client.Do(t.Context(), c, payCall, func(_ context.Context, a client.Attempt) (receipt, error) {
		if a.Number != 2 || a.Previous == nil || a.Previous.Ended != "released" || a.Token == "" || a.Lease().Length() != 30*time.Second {
			t.Errorf("after a release the attempt is %+v, want number 2 after a released one, with a token and 30s",
				a)
		}
		return receipt{ID: "r"}, nil
	})
	if err != nil || out.Value.ID != "r" {
		t.Errorf("Do after a release = %+v, %v; want the receipt of the new run", out, err)
	}
}

func TestDoReportsNotStartedIfItsClaimIsGoneBeforeTheRelease(t *testing.T) {
	t.Parallel()
	for _, gone := range []error{client.ErrStaleToken, client.ErrNotFound} {
		synctest.Test(t, func(t *testing.T) {
			mc, nw := newClusterAndNetwork()
			_, err := client.Do(t.Context(), newClient(t, nw), payCall, func(context.Context, client.Attempt) (int, error) {
				mc.setFault(gone)
				return 0, client.NotStarted(errConnReset)
			})
			if _, ok := err.(*client.NotStartedError); !ok {
				t.Errorf("Do whose release gets %v: error %T: %v, want a NotStartedError", gone, err, err)
			}
		})
	}
}

// Failed is recorded, and every later call gets the same failure.
func TestDoRecordsAndReplaysAFailure(t *testing.T) {
	t.Parallel()
	mc, nw := newClusterAndNetwork()
	c := newClient(t, nw)
	cause := errors.New("card declined")
	_, err := client.Do(t.Context(), c, payCall, func(context.Context, client.Attempt) (receipt, error) {
		return receipt{}, client.FailedWith("declined", cause, map[string]string{"reason": "limit"})
	})
	assertErrorIs(t, err, client.ErrFailed, cause)
	if f, ok := errors.AsType[*client.FailedError](err); !ok || string(f.Response) != `{"reason":"limit"}` {
		t.Errorf("Do whose run failed returned %#v, want the response that a replay has", f)
	}
	mc.assertStatus(t, key, "failed")
	out, err := client.Do(t.Context(), c, payCall, workThatMustNotRun(t))
	assertErrorIs(t, err, client.ErrFailed)
	f, ok := errors.AsType[*client.FailedError](err)
	if !ok || f.Code != "declined" || !f.Replayed || string(f.Response) != `{"reason":"limit"}` || !out.Replayed {
		t.Errorf("Do of a failed key = %+v, %+v; want the failure declined replayed with its response", f, out)
	}
	t.Run("malformed code", func(t *testing.T) {
		other := client.Call{Key: "order-0002"}
		for range 2 {
			_, err := client.Do(t.Context(), c, other, func(context.Context, client.Attempt) (int, error) {
				return 0, client.Failed("näh", cause)
			})
			if f, ok := errors.AsType[*client.FailedError](err); !ok || f.Code != "failed" {
				t.Errorf("Do with a malformed error code returned %v, want a FailedError with the code failed", err)
			}
		}
	})
}

// TestB57: after any other error the key is uncertain and never released, because the
// effect may have happened.
func TestB57_DoLeavesTheKeyUncertainAfterAnUnclassifiedError(t *testing.T) {
	t.Parallel()
	inner := func(t *testing.T, c *client.Client, with error) error {
		_, err := client.Do(t.Context(), c, client.Call{Key: "inner-0001"}, func(context.Context, client.Attempt) (int, error) { return 0, with })
		return err
	}

	for name, give := range map[string]func(*testing.T, *client.Client) error{
		"plain":    func(*testing.T, *client.Client) error { return errConnReset },
		"deadline": func(*testing.T, *client.Client) error { return context.DeadlineExceeded },
		"joined with one that did not start": func(*testing.T, *client.Client) error {
			return errors.Join(client.NotStarted(errors.New("second")), errConnReset)
		},
		"two wrapped": func(*testing.T, *client.Client) error {
			return fmt.Errorf("%w, %w", errConnReset, client.Failed("x", errors.New("y")))
		},
		"inner Do that did not start": func(t *testing.T, c *client.Client) error { return inner(t, c, client.NotStarted(errConnReset)) },
		"inner Do that failed":        func(t *testing.T, c *client.Client) error { return inner(t, c, client.Failed("x", errConnReset)) },
		"inner refusal": func(t *testing.T, c *client.Client) error {
			_, err := c.Reserve(t.Context(), client.ReserveRequest{Key: key})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mc, nw := newClusterAndNetwork()
				c := newClient(t, nw)

				var given error
				_, err := client.Do(t.Context(), c, payCall, func(context.Context, client.Attempt) (receipt, error) {
					given = give(t, c)
					return receipt{}, given
				})
				assertErrorIs(t, err, client.ErrUncertain, given)
				u, ok := errors.AsType[*client.UncertainError](err)
				if !ok || u.Key != key || u.Token == "" {
					t.Errorf("Do returned %v, want an UncertainError with the key and a fencing token", err)
				}
				mc.assertStatus(t, key, "uncertain") // at once, although 30 s of the lease are left

				_, err = client.Do(t.Context(), c, payCall, workThatMustNotRun(t))
				assertErrorIs(t, err, client.ErrUncertain)

				// The outcome can be recorded later.
				if _, err := c.Commit(t.Context(), client.CommitRequest{Key: u.Key, Token: u.Token, Response: receipt{ID: "found"}}); err != nil {
					t.Error(err)
				}
				out, err := client.Do(t.Context(), c, payCall, workThatMustNotRun(t))
				if err != nil || out.Value.ID != "found" {
					t.Errorf("Do after a late commit = %+v, %v; want the committed receipt", out, err)
				}
			})
		})
	}
}

// A panic or runtime.Goexit in a run continues, and leaves the key uncertain.
func TestDoPropagatesAPanicAndLeavesTheKeyUncertain(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(){
		"panic":  func() { panic("out of range") },
		"goexit": runtime.Goexit,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mc, nw := newClusterAndNetwork()
				c := newClient(t, nw)

				var got any
				var runCtx context.Context
				var wg sync.WaitGroup
				wg.Go(func() {
					defer func() { got = recover() }()
					_, _ = client.Do(t.Context(), c, payCall, func(ctx context.Context, _ client.Attempt) (int, error) {
						runCtx = ctx
						end()
						return 0, nil
					})
					t.Error("Do returned although its run panicked or called Goexit")
				})
				wg.Wait()

				if name == "panic" && got != "out of range" {
					t.Errorf("recovered %v from Do, want the run's own panic", got)
				}
				mc.assertStatus(t, key, "uncertain")
				if why := mc.storedRecord(t, key).DoubtReason; why != "the run panicked" {
					t.Errorf("after a panic the doubt's reason is %q, want \"the run panicked\"", why)
				}

				time.Sleep(time.Minute)
				if n := len(nw.sentCalls("extend")); n != 0 || runCtx.Err() == nil {
					t.Errorf("after a panic: %d renewals, error of the run's context = %v; want no renewal, and an ended context",
						n, runCtx.Err())
				}
			})
		})
	}
}

// TestB48: a caller that disconnects loses the response, but not the outcome.
func TestB48_DoRecordsTheOutcomeAfterCancellation(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		give   error
		want   string
		target error
	}{
		"value all the same":           {nil, "committed", nil},
		"failed all the same":          {client.Failed("declined", errConnReset), "failed", client.ErrFailed},
		"surely not started":           {client.NotStarted(errConnReset), "released", client.ErrNotStarted},
		"anything else, after a start": {context.Canceled, "uncertain", client.ErrUncertain},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mc, nw := newClusterAndNetwork()
				ctx, cancel := context.WithCancel(t.Context())
				_, err := client.Do(ctx, newClient(t, nw), payCall, func(run context.Context, _ client.Attempt) (int, error) {
					cancel()
					<-run.Done()
					return 1, test.give
				})
				if test.target == nil && err != nil {
					t.Errorf("Do failed although the run returned a value after its caller left: %v", err)
				} else if test.target != nil {
					assertErrorIs(t, err, test.target)
				}
				mc.assertStatus(t, key, test.want)
			})
		})
	}

	t.Run("before the start", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			mc, nw := newClusterAndNetwork()
			ctx, cancel := context.WithCancel(t.Context())
			// The caller disconnects between the claim and the run.
			rt := roundTripperFunc(func(req *http.Request) (*http.Response, error) {
				res, err := nw.RoundTrip(req)
				cancel()
				return res, err
			})
			_, err := client.Do(ctx, newClient(t, nw, client.WithTransport(rt)), payCall, workThatMustNotRun(t))
			assertErrorIs(t, err, client.ErrNotStarted, context.Canceled)
			mc.assertStatus(t, key, "released")
		})
	})
}

func TestDoDetachedLetsTheRunFinishAfterItsCallerHasLeft(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mc, nw := newClusterAndNetwork()
		ctx, leave := context.WithCancel(t.Context())
		_, err := client.Do(ctx, newClient(t, nw), payCall, func(run context.Context, _ client.Attempt) (int, error) {
			leave()
			return 1, run.Err()
		}, client.Detached())
		assertNoError(t, err)
		mc.assertStatus(t, key, "committed")
	})
}

func TestDoWithAClaimTimeoutWaitsOnlyWhileTheKeyIsInFlight(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nw := newClusterAndNetwork()
		nw.faultFor = func(sentRequest, int) netFault { return netFault{responseDelay: 100 * ms} }
		c := newClient(t, nw)
		call := client.Call{Key: key, ClaimTimeout: time.Second, Wait: 5 * time.Second}

		_, err := client.Do(t.Context(), c, call, func(context.Context, client.Attempt) (int, error) {
			if n := len(nw.sentCalls("reserve")); n != 1 {
				t.Errorf("a free key was claimed with %d reserves, want 1", n)
			}

			ctx, cancel := contextWithTimeout(t, time.Minute)
			defer cancel()
			began := time.Now()
			_, err := client.Do(ctx, c, call, workThatMustNotRun(t))
			if took := time.Since(began).Round(time.Second); took != call.Wait || !errors.Is(err, client.ErrInFlight) {
				t.Errorf("a duplicate returned %v after %s, want ErrInFlight after %s", err, took, call.Wait)
			}
			return 1, nil
		})
		assertNoError(t, err)
	})
}

// Recording the outcome continues after the caller's deadline, with the same token,
// until it succeeds or its own timeout ends.
func TestDoRetriesItsCommitUntilTheSettleTimeout(t *testing.T) {
	t.Parallel()
	t.Run("lost replies", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			mc, nw := newClusterAndNetwork()
			tries := 0
			nw.faultFor = func(s sentRequest, _ int) netFault {
				if s.op == "commit" {
					tries++
					return netFault{responseLost: tries < 6}
				}
				return netFault{}
			}
			ctx, cancel := contextWithTimeout(t, time.Second)
			defer cancel()
			var runs atomic.Int32
			out, err := client.Do(ctx, newClient(t, nw), payCall, countingPaymentWork(&runs))
			if err != nil || out.Value.ID != "r1" || mc.storedRecord(t, key).Version != 2 {
				t.Errorf("Do with five lost responses to its commit = %+v, %v; want receipt r1, committed once",
					out, err)
			}
		})
	})

	t.Run("the cluster stays unavailable", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			mc, nw := newClusterAndNetwork()
			start := time.Now()
			out, err := client.Do(t.Context(), newClient(t, nw), payCall, func(context.Context, client.Attempt) (int, error) {
				mc.setFault(unavailableError(idem.AppliedNo, time.Second))
				return 7, nil
			})
			assertErrorIs(t, err, client.ErrUnrecorded, client.ErrUnavailable)
			if out.Value != 7 {
				t.Errorf("Do that could not commit = %+v, want the run's value 7", out)
			}
			if took := time.Since(start); took > client.DefaultSettleTimeout || took < client.DefaultSettleTimeout-5*time.Second {
				t.Errorf("Do gave up its commit after %s, want %s or up to 5s less",
					took, client.DefaultSettleTimeout)
			}

			u, _ := errors.AsType[*client.UnrecordedError](err)
			mc.setFault(nil)
			if _, err := newClient(t, nw).Commit(t.Context(), client.CommitRequest{Key: u.Key, Token: u.Token, Response: 7}); err != nil {
				t.Errorf("a commit with the key and token of the UnrecordedError failed: %v", err)
			}
		})
	})
}

// Releasing a key that was taken over does not hide the earlier attempt: the next one
// is told about the attempt that may have been executed.
func TestDoReleasingATakeoverKeepsTheLapsedAttemptVisible(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mc, nw := newClusterAndNetwork()
		nw.setPolicy(t, "default", `{"onLeaseExpiry":"rerun"}`)
		other := newClient(t, &fakeNetwork{nodes: nw.nodes})
		mustReserve(t, other, key)
		time.Sleep(31 * time.Second)
		start := time.Now()
		nw.faultFor = func(_ sentRequest, nth int) netFault {
			return netFault{responseLost: nth == 1, refused: nth > 1 && time.Since(start) < 2*time.Second}
		}
		_, err := client.Do(t.Context(), newClient(t, nw, client.WithBudget(time.Second)), client.Call{Key: key}, workThatMustNotRun(t))
		assertErrorIs(t, err, client.ErrUnavailable)
		time.Sleep(10 * time.Second)
		mc.assertStatus(t, key, "released")
		if p := mustReserve(t, other, key).Previous; p == nil || p.Ended != "lapsed" || p.Attempt != 1 {
			t.Errorf("the next claim has the previous attempt %+v, want the lapsed attempt 1", p)
		}
	})
}

// If the response to a claim was lost and another attempt has taken over since, the call
// is not refused: nothing was executed with its attemptId.
func TestDoGetsAReplayAfterItsLostClaimIsTakenOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nw := newClusterAndNetwork()
		nw.setPolicy(t, "default", `{"onLeaseExpiry":"rerun"}`)
		other := newClient(t, &fakeNetwork{nodes: nw.nodes})
		nw.faultFor = func(_ sentRequest, nth int) netFault {
			if nth == 2 {
				time.Sleep(31 * time.Second)
				claim := mustReserve(t, other, key)
				time.AfterFunc(5*time.Second, func() {
					if _, err := other.Commit(context.Background(), client.CommitRequest{Key: key, Token: claim.Token, Response: 7}); err != nil {
						t.Error(err)
					}
				})
			}
			return netFault{responseLost: nth == 1}
		}
		ctx, cancel := contextWithTimeout(t, time.Minute)
		defer cancel()
		out, err := client.Do(ctx, newClient(t, nw), client.Call{Key: key, Wait: 50 * time.Second}, func(context.Context, client.Attempt) (int, error) {
			t.Error("Do ran the work although another attempt had taken over")
			return 0, nil
		})
		if err != nil || out.Value != 7 || !out.Replayed {
			t.Errorf("Do after its attempt was taken over = %+v, %v; want a replay of 7", out, err)
		}
	})
}

// Fail closed: without a decision nothing is executed. If the claim was granted after
// all, it is released, so that the key does not become uncertain.
func TestDoFailsClosedAndLaterReleasesItsLostClaim(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mc, nw := newClusterAndNetwork()
		nw.faultFor = func(_ sentRequest, nth int) netFault {
			if nth == 1 {
				return netFault{responseLost: true}
			}
			return netFault{refused: nth < 40}
		}
		c := newClient(t, nw, client.WithBudget(time.Second))
		_, err := client.Do(t.Context(), c, payCall, workThatMustNotRun(t))
		assertErrorIs(t, err, client.ErrUnavailable)
		if p := mustAPIError(t, err); p.Applied != idem.AppliedUnknown || p.AttemptID != "" {
			t.Errorf("Do without a decision returned %+v, want applied unknown and no attempt id", p)
		}
		mc.assertStatus(t, key, "pending")
		time.Sleep(29 * time.Second)
		mc.assertStatus(t, key, "released")
		var runs atomic.Int32
		if _, err := client.Do(t.Context(), c, payCall, countingPaymentWork(&runs)); err != nil || runs.Load() != 1 {
			t.Errorf("Do after the unused claim was released: error = %v after %d runs, want one successful run",
				err, runs.Load())
		}
	})
}

// FailOpen executes without a claim only if there is no decision.
func TestDoFailOpenRunsUnguardedOnlyWithoutADecision(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mc, nw := newClusterAndNetwork()
		c := newClient(t, nw, client.WithBudget(time.Second))
		mc.setFault(unavailableError(idem.AppliedUnknown, 0))

		var runs atomic.Int32
		out, err := client.Do(t.Context(), c, payCall, countingPaymentWork(&runs), client.FailOpen())
		if err != nil || !out.Unguarded || runs.Load() != 1 {
			t.Errorf("Do with FailOpen and no decision = %+v, %v; want one unguarded run", out, err)
		}
		_, err = client.Do(t.Context(), c, payCall, func(_ context.Context, a client.Attempt) (int, error) {
			a.SetTTL(time.Hour)
			if a.Lease() != (client.Lease{}) || a.Exclusive() {
				t.Errorf("unguarded run: lease = %+v, exclusive = %t; want the zero lease and false", a.Lease(), a.Exclusive())
			}
			return 0, errConnReset
		}, client.FailOpen())
		assertErrorIs(t, err, client.ErrUncertain, errConnReset)

		mc.setFault(nil)
		mustReserve(t, c, key)
		if _, err = client.Do(t.Context(), c, client.Call{Key: key},
			workThatMustNotRun(t), client.FailOpen()); !errors.Is(err, client.ErrInFlight) {
			t.Errorf("Do with FailOpen of a key that is held: error = %v, want ErrInFlight", err)
		}

		// A claim that may have been granted is not released, because the run was
		// executed.
		nw.faultFor = func(s sentRequest, _ int) netFault { return netFault{responseLost: s.op == "reserve"} }
		if out, err := client.Do(t.Context(), c, client.Call{Key: "order-0002"}, countingPaymentWork(&runs),
			client.FailOpen()); err != nil || !out.Unguarded {
			t.Errorf("Do with FailOpen and lost responses = %+v, %v; want an unguarded run", out, err)
		}
		nw.faultFor = nil
		time.Sleep(time.Minute)
		mc.assertStatus(t, "order-0002", "uncertain")

		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_, err = client.Do(ctx, c, payCall, workThatMustNotRun(t), client.FailOpen())
		assertErrorIs(t, err, client.ErrUnavailable)
	})
}

// Twenty clients claim the same key at once. One executes. Each of the others gets
// in_flight, or waits for the outcome.
func TestDoRunsOnceAmongConcurrentClients(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nw := newClusterAndNetwork()
		var runs, values, inFlight atomic.Int32
		var wg sync.WaitGroup
		for i := range 20 {
			c := newClient(t, nw, client.WithEndpoints("http://n2"))
			wg.Go(func() {
				mine := payCall
				if i%2 == 0 {
					mine.Wait = 2 * time.Minute
				}
				out, err := client.Do(t.Context(), c, mine, func(context.Context, client.Attempt) (string, error) {
					runs.Add(1)
					time.Sleep(time.Minute)
					return "once", nil
				})
				switch {
				case err == nil && out.Value == "once":
					values.Add(1)
				case errors.Is(err, client.ErrInFlight) && mine.Wait == 0:
					inFlight.Add(1)
				default:
					t.Errorf("concurrent Do = %+v, %v; want the value, or ErrInFlight if it does not wait", out, err)
				}
			})
		}
		wg.Wait()

		if runs.Load() != 1 || values.Load()+inFlight.Load() != 20 || values.Load() < 10 {
			t.Errorf("20 concurrent calls: %d runs, %d values, %d in flight; want 1 run, at least 10 values, 20 results",
				runs.Load(), values.Load(), inFlight.Load())
		}
	})
}

// If a value cannot be recorded, the work was done all the same, so the key is settled
// without the value.
func TestDoCommitsWithoutAValueThatCannotBeStored(t *testing.T) {
	t.Parallel()
	var deep any = 1
	for range 100 {
		deep = []any{deep}
	}
	for name, v := range map[string]any{"no JSON": make(chan int), "too deep": deep, "too large": strings.Repeat("x", 2<<20)} {
		_, nw := newClusterAndNetwork()
		nw.faultFor = func(s sentRequest, _ int) netFault {
			if s.op == "commit" && strings.Contains(s.body, `"responseOmitted":true`) {
				return netFault{status: 200, body: `{"outcome":"committed","record":{"key":"order-0001","status":"committed","responseOmitted":true}}`}
			}
			return netFault{}
		}
		out, err := client.Do(t.Context(), newClient(t, nw), payCall, func(context.Context, client.Attempt) (any, error) { return v, nil })
		if err != nil || out.Record == nil || !out.Record.ResponseOmitted {
			t.Errorf("Do with a value that cannot be stored (%s): record %+v, %v; want the response omitted",
				name, out.Record, err)
		}
	}
}

// A replay that cannot be decoded, or has no response, is an error and never a zero
// value.
func TestDoReturnsErrReplayForAnUndecodableResponse(t *testing.T) {
	t.Parallel()
	_, nw := newClusterAndNetwork()
	c := newClient(t, nw)
	for k, v := range map[string]any{"order-0001": "text", "order-0002": nil, "order-0003": strings.Repeat("x", 100<<10)} {
		claim := mustReserve(t, c, k)
		if _, err := c.Commit(t.Context(), client.CommitRequest{Key: k, Token: claim.Token, Response: v}); err != nil {
			t.Fatal(err)
		}
		out, err := client.Do(t.Context(), c, client.Call{Key: k}, workThatMustNotRun(t))
		assertErrorIs(t, err, client.ErrReplay)
		if !out.Replayed || out.Record == nil {
			t.Errorf("Do of %s, whose response is unusable = %+v, want it marked as replayed, with its record",
				k, out)
		}
	}
}

// Unbound releases the key for any request, NotStarted only for the same one.
func TestDoUnboundReleasesTheKeyForAnyRequest(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		mark func(error) error
		next error
	}{
		"unbound":     {client.Unbound, nil},
		"not started": {client.NotStarted, client.ErrConflict},
	} {
		t.Run(name, func(t *testing.T) {
			_, nw := newClusterAndNetwork()
			c := newClient(t, nw)
			_, err := client.Do(t.Context(), c, payCall, func(context.Context, client.Attempt) (int, error) { return 0, test.mark(errConnReset) })
			assertErrorIs(t, err, client.ErrNotStarted, errConnReset)
			other := payCall
			other.Request = "another one"
			if _, err = client.Do(t.Context(), c, other, func(context.Context, client.Attempt) (int, error) { return 1, nil }); !errors.Is(err, test.next) {
				t.Errorf("Do with another request after the release: error = %v, want %v", err, test.next)
			}
		})
	}
}

// A run can set how long its outcome is replayed, even for a failure.
func TestDoLetsTheRunSetItsOutcomesTTL(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		give      error
		set, want time.Duration
	}{
		"value":      {nil, time.Hour, time.Hour},
		"failure":    {client.Failed("declined", errConnReset), 48 * time.Hour, 48 * time.Hour},
		"too short":  {nil, -1, time.Millisecond},
		"too long":   {nil, 1e6 * time.Hour, 365 * 24 * time.Hour},
		"not called": {nil, 0, 2 * time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			mc, nw := newClusterAndNetwork()
			mine := payCall
			mine.TTL = 2 * time.Hour
			_, _ = client.Do(t.Context(), newClient(t, nw), mine, func(_ context.Context, a client.Attempt) (int, error) {
				if test.set != 0 {
					a.SetTTL(test.set)
				}
				return 1, test.give
			})
			if r := mc.storedRecord(t, key); r.ExpiresAt.Sub(r.SettledAt) != test.want {
				t.Errorf("replayed for %s, want %s", r.ExpiresAt.Sub(r.SettledAt), test.want)
			}
		})
	}
}
