package client_test

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/fsm"
)

// lostClaim is a client whose claim of key got no decision, and a cluster that is still unreachable.
type lostClaim struct {
	*cluster
	w    *wire
	c    *client.Client
	over atomic.Bool
	log  bytes.Buffer // read it only after synctest.Wait
}

// afterALostClaim runs test after a call of Do whose first try had the fault first. Connections are then refused
// until the outage is over, and after that each abandon has the fault abandon.
func afterALostClaim(t *testing.T, first fate, abandon fate, test func(*testing.T, *lostClaim)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := &lostClaim{}
		o.cluster, o.w = newWire()
		o.c = dial(t, o.w, client.WithLogger(slog.New(slog.NewTextHandler(&o.log, nil))))
		mustReserve(t, o.c, "learns-log-time")
		o.w.fate = func(s sent, nth int) fate {
			switch {
			case nth == 2:
				return first
			case !o.over.Load():
				return fate{refused: true}
			case s.op == "abandon":
				return abandon
			}
			return fate{}
		}
		_, err := client.Do(t.Context(), o.c, client.Call{Key: key}, mustNotRun(t))
		is(t, err, client.ErrUnavailable)
		test(t, o)
	})
}

func (o *lostClaim) endsAfter(d time.Duration) {
	time.Sleep(d)
	o.over.Store(true)
	time.Sleep(15 * time.Second)
	synctest.Wait()
}

func (o *lostClaim) wantLogged(t *testing.T, want bool) {
	t.Helper()
	synctest.Wait()
	if got := strings.Contains(o.log.String(), "key="+key); got != want {
		t.Errorf("the client has logged the key of its unused claim: %t, want %t; log: %s", got, want, &o.log)
	}
}

func TestAnUnusedClaimIsAbandonedAfterALongOutage(t *testing.T) {
	afterALostClaim(t, fate{lost: true}, fate{}, func(t *testing.T, o *lostClaim) {
		o.endsAfter(time.Hour)
		o.want(t, key, "released")
		o.wantLogged(t, false)
	})
}

func TestAProxyThatResponds404WhileItHasNoNodeIsAnOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := &lostClaim{}
		o.cluster, o.w = newWire()
		o.c = dial(t, o.w, client.WithLogger(slog.New(slog.NewTextHandler(&o.log, nil))))
		o.w.fate = func(_ sent, nth int) fate {
			switch {
			case nth == 1:
				return fate{lost: true}
			case !o.over.Load():
				return fate{status: 404, body: "404 page not found"}
			}
			return fate{}
		}
		_, err := client.Do(t.Context(), o.c, client.Call{Key: key}, mustNotRun(t))
		is(t, err, client.ErrUnavailable)
		o.endsAfter(5 * time.Minute)
		o.want(t, key, "released")
		o.wantLogged(t, false)
	})
}

// refusedAfterALostClaim runs test after a call of Do whose first try was granted without a
// response. All later calls get refusal until the outage is over.
func refusedAfterALostClaim(t *testing.T, refusal fate, abandon fate, test func(*testing.T, *lostClaim)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := &lostClaim{}
		o.cluster, o.w = newWire()
		o.c = dial(t, o.w, client.WithLogger(slog.New(slog.NewTextHandler(&o.log, nil))))
		o.w.fate = func(s sent, nth int) fate {
			switch {
			case nth == 1:
				return fate{lost: true}
			case !o.over.Load():
				return refusal
			case s.op == "abandon":
				return abandon
			}
			return fate{}
		}
		_, err := client.Do(t.Context(), o.c, client.Call{Key: key}, mustNotRun(t))
		if err == nil || errors.Is(err, client.ErrUnavailable) {
			t.Fatalf("got %v, want a refusal", err)
		}
		test(t, o)
	})
}

func TestALostClaimIsAbandonedAlthoughItsNextTryIsRefused(t *testing.T) {
	unauthorized := fate{status: 401, body: `{"type":"x","title":"Unauthorized","status":401,"code":"unauthorized"}`}
	t.Run("when the token is accepted again", func(t *testing.T) {
		refusedAfterALostClaim(t, unauthorized, fate{}, func(t *testing.T, o *lostClaim) {
			o.endsAfter(time.Minute)
			o.want(t, key, "released")
			o.wantLogged(t, false)
		})
	})
	t.Run("or logged, if the refusal is final", func(t *testing.T) {
		forbidden := fate{status: 403, body: `{"type":"x","title":"Forbidden","status":403,"code":"forbidden"}`}
		refusedAfterALostClaim(t, forbidden, fate{}, func(t *testing.T, o *lostClaim) {
			o.endsAfter(time.Minute)
			o.wantLogged(t, true)
		})
	})
	t.Run("but never with another reserve", func(t *testing.T) {
		older := fate{status: 404, body: `{"type":"x","title":"No route","status":404,"code":"route_not_found"}`}
		refusedAfterALostClaim(t, unauthorized, older, func(t *testing.T, o *lostClaim) {
			before := len(o.w.calls("reserve"))
			o.endsAfter(time.Second)
			if after := len(o.w.calls("reserve")); after != before {
				t.Errorf("%d reserves were sent after the refusal, want none", after-before)
			}
			o.wantLogged(t, true)
		})
	})
}

func TestAbandoningNeverMakesAClaim(t *testing.T) {
	afterALostClaim(t, fate{silent: true}, fate{}, func(t *testing.T, o *lostClaim) {
		o.endsAfter(time.Second)
		if r, made := o.machine.Record("default", key); made {
			t.Errorf("abandoning a claim that never arrived made a record with the status %s, want none", r.Status)
		}
		o.c.Close()
		o.wantLogged(t, false)
	})
}

func TestAReserveThatArrivesAfterItsAbandonIsAbandonedToo(t *testing.T) {
	afterALostClaim(t, fate{silent: true}, fate{}, func(t *testing.T, o *lostClaim) {
		late := o.w.calls("reserve")[1]
		o.ahead = -time.Minute // as if the caller had left long before its deadline
		o.endsAfter(0)
		if status := late.deliver(t, o.w); status != 201 {
			t.Fatalf("a reserve that arrives after its abandon: status = %d, want 201", status)
		}
		time.Sleep(time.Minute)
		o.want(t, key, "released")
	})
}

func TestAnUnusedClaimIsLoggedWhenItIsDropped(t *testing.T) {
	t.Run("after a restore", func(t *testing.T) {
		afterALostClaim(t, fate{lost: true}, fate{}, func(t *testing.T, o *lostClaim) {
			o.mu.Lock()
			o.machine.FenceRestore(fsm.TimeOf(time.Now()), "c2", true)
			o.mu.Unlock()
			o.endsAfter(time.Minute)
			o.want(t, key, "uncertain")
			o.wantLogged(t, true)
		})
	})
	t.Run("by Close", func(t *testing.T) {
		afterALostClaim(t, fate{lost: true}, fate{}, func(t *testing.T, o *lostClaim) {
			o.c.Close()
			o.wantLogged(t, true)
		})
	})
}

func TestAbandoningBelowLevel6(t *testing.T) {
	for name, old := range map[string]fate{
		"an older node":            {status: 404, body: `{"status":404,"code":"route_not_found"}`},
		"a proxy's list of routes": {status: 404, body: "<html>"},
		"an unfinished upgrade":    {status: 409, body: `{"status":409,"code":"upgrade_needed"}`},
	} {
		t.Run(name+", soon", func(t *testing.T) {
			afterALostClaim(t, fate{lost: true}, old, func(t *testing.T, o *lostClaim) {
				o.endsAfter(time.Second)
				o.want(t, key, "released")
			})
		})
		t.Run(name+", too late to reserve again", func(t *testing.T) {
			afterALostClaim(t, fate{lost: true}, old, func(t *testing.T, o *lostClaim) {
				o.endsAfter(time.Minute)
				o.want(t, key, "uncertain")
				o.wantLogged(t, true)
			})
		})
	}
}
