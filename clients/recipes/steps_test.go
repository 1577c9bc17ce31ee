package recipes_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/clients/recipes"
	"github.com/onced/onced/oncedtest"
)

const (
	day      = 24 * time.Hour
	orderKey = "workflow:orders:7"
	mailKey  = "workflow-step:orders:mail:7"
)

// resolveKey gives a verdict as the command does. members are those of the JSON body.
func resolveKey(t *testing.T, cluster *oncedtest.Cluster, key, members string) {
	t.Helper()
	postOpWithKeysFencingToken(t, cluster, "resolve", key, `"actor":"alice","reason":"checked",`+members)
}

func postOpWithKeysFencingToken(t *testing.T, cluster *oncedtest.Cluster, call, key, members string) {
	t.Helper()
	record, err := cluster.Client().Get(t.Context(), client.GetRequest{Key: key})
	if err != nil {
		t.Fatal(err)
	}
	body := `{"key":"` + key + `","token":"` + record.Token + `",` + members + `}`
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "http://127.0.0.1/v1/namespaces/default/"+call, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/json")
	if cluster.ServeHTTP(w, r); w.Code != http.StatusOK {
		t.Fatalf("%s of %s: status = %d, want 200: %s", call, key, w.Code, w.Body)
	}
}

// orderWithUncertainStep is an order whose mail went out without a response.
type orderWithUncertainStep struct {
	*oncedtest.Cluster
	retry func() error
	runs  []string
}

func newOrderWithUncertainStep(t *testing.T) *orderWithUncertainStep {
	o := &orderWithUncertainStep{Cluster: oncedtest.New(t)}
	c := o.Client()
	var steps []recipes.Step
	for _, name := range []string{"charge", "mail", "ship"} {
		steps = append(steps, recipes.Step{Name: name, Do: func(context.Context, string) error {
			if o.runs = append(o.runs, name); name == "mail" {
				return errWorkFailed
			}
			return nil
		}})
	}
	o.retry = func() error {
		return errors.Join(recipes.Named("orders").Fulfil(t.Context(), c, "7", steps), c.Flush(t.Context()))
	}
	if err := o.retry(); !errors.Is(err, client.ErrUncertain) {
		t.Fatalf("Fulfil with a step whose outcome is unknown: error = %v, want ErrUncertain", err)
	}
	return o
}

func TestOrderResumesAfterItsUncertainStepIsCommitted(t *testing.T) {
	t.Parallel()
	for members, call := range map[string]string{
		`"verdict":"committed","actor":"alice","reason":"checked"`: "resolve",
		`"response":{"id":81}`:   "commit", // the recipe expects true
		`"responseOmitted":true`: "commit",
		`"ttl":"1s"`:             "commit",
	} {
		o := newOrderWithUncertainStep(t)
		o.Advance(3 * day)
		postOpWithKeysFencingToken(t, o.Cluster, call, mailKey, members)
		for _, pause := range []time.Duration{3 * day, time.Hour, 14 * day} {
			o.Advance(pause)
			if err := o.retry(); err != nil {
				t.Errorf("the step was settled with %s, and the retry after %v failed: %v", members, pause, err)
			}
		}
		if !slices.Equal(o.runs, []string{"charge", "mail", "ship"}) {
			t.Errorf("the step was settled with %s, and the order ran %v; want charge, mail and ship once each",
				members, o.runs)
		}
	}
}

func TestAFailedStepFailsTheOrderAlsoAfterItsTTL(t *testing.T) {
	t.Parallel()
	o := newOrderWithUncertainStep(t)
	postOpWithKeysFencingToken(t, o.Cluster, "fail", mailKey, `"errorCode":"bounced","ttl":"1s"`)
	o.Advance(time.Hour)
	if err := o.retry(); !errors.Is(err, client.ErrFailed) || errors.Is(err, client.ErrUncertain) || len(o.runs) != 2 {
		t.Errorf("retry of an order with a failed step: error %v after the steps %v, want ErrFailed after two",
			err, o.runs)
	}
}

func TestOrdersRedriveWindowEndsBeforeItsStepsExpire(t *testing.T) {
	t.Parallel()
	o := newOrderWithUncertainStep(t)
	var redriven []int
	for days := 1; days <= 30; days++ {
		o.Advance(day)
		if _, ran := errors.AsType[*client.UncertainError](o.retry()); !ran {
			continue
		}
		redriven = append(redriven, days)
		charge, err := o.Client().Get(t.Context(), client.GetRequest{Key: "workflow-step:orders:charge:7"})
		if err != nil || charge.Status != "committed" {
			t.Fatalf("the order is redriven on day %d, when its charge is %+v, %v; want the charge still committed",
				days, charge, err)
		}
	}
	resolveKey(t, o.Cluster, orderKey, `"verdict":"committed"`)
	if err := o.retry(); err != nil || !slices.Equal(redriven, []int{1, 2, 3, 4, 5, 6}) || !slices.Equal(o.runs, []string{"charge", "mail"}) {
		t.Errorf("resolved order: error %v, redriven on the days %v, ran %v; want nil, days 1 to 6, charge and mail",
			err, redriven, o.runs)
	}
}

func TestOrderResolvedAsNotAppliedResumesAfterItsWindow(t *testing.T) {
	t.Parallel()
	o := newOrderWithUncertainStep(t)
	o.Advance(10 * day)
	resolveKey(t, o.Cluster, mailKey, `"verdict":"committed"`)
	resolveKey(t, o.Cluster, orderKey, `"verdict":"not_applied","allAttempts":true`)
	if err := o.retry(); err != nil || !slices.Equal(o.runs, []string{"charge", "mail", "ship"}) {
		t.Errorf("retry after not_applied: error %v after the steps %v, want success after charge, mail and ship",
			err, o.runs)
	}
}

func TestRecipesTreatWorkResolvedAsCommittedAsDone(t *testing.T) {
	t.Parallel()
	cluster, runs, people := oncedtest.New(t), 0, 0
	c := cluster.Client()
	work := func() error { runs++; return errWorkFailed }
	allDone := func() bool {
		night := time.Date(2026, 12, 18, 2, 0, 0, 0, time.UTC)
		_, err := recipes.Named("a").Nightly(t.Context(), c, night, func(context.Context) (string, error) { return "", work() })
		ack := recipes.Consumer{
			Client: c, Name: "a", ToPeople: func(recipes.Message, error) { people++ },
			Handle: func(context.Context, string, client.Attempt) error { return work() },
		}.Consume(t.Context(), recipes.Message{ID: "7"})
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/", nil)
		r.Header.Set("Webhook-Id", "7")
		recipes.Named("a").Webhook(c, func([]byte) error { return work() }).ServeHTTP(w, r)
		return c.Flush(t.Context()) == nil && err == nil && ack && w.Code == http.StatusNoContent
	}

	if allDone() {
		t.Fatal("uncertain work counts as done")
	}

	for _, key := range []string{"job:a:2026-12-18", "consumer:a:7", "webhook:a:7"} {
		resolveKey(t, cluster, key, `"verdict":"committed"`)
	}
	for _, pause := range []time.Duration{time.Hour, 25 * time.Hour} {
		cluster.Advance(pause)
		if !allDone() || runs != 3 || people != 1 {
			t.Errorf("resolved work after %v: %d runs, %d for people; want it done, with still 3 runs and 1 for people",
				pause, runs, people)
		}
	}
}

func TestFulfilResumesAnOrderAndRunsEachStepOnce(t *testing.T) {
	t.Parallel()
	cluster := oncedtest.New(t)
	c := cluster.Client()
	var runs []string
	ctx, die := context.WithCancel(t.Context())
	steps := []recipes.Step{
		{Name: "charge", Do: func(_ context.Context, order string) error { runs = append(runs, "charge "+order); die(); return nil }},
		{Name: "ship", Do: func(_ context.Context, order string) error {
			if order == "8" {
				return client.Failed("no_stock", nil)
			}
			runs = append(runs, "ship "+order)
			return nil
		}},
	}

	if err := recipes.Named("").Fulfil(ctx, c, "7", steps); !errors.Is(err, client.ErrUncertain) {
		t.Fatalf("Fulfil that is cancelled between steps: error = %v, want ErrUncertain", err)
	}
	if err := c.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}

	cluster.Advance(23 * time.Hour)
	for range 2 {
		done, failed := recipes.Named("").Fulfil(t.Context(), c, "7", steps), recipes.Named("").Fulfil(t.Context(), c, "8", steps)
		if failure, ok := failed.(*client.FailedError); done != nil || !ok || failure.Code != "no_stock" {
			t.Errorf("Fulfil of the orders 7 and 8 = %v, %v; want nil and the failure no_stock", done, failed)
		}
	}
	if !slices.Equal(runs, []string{"charge 7", "ship 7", "charge 8"}) {
		t.Errorf("the steps that ran are %q, want charge 7, ship 7 and charge 8", runs)
	}
}
