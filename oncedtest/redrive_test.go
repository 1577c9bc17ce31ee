package oncedtest_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/oncedtest"
)

var (
	redrivableCall = client.Call{Key: "charge-0001", RedriveFor: time.Hour}
	errLost        = errors.New("the answer was lost")
)

// doWithWorkReturning makes one call whose run ends with result. It returns the attempt, if it ran.
func doWithWorkReturning(t *testing.T, c *client.Client, call client.Call, result error, opts ...client.DoOption) (ran client.Attempt, err error) {
	_, err = client.Do(t.Context(), c, call, func(_ context.Context, a client.Attempt) (string, error) {
		ran = a
		return "receipt", result
	}, opts...)
	return ran, err
}

func TestRedriveSettlesOnlyWithAnOutcomeOfAllAttempts(t *testing.T) {
	t.Parallel()
	for status, last := range map[string]error{"committed": nil, "failed": client.AllAttempts(client.Failed("declined", nil))} {
		cluster := oncedtest.New(t)
		c := cluster.Client()
		ids := map[string]bool{}
		for i, result := range []error{errLost, client.NotStarted(nil), client.Failed("busy", nil)} {
			a, err := doWithWorkReturning(t, c, redrivableCall, result)
			if ids[a.EffectID] = true; !errors.Is(err, client.ErrUncertain) || errors.Is(err, client.ErrUnrecorded) || a.Redrives != uint32(i) {
				t.Fatalf("a run that returns %v: attempt %+v, error %v; want ErrUncertain, recorded, after %d redrives",
					result, a, err, i)
			}
			cluster.Advance(time.Minute)
		}
		if rec, err := c.Get(t.Context(), client.GetRequest{Key: redrivableCall.Key}); err != nil ||
			!rec.Redrivable || !ids[rec.EffectID] || len(ids) != 1 {
			t.Fatalf("after three attempts the record is %+v, %v, and the effect ids were %v; want redrivable, one id",
				rec, err, ids)
		}
		_, _ = doWithWorkReturning(t, c, redrivableCall, last)
		if rec, err := c.Get(t.Context(), client.GetRequest{Key: redrivableCall.Key}); err != nil || rec.Status != status || rec.Redrives != 3 {
			t.Errorf("after the last redrive the record is %+v, %v; want %s after 3 redrives", rec, err, status)
		}
	}
}

func TestRedriveForRejectsFailOpen(t *testing.T) {
	t.Parallel()
	a, err := doWithWorkReturning(t, oncedtest.New(t).Client(), redrivableCall, nil, client.FailOpen())
	if a.Key != "" || !errors.Is(err, client.ErrInvalid) {
		t.Errorf("Do with RedriveFor and FailOpen: attempt %+v, error %v; want no run and ErrInvalid", a, err)
	}
}

func TestProbeReleasesARedrivableKeyOnlyOnAFinalVerdict(t *testing.T) {
	t.Parallel()
	cluster := oncedtest.New(t)
	c := cluster.Client()
	_, _ = doWithWorkReturning(t, c, redrivableCall, errLost)
	cluster.Advance(time.Minute)
	for _, final := range []bool{false, false, true} {
		rec, err := c.Probe(t.Context(), redrivableCall.Key, &client.Probe{FinalAfter: 1, Ask: func(context.Context, *idem.Record) (client.Finding, error) {
			return client.Finding{Verdict: "not_applied", Final: final}, nil
		}})
		if (err == nil) != final || (rec.Status == "released") != final {
			t.Errorf("Probe finds not_applied, final %v: status %s, error %v; want released only if it is final",
				final, rec.Status, err)
		}
	}
}
