package client_test

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/oncedtest"
)

func TestDo_OutlastLeaseKeepsTheRunAliveThroughAnOutage(t *testing.T) {
	for name, c := range map[string]struct {
		redriveFor time.Duration
		opts       []client.DoOption
		want       error
	}{
		"exclusive":          {0, []client.DoOption{client.OutlastLease()}, nil},
		"open to a redrive":  {time.Hour, []client.DoOption{client.OutlastLease()}, client.ErrLeaseLost},
		"without the option": {0, nil, client.ErrLeaseLost},
	} {
		synctest.Test(t, func(t *testing.T) {
			cluster := oncedtest.New(t)
			call := client.Call{Key: "order-7001", Lease: 30 * time.Second, RedriveFor: c.redriveFor}
			client.Do(t.Context(), cluster.Client(), call, func(ctx context.Context, a client.Attempt) (int, error) {
				if want := c.redriveFor == 0; a.Exclusive() != want {
					t.Errorf("%s: Exclusive = %t, want %t", name, a.Exclusive(), want)
				}

				cluster.SetDown(true)
				time.Sleep(2 * time.Minute)
				cluster.Advance(2 * time.Minute)
				cluster.SetDown(false)
				time.Sleep(5 * time.Second)
				renewed := a.Lease().Remaining() > 0
				if cause := context.Cause(ctx); !errors.Is(cause, c.want) || renewed != (c.want == nil) {
					t.Errorf("%s: after an outage the run's context has the cause %v, lease renewed: %v; want %v, %v",
						name, cause, renewed, c.want, c.want == nil)
				}
				return 1, nil
			}, c.opts...)
		})
	}
}

// The cluster says only once that the claim is lost, and is unreachable before and after that.
func TestDo_OutlastLeaseCancelsTheRunWhenItsClaimIsLost(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ outage, processPause time.Duration }{
		"within the lease":            {},
		"after the lease":             {outage: 40 * time.Second},
		"while the process is paused": {processPause: 30 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			_, nw := newClusterAndNetwork()
			began := time.Now()
			var reported atomic.Bool
			nw.faultFor = func(s sentRequest, _ int) netFault {
				if s.op == "extend" && time.Since(began) > test.outage && !reported.Swap(true) {
					return netFault{status: 409, body: `{"status":409,"code":"idempotency_stale_token"}`}
				}
				return netFault{refused: s.op == "extend"}
			}
			c := newClient(t, nw, client.WithTransport(roundTripperFunc(func(req *http.Request) (*http.Response, error) {
				res, err := nw.RoundTrip(req)
				if err == nil && res.StatusCode == http.StatusConflict {
					time.Sleep(test.processPause)
				}
				return res, err
			})))

			_, err := client.Do(t.Context(), c, payCall, func(run context.Context, _ client.Attempt) (int, error) {
				time.Sleep(time.Minute)
				if cause := context.Cause(run); !errors.Is(cause, client.ErrStaleToken) {
					t.Errorf("claim lost %s: the run's context has the cause %v, want ErrStaleToken", name, cause)
				}
				return 0, errConnReset
			}, client.OutlastLease())
			assertErrorIs(t, err, client.ErrUncertain, client.ErrLeaseLost)
		})
	}
}

func TestDo_OutlastLeaseRecordsARunThatEndsWhileRenewalsFail(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mc, nw := newClusterAndNetwork()
		nw.faultFor = func(s sentRequest, _ int) netFault { return netFault{silent: s.op == "extend"} }
		_, err := client.Do(t.Context(), newClient(t, nw), payCall, func(run context.Context, _ client.Attempt) (int, error) {
			time.Sleep(time.Minute)
			return 1, run.Err()
		}, client.OutlastLease())
		assertNoError(t, err)
		mc.assertStatus(t, key, "committed")
	})
}

// Either may come first, so the test has many runs.
func TestDoRecordsARunThatEndsJustAsItsRenewalsStart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mc, nw := newClusterAndNetwork()
		nw.faultFor = func(s sentRequest, _ int) netFault { return netFault{silent: s.op == "extend"} }
		c := newClient(t, nw)
		for i := range 40 {
			began := time.Now()
			_, err := client.Do(t.Context(), c, client.Call{Key: nthKey(i)}, func(context.Context, client.Attempt) (int, error) {
				time.Sleep(10 * time.Second)
				return 1, nil
			})
			if took := time.Since(began); err != nil || took != 10*time.Second {
				t.Fatalf("Do with a run of 10s returned %v after %s, want success as soon as the run has ended", err, took)
			}
			mc.assertStatus(t, nthKey(i), "committed")
		}
	})
}

func TestLeaseRenewalIsTriedEvenAfterTheLeaseHasEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mc, nw := newClusterAndNetwork()
		nw.faultFor = func(sentRequest, int) netFault { return netFault{requestDelay: 20 * time.Millisecond} }
		c := newClient(t, nw)
		claim := mustReserve(t, c, "order-0001")
		time.Sleep(claim.Lease.Length() + time.Second) // the process stands still
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		assertNoError(t, client.KeepLeaseRenewed(ctx, c, claim))
		mc.assertStatus(t, "order-0001", "pending")
	})
}

// The lease is renewed while the run works, even after the caller has disconnected.
func TestDoRenewsTheLease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mc, nw := newClusterAndNetwork()
		ctx, cancel := context.WithCancel(t.Context())
		start := time.Now()
		out, err := client.Do(ctx, newClient(t, nw), payCall, func(run context.Context, a client.Attempt) (int, error) {
			for range 10 {
				time.Sleep(30 * time.Second)
				mc.assertStatus(t, key, "pending")
				if a.Lease().Remaining() < 15*time.Second {
					t.Errorf("%s of the lease are left during the run, want renewals to keep at least 15s",
						a.Lease().Remaining())
				}
				cancel()
			}
			if context.Cause(run) != context.Canceled {
				t.Errorf("the run's context has the cause %v, want context.Canceled", context.Cause(run))
			}
			return 7, nil
		})

		if err != nil || out.LeaseLost != nil || time.Since(start) != 300*time.Second {
			t.Errorf("a long Do = %+v, %v after %s; want success after 5m without losing the lease",
				out, err, time.Since(start))
		}
		mc.assertStatus(t, key, "committed")
		if ext := nw.sentCalls("extend"); len(ext) == 0 {
			t.Error("the lease was never renewed, want 29 to 31 renewals")
		} else if len(ext) < 29 || len(ext) > 31 || ext[0].at.Sub(start) != 10*time.Second {
			t.Errorf("%d renewals, the first after %s; want 29 to 31, the first after 10s",
				len(ext), ext[0].at.Sub(start))
		}
	})
}

// An effect starts in the first 80 % of the lease. If necessary, the lease is extended
// first.
func TestDoExtendsTheLeaseBeforeALateStart(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		delay   time.Duration
		extends int
	}{{23900 * time.Millisecond, 0}, {24 * time.Second, 1}, {40 * time.Second, 1}} {
		t.Run(test.delay.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mc, nw := newClusterAndNetwork()
				nw.faultFor = func(s sentRequest, _ int) netFault {
					if s.op == "reserve" {
						return netFault{responseDelay: test.delay}
					}
					return netFault{}
				}
				c := newClient(t, nw, client.WithTryTimeout(time.Minute), client.WithBudget(10*time.Minute))

				_, err := client.Do(t.Context(), c, payCall, func(_ context.Context, a client.Attempt) (int, error) {
					// A third of the lease has passed, so the renewal in the background
					// may have started.
					if got := len(nw.sentCalls("extend")); got < test.extends || got > test.extends+1 {
						t.Errorf("extended %d times before the start, want %d", got, test.extends)
					}
					if !a.Lease().MayStart() {
						t.Error("the run started after 80 percent of its lease had passed")
					}
					return 1, nil
				})
				if err != nil {
					t.Error(err)
				}
				mc.assertStatus(t, key, "committed")
			})
		})
	}

	t.Run("responses always too late", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			mc, nw := newClusterAndNetwork()
			nw.faultFor = func(sentRequest, int) netFault { return netFault{responseDelay: 2 * time.Second} }
			late := payCall
			late.Lease = time.Second
			_, err := client.Do(t.Context(), newClient(t, nw), late, workThatMustNotRun(t))
			assertErrorIs(t, err, client.ErrNotStarted, client.ErrLeaseLost)
			mc.assertStatus(t, key, "released")
		})
	})

	t.Run("taken over meanwhile", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			mc, nw := newClusterAndNetwork()
			nw.setPolicy(t, "default", `{"onLeaseExpiry":"rerun"}`)
			other := newClient(t, &fakeNetwork{nodes: nw.nodes})
			nw.faultFor = func(s sentRequest, _ int) netFault {
				switch s.op {
				case "reserve":
					return netFault{responseDelay: 40 * time.Second}
				case "extend":
					mustReserve(t, other, key)
				}
				return netFault{}
			}
			c := newClient(t, nw, client.WithTryTimeout(time.Minute), client.WithBudget(10*time.Minute))

			_, err := client.Do(t.Context(), c, client.Call{Key: key}, workThatMustNotRun(t))
			assertErrorIs(t, err, client.ErrNotStarted, client.ErrStaleToken)
			if r := mc.storedRecord(t, key); r.Attempt != 2 || r.Status != fsm.Pending {
				t.Errorf("the record of the attempt that took over is %+v, want attempt 2 pending", r)
			}
		})
	})
}

// A lease that cannot be renewed is lost when it ends by the client's own clock. The
// context of the run ends with that cause, and the caller is told. The outcome is
// recorded all the same if nobody else has claimed the key.
func TestDoCancelsTheRunWhenItsLeaseIsLost(t *testing.T) {
	t.Parallel()
	t.Run("the cluster is unavailable", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			mc, nw := newClusterAndNetwork()
			start := time.Now()
			out, err := client.Do(t.Context(), newClient(t, nw), payCall, func(run context.Context, _ client.Attempt) (int, error) {
				mc.setFault(unavailableError(idem.AppliedNo, 0))
				<-run.Done()
				assertErrorIs(t, context.Cause(run), client.ErrLeaseLost)
				if took := time.Since(start); took < 29*time.Second || took > 30*time.Second {
					t.Errorf("a lease that could not be renewed was lost after %s, want 29s to 30s", took)
				}
				mc.setFault(nil)
				return 1, nil
			})
			if err != nil {
				t.Error(err)
			}
			assertErrorIs(t, out.LeaseLost, client.ErrLeaseLost, client.ErrUnavailable)
			mc.assertStatus(t, key, "committed")
		})
	})

	t.Run("another took over", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			mc, nw := newClusterAndNetwork()
			nw.setPolicy(t, "default", `{"onLeaseExpiry":"rerun"}`)
			nw.faultFor = func(s sentRequest, _ int) netFault { return netFault{silent: s.op == "extend"} }
			var token string
			out, err := client.Do(t.Context(), newClient(t, nw), client.Call{Key: key}, func(run context.Context, _ client.Attempt) (int, error) {
				<-run.Done()
				time.Sleep(time.Second)
				claim := mustReserve(t, newClient(t, &fakeNetwork{nodes: nw.nodes}), key)
				token = claim.Token
				if claim.Previous == nil || claim.Previous.Ended != "lapsed" {
					t.Errorf("the claim that took over has the previous attempt %+v, want a lapsed one",
						claim.Previous)
				}
				return 1, nil
			})
			assertErrorIs(t, err, client.ErrUnrecorded, client.ErrStaleToken, client.ErrLeaseLost)
			if out.Value != 1 {
				t.Errorf("Do after a takeover = %+v, want the run's value 1", out)
			}
			if r := mc.storedRecord(t, key); idem.FormatToken(r.Token) != token || r.Status != fsm.Pending {
				t.Errorf("after the stale commit the record is %+v, want it pending with the new holder's token", r)
			}
		})
	})

	t.Run("settled by a person", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			_, nw := newClusterAndNetwork()
			c := newClient(t, nw)
			var lost time.Duration
			start := time.Now()
			_, err := client.Do(t.Context(), c, payCall, func(run context.Context, a client.Attempt) (int, error) {
				if _, err := c.Fail(t.Context(), client.FailRequest{Key: key, Token: a.Token, ErrorCode: "stopped"}); err != nil {
					t.Error(err)
				}
				<-run.Done()
				lost = time.Since(start)
				return 1, nil
			})
			assertErrorIs(t, err, client.ErrUnrecorded, client.ErrAlreadySettled, client.ErrLeaseLost)
			if p := mustAPIError(t, err); p.Record == nil || p.Record.ErrorCode != "stopped" {
				t.Errorf("the error has the record %+v, want the one that was failed with the code stopped", p.Record)
			}
			if lost != 10*time.Second {
				t.Errorf("the run of a settled key was cancelled after %s, want 10s, at the first renewal", lost)
			}
		})
	})

	t.Run("given up as in doubt", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			_, nw := newClusterAndNetwork()
			c := newClient(t, nw)
			start := time.Now()
			_, err := client.Do(t.Context(), c, payCall, func(run context.Context, a client.Attempt) (int, error) {
				if _, err := c.Doubt(t.Context(), client.DoubtRequest{Key: key, Token: a.Token, Reason: "stopped by hand"}); err != nil {
					t.Error(err)
				}
				<-run.Done()
				if took := time.Since(start); took != 10*time.Second {
					t.Errorf("the run of a doubted key was cancelled after %s, want 10s, at the first renewal", took)
				}
				return 0, errConnReset
			})
			assertErrorIs(t, err, client.ErrUncertain, client.ErrLeaseLost)
		})
	})

	t.Run("and the outcome is unknown", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			mc, nw := newClusterAndNetwork()
			nw.faultFor = func(s sentRequest, _ int) netFault { return netFault{refused: s.op == "extend"} }
			_, err := client.Do(t.Context(), newClient(t, nw), payCall, func(run context.Context, _ client.Attempt) (int, error) {
				<-run.Done()
				return 0, run.Err()
			})
			assertErrorIs(t, err, client.ErrUncertain, client.ErrLeaseLost)
			mc.assertStatus(t, key, "uncertain")
		})
	})
}
