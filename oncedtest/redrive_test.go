package oncedtest_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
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

// featureLevel2Cluster is a cluster whose nodes refuse redriveFor as an unknown member.
type featureLevel2Cluster struct{ *oncedtest.Cluster }

func (c featureLevel2Cluster) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Body != nil {
		b, _ := io.ReadAll(r.Body)
		b = bytes.Replace(b, []byte("redriveFor"), []byte("unknown redriveFor"), 1)
		r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(b)), int64(len(b))
	}
	return c.Cluster.RoundTrip(r)
}

func TestRedriveForNeverRerunsAKeyClaimedAtFeatureLevel2(t *testing.T) {
	t.Parallel()
	cluster := oncedtest.New(t)
	c := cluster.Client(client.WithTransport(featureLevel2Cluster{cluster}))
	if a, err := doWithWorkReturning(t, c, redrivableCall, errLost); len(a.EffectID) != 32 || !a.RedriveUntil.IsZero() {
		t.Fatalf("Do with RedriveFor at feature level 2: attempt %+v, error %v; want an effect id and no redrive window",
			a, err)
	}
	cluster.Advance(time.Minute)
	for _, by := range []*client.Client{c, cluster.Client()} { // before the upgrade, and after it
		if a, err := doWithWorkReturning(t, by, redrivableCall, nil); a.Key != "" || !errors.Is(err, client.ErrUncertain) {
			t.Errorf("retry of a key that was claimed at feature level 2: attempt %+v, %v; want no run and ErrUncertain",
				a, err)
		}
	}
	if _, err := c.PutNamespace(t.Context(), idem.Policy{OnLeaseExpiry: new("rerun"), KeepForever: new(false)}, 0); err != nil {
		t.Fatal(err)
	}
	if a, err := doWithWorkReturning(t, c, client.Call{Key: "charge-0002", RedriveFor: time.Hour}, nil); a.Key != "" || err == nil {
		t.Errorf("Do with RedriveFor at feature level 2 under onLeaseExpiry rerun: attempt %+v, want a refusal", a)
	}
}
