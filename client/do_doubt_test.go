package client_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

// workWithUnknownOutcome is a run that does not know its outcome.
func workWithUnknownOutcome(context.Context, client.Attempt) (int, error) { return 0, errConnReset }

// A person who knows the outcome can record it at once, without waiting for the lease
// of a run that has ended.
func TestDoubtLetsAKeyBeResolvedBeforeItsLeaseEnds(t *testing.T) {
	t.Parallel()
	for verdict, sure := range map[string]bool{"committed": false, "failed": false, "not_applied": true} {
		t.Run(verdict, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mc, nw := newClusterAndNetwork()
				c := newClient(t, nw)
				_, err := client.Do(t.Context(), c, payCall, workWithUnknownOutcome)
				assertErrorIs(t, err, client.ErrUncertain)
				u, _ := errors.AsType[*client.UncertainError](err)
				resolve := client.ResolveRequest{Key: key, Token: u.Token, Verdict: verdict, Reason: "seen in the statement", Actor: "alice"}
				if sure {
					_, err := c.Resolve(t.Context(), resolve)
					assertErrorIs(t, err, client.ErrInFlight) // the request may still take effect
					resolve.Sure = true
				}
				if _, err := c.Resolve(t.Context(), resolve); err != nil {
					t.Fatal(err)
				}
				if s := mc.storedRecord(t, key).Resolution; s == nil || s.Actor != "alice" || s.UncertainSince == 0 {
					t.Errorf("the resolution is %+v, want the actor alice and the time since when the key was uncertain",
						s)
				}
			})
		})
	}
}

// If the cluster does not respond, the caller waits a second at most. The cluster is
// told later, while the client is open.
func TestDoubtIsSentInTheBackgroundDuringAnOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mc, nw := newClusterAndNetwork()
		start := time.Now()
		_, err := client.Do(t.Context(), newClient(t, nw), payCall, func(context.Context, client.Attempt) (int, error) {
			mc.setFault(unavailableError(idem.AppliedNo, 0))
			return 0, errConnReset
		})
		assertErrorIs(t, err, client.ErrUncertain)
		if took := time.Since(start); took > time.Second {
			t.Errorf("Do took %s to report a doubt to an unavailable cluster, want at most 1s", took)
		}
		mc.setFault(nil)
		mc.assertStatus(t, key, "pending")
		time.Sleep(10 * time.Second)
		mc.assertStatus(t, key, "uncertain")
	})
}

// If an outcome is known but could not be recorded, the key does not wait for the end
// of the lease, and the outcome can still be recorded after the doubt.
func TestDoubtIsReportedWhenTheCommitCannotBeSent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mc, nw := newClusterAndNetwork()
		nw.faultFor = func(s sentRequest, _ int) netFault { return netFault{refused: s.op == "commit"} }
		c := newClient(t, nw, client.WithSettleTimeout(5*time.Second))
		_, err := client.Do(t.Context(), c, payCall, func(context.Context, client.Attempt) (int, error) { return 7, nil })
		assertErrorIs(t, err, client.ErrUnrecorded)
		synctest.Wait()
		mc.assertStatus(t, key, "uncertain")
		u, _ := errors.AsType[*client.UnrecordedError](err)
		nw.faultFor = nil
		if _, err := c.Commit(t.Context(), client.CommitRequest{Key: key, Token: u.Token, Response: 7}); err != nil {
			t.Error(err)
		}
	})
}

// panickingMarshaler is a value whose encoding panics.
type panickingMarshaler struct{}

func (panickingMarshaler) MarshalJSON() ([]byte, error) { panic("no JSON") }

// If the encoding of the value panics, the key becomes uncertain at once, as after a
// panic in the run.
func TestDoubtIsReportedWhenEncodingTheValuePanics(t *testing.T) {
	t.Parallel()
	mc, nw := newClusterAndNetwork()
	c := newClient(t, nw)
	defer func() {
		if got := recover(); got != "no JSON" {
			t.Errorf("recovered %v from Do, want the panic of MarshalJSON", got)
		}
		mc.assertStatus(t, key, "uncertain")
	}()
	_, _ = client.Do(t.Context(), c, payCall, func(context.Context, client.Attempt) (panickingMarshaler, error) { return panickingMarshaler{}, nil })
	t.Error("Do returned although MarshalJSON panicked")
}
