package client_test

import (
	"context"
	"encoding/json/jsontext"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

// probeReturning returns a probe that always has the same response.
func probeReturning(f client.Finding, err error) *client.Probe {
	return &client.Probe{
		Name: "shop", FinalAfter: 10 * time.Minute,
		Ask: func(context.Context, *idem.Record) (client.Finding, error) { return f, err },
	}
}

// Which responses settle a key depends on what its holder has reported, and how long ago.
// A key that is released too early is executed twice.
func TestProbe_ResolvesByVerdictAndAgeOfTheDoubt(t *testing.T) {
	t.Parallel()
	const unknown = "uncertain"
	for name, c := range map[string]struct {
		found                client.Finding
		err                  error
		doubted, old, lapsed string // the status of the key afterwards: 1 min and 12 min after the doubt, and without a doubt
	}{
		"committed":   {client.Finding{Verdict: "committed"}, nil, "committed", "committed", "committed"},
		"failed":      {client.Finding{Verdict: "failed"}, nil, "failed", "failed", "failed"},
		"not applied": {client.Finding{Verdict: "not_applied"}, nil, unknown, "released", unknown},
		"final":       {client.Finding{Verdict: "not_applied", Final: true}, nil, "released", "released", "released"},
		"unknown":     {client.Finding{Verdict: "unknown", Final: true}, nil, unknown, unknown, unknown},
		"nothing":     {client.Finding{}, nil, unknown, unknown, unknown},
		"an error":    {client.Finding{Verdict: "committed"}, errConnReset, unknown, unknown, unknown},
	} {
		for _, g := range []struct {
			doubt bool
			after time.Duration
			want  string
		}{{true, time.Minute, c.doubted}, {true, 12 * time.Minute, c.old}, {false, 24 * time.Hour, c.lapsed}} {
			t.Run(name+" after "+g.after.String(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					mc, nw := newClusterAndNetwork()
					cl := newClient(t, nw)
					claim := mustReserve(t, cl, key)
					if g.doubt {
						if _, err := cl.Doubt(t.Context(), client.DoubtRequest{Key: key, Token: claim.Token}); err != nil {
							t.Fatal(err)
						}
						_, err := cl.Probe(t.Context(), key, probeReturning(client.Finding{}, nil))
						assertErrorIs(t, err, client.ErrUncertain)
					}

					time.Sleep(g.after)
					rec, err := cl.Probe(t.Context(), key, probeReturning(c.found, c.err))
					mc.assertStatus(t, key, g.want)
					if g.want == unknown {
						assertErrorIs(t, err, client.ErrUncertain)
					} else if err != nil || rec.Status != g.want || rec.Resolution.Actor != "shop" {
						t.Errorf("Probe = %+v, %v; want the key %s by the actor shop", rec, err, g.want)
					}
				})
			})
		}
	}
}

// Log time can advance by minutes in a moment when the nodes' clocks are corrected, and
// a restored cluster may have forgotten an attempt after the doubt. In both cases the
// request may still be in progress.
func TestProbe_MeasuresDoubtAgeByTheClientsClock(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		after   time.Duration
		happens func(*memoryCluster)
	}{
		"log time jumps":  {time.Minute, func(mc *memoryCluster) { mc.logTimeJump = time.Hour }},
		"it was restored": {time.Hour, func(mc *memoryCluster) { mc.machine.FenceRestore(mc.currentMoment().Time, "c2", false) }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				mc, nw := newClusterAndNetwork()
				cl := newClient(t, nw)
				if _, err := cl.Doubt(t.Context(), client.DoubtRequest{Key: key, Token: mustReserve(t, cl, key).Token}); err != nil {
					t.Fatal(err)
				}

				noTrace := probeReturning(client.Finding{Verdict: "not_applied"}, nil)
				_, err := cl.Probe(t.Context(), key, noTrace)
				assertErrorIs(t, err, client.ErrUncertain)

				time.Sleep(c.after)
				mc.mu.Lock()
				c.happens(mc)
				mc.mu.Unlock()
				_, err = cl.Probe(t.Context(), key, noTrace)
				assertErrorIs(t, err, client.ErrUncertain)
				mc.assertStatus(t, key, "uncertain")

				time.Sleep(11 * time.Minute)
				if rec, err := cl.Probe(t.Context(), key, noTrace); err != nil || rec.Status != "released" {
					t.Errorf("Probe after FinalAfter by the client's own clock = %+v, %v; want released", rec, err)
				}
			})
		})
	}
}

// The service is not asked about a key that somebody holds. If the holder has stopped,
// the key is not released before the lease ends.
func TestProbe_LeavesAKeyAloneWhileItsLeaseRuns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mc, nw := newClusterAndNetwork()
		c := newClient(t, nw)
		claim := mustReserve(t, c, key)
		p := &client.Probe{Name: "shop", Ask: func(context.Context, *idem.Record) (client.Finding, error) {
			t.Error("the service was asked about a key that is held")
			return client.Finding{}, nil
		}}
		if rec, err := c.Probe(t.Context(), key, p); err != nil || rec.Status != "pending" {
			t.Errorf("Probe of a held key = %+v, %v; want it still pending", rec, err)
		}
		if _, err := c.Doubt(t.Context(), client.DoubtRequest{Key: key, Token: claim.Token}); err != nil {
			t.Fatal(err)
		}
		_, err := c.Probe(t.Context(), key, probeReturning(client.Finding{Verdict: "not_applied", Final: true}, nil))
		assertErrorIs(t, err, client.ErrInFlight)
		mc.assertStatus(t, key, "uncertain")
	})
}

// The first attempt failed, the key was released, and the second attempt is in
// progress. The service still returns the outcome of the first.
func TestProbe_WaitsIfAFailureMayBeOfAnEarlierAttempt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mc, nw := newClusterAndNetwork()
		c := newClient(t, nw)
		if _, err := c.Release(t.Context(), client.ReleaseRequest{Key: key, Token: mustReserve(t, c, key).Token}); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Doubt(t.Context(), client.DoubtRequest{Key: key, Token: mustReserve(t, c, key).Token}); err != nil {
			t.Fatal(err)
		}
		failed := probeReturning(client.Finding{Verdict: "failed"}, nil)
		_, err := c.Probe(t.Context(), key, failed)
		assertErrorIs(t, err, client.ErrUncertain)
		mc.assertStatus(t, key, "uncertain")
		time.Sleep(11 * time.Minute)
		if rec, err := c.Probe(t.Context(), key, failed); err != nil || rec.Status != "failed" {
			t.Errorf("Probe that finds a failure after FinalAfter = %+v, %v; want failed", rec, err)
		}
	})
}

// A response about one attempt does not settle a later one that started while the
// service was asked.
func TestProbe_DoesNotResolveALaterAttempt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mc, nw := newClusterAndNetwork()
		c := newClient(t, nw)
		doubt := func() string {
			claim := mustReserve(t, c, key)
			if _, err := c.Doubt(t.Context(), client.DoubtRequest{Key: key, Token: claim.Token}); err != nil {
				t.Fatal(err)
			}
			return claim.Token
		}
		token := doubt()
		_, err := c.Probe(t.Context(), key, &client.Probe{Name: "shop", Ask: func(context.Context, *idem.Record) (client.Finding, error) {
			if _, err := c.Release(t.Context(), client.ReleaseRequest{Key: key, Token: token}); err != nil {
				t.Fatal(err)
			}
			doubt()
			return client.Finding{Verdict: "committed"}, nil
		}})
		assertErrorIs(t, err, client.ErrStaleToken)
		mc.assertStatus(t, key, "uncertain")
	})
}

// A run that does not know its outcome gets it from its probe. So does a caller whose
// key was left behind by a holder that died.
func TestDoProbe_ResolvesAnUncertainKey(t *testing.T) {
	t.Parallel()
	committed := client.Finding{Verdict: "committed", Response: jsontext.Value("7")}
	synctest.Test(t, func(t *testing.T) {
		_, nw := newClusterAndNetwork()
		c := newClient(t, nw)
		probedCall := payCall
		probedCall.Wait = time.Minute
		times := 0
		probedCall.Probe = &client.Probe{Name: "shop", Ask: func(context.Context, *idem.Record) (client.Finding, error) {
			if times++; times < 4 {
				return client.Finding{}, nil
			}
			return committed, nil
		}}
		out, err := client.Do(t.Context(), c, probedCall, workWithUnknownOutcome)
		if err != nil || out.Value != 7 || out.Record.Status != "committed" || times != 4 {
			t.Errorf("Do with a probe = %+v, %v after %d questions; want 7 committed after 4", out, err, times)
		}

		probedCall.Key = "order-0002"
		if _, err := c.Reserve(t.Context(), client.ReserveRequest{
			Key: probedCall.Key, Operation: probedCall.Operation, Request: probedCall.Request,
		}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		out, err = client.Do(t.Context(), c, probedCall, workWithUnknownOutcome)
		if err != nil || out.Value != 7 || !out.Replayed {
			t.Errorf("Do with a probe, of a key whose holder died = %+v, %v; want a replay of 7", out, err)
		}

		probedCall.Key, probedCall.Wait, probedCall.Probe = "order-0003", 0, probeReturning(client.Finding{}, nil)
		_, err = client.Do(t.Context(), c, probedCall, workWithUnknownOutcome)
		assertErrorIs(t, err, client.ErrUncertain, errConnReset)
	})
}

// While the service was asked, the key was released and another customer's request was
// executed with it. The first caller must not get that outcome.
func TestDoProbe_NeverReturnsAnotherCallersOutcome(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nw := newClusterAndNetwork()
		c := newClient(t, nw)
		probedCall := payCall
		probedCall.Wait, probedCall.CredentialHash = time.Minute, "alice"
		probedCall.Probe = &client.Probe{Name: "shop", Ask: func(ctx context.Context, rec *idem.Record) (client.Finding, error) {
			if _, err := c.Release(ctx, client.ReleaseRequest{Key: key, Token: rec.Token, Unbound: true}); err != nil {
				t.Error(err)
			}
			out, err := client.Do(ctx, c, client.Call{Key: key, CredentialHash: "bob"},
				func(context.Context, client.Attempt) (int, error) { return 8, nil })
			if err != nil || out.Replayed {
				t.Errorf("Do of the second customer after the release = %+v, %v; want a new run", out, err)
			}
			return client.Finding{}, nil
		}}
		out, err := client.Do(t.Context(), c, probedCall, workWithUnknownOutcome)
		assertErrorIs(t, err, client.ErrUncertain, errConnReset)
		if out.Value != 0 || out.Record != nil {
			t.Errorf("the first customer got %+v, want nothing of the second customer's outcome", out)
		}
	})
}

// If the service never responds, or the credentials do not allow to settle, the call
// does not take longer than its wait.
func TestDoProbe_GivesUpOnASilentServiceOrMissingRole(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		wait  time.Duration
		fault netFault // what happens to the read of the record
	}{
		"a silent service": {0, netFault{}},
		"no such role":     {time.Hour, netFault{status: http.StatusForbidden}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				_, nw := newClusterAndNetwork()
				nw.faultFor = func(s sentRequest, _ int) (f netFault) {
					if s.op == key {
						f = c.fault
					}
					return f
				}
				probedCall := payCall
				probedCall.Wait, probedCall.Probe = c.wait, &client.Probe{Name: "shop", Ask: func(ctx context.Context, _ *idem.Record) (client.Finding, error) {
					<-ctx.Done()
					return client.Finding{}, ctx.Err()
				}}

				began := time.Now()
				_, err := client.Do(t.Context(), newClient(t, nw), probedCall, workWithUnknownOutcome)
				assertErrorIs(t, err, client.ErrUncertain, errConnReset)
				if took := time.Since(began); took > time.Minute {
					t.Errorf("Do with a probe that cannot settle the key took %s, want at most 1m", took)
				}
			})
		})
	}
}

// If the work has ended, that is recorded, whatever else the service says, and
// whoever asks.
func TestProbe_RecordsTheVerdictDespiteMalformedDetails(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ actor, response, code string }{
		"half a character": {"shop", `"\ud800"`, "declined"},
		"a member twice":   {"shop", `{"a":1,"a":2}`, "declined"},
		"no JSON":          {"shop", `paid`, "declined"},
		"a long name":      {strings.Repeat("ü", 200), `1`, "declined"},
		"no name":          {"", `1`, "declined"},
		"a foreign code":   {"shop", `1`, "Karte gesperrt für Käufe"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				mc, nw := newClusterAndNetwork()
				cl := newClient(t, nw)
				mustReserve(t, cl, key)
				time.Sleep(time.Hour)
				p := probeReturning(client.Finding{Verdict: "failed", Response: jsontext.Value(c.response), ErrorCode: c.code}, nil)
				p.Name = c.actor
				if _, err := cl.Probe(t.Context(), key, p); err != nil {
					t.Error(err)
				}
				mc.assertStatus(t, key, "failed")
			})
		})
	}
}

func TestDoProbe_IsNotAskedIfTheRunKnowsItsOutcome(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nw := newClusterAndNetwork()
		c := newClient(t, nw)
		probe := probeReturning(client.Finding{Verdict: "committed"}, nil)
		for i, run := range []struct{ result, want error }{
			{nil, nil}, {errDeclined, client.ErrFailed}, {client.NotStarted(nil), client.ErrNotStarted},
		} {
			before := len(nw.sentCalls(""))
			_, err := client.Do(t.Context(), c, client.Call{Key: nthKey(i), Probe: probe},
				func(context.Context, client.Attempt) (int, error) { return 7, run.result })
			if n := len(nw.sentCalls("")) - before; n != 2 {
				t.Fatalf("Do whose run returns %v made %d calls, want one to claim and one to settle", run.result, n)
			}
			assertErrorIs(t, err, run.want)
		}
	})
}
