package recipes_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/clients/recipes"
	"github.com/onced/onced/oncedtest"
)

var errWorkFailed = errors.New("broke")

func TestConsume(t *testing.T) {
	t.Parallel()
	cluster := oncedtest.New(t)
	c := cluster.Client()
	results, runs, people := []error{client.NotStarted(errWorkFailed), nil, errWorkFailed}, 0, 0
	handle := func(context.Context, string) error { runs++; return results[runs-1] }
	consume := func(id string) bool {
		return recipes.Consume(t.Context(), c, recipes.Message{ID: id, Body: "pay"}, handle, func(recipes.Message, error) { people++ })
	}
	got := []bool{consume("0001"), consume("0001"), consume("0001"), consume("0002"), consume("0002")}
	cluster.SetDown(true)
	c = cluster.Client(client.WithBudget(10 * time.Millisecond))
	if got = append(got, consume("0003")); !slices.Equal(got, []bool{false, true, true, true, true, false}) || runs != 3 || people != 2 {
		t.Errorf("Consume acknowledged %t, with %d runs and %d for people; want all but the first and last, 3 and 2",
			got, runs, people)
	}
}

func TestEachConsumerHandlesAMessageOnce(t *testing.T) {
	t.Parallel()
	c := oncedtest.New(t).Client()
	var handled []string
	refused := 0
	for _, id := range []string{"7", "7", " "} {
		for _, name := range []string{"billing", "mail", "", "a:b"} {
			ack := recipes.Consumer{
				Client: c, Name: name,
				Handle: func(context.Context, string, client.Attempt) error { handled = append(handled, name); return nil },
				ToPeople: func(_ recipes.Message, err error) {
					if errors.Is(err, client.ErrKeyMissing) {
						refused++
					}
				},
			}.Consume(t.Context(), recipes.Message{ID: id, Body: "pay"})
			if ack != (name != "a:b") {
				t.Errorf("consumer %q acknowledges message %q: %t, want %t", name, id, ack, !ack)
			}
		}
	}

	if !slices.Equal(handled, []string{"billing", "mail", ""}) || refused != 3 {
		t.Errorf("handled by %q, %d refused; want each valid consumer once, and the blank id refused 3 times",
			handled, refused)
	}

	for _, key := range []string{"consumer:billing:7", "message:7"} {
		if _, err := c.Get(t.Context(), client.GetRequest{Key: key}); err != nil {
			t.Error(err)
		}
	}
}

func TestAMessageIsDeliveredAgainWhileItCanBeRedriven(t *testing.T) {
	t.Parallel()
	cluster, people := oncedtest.New(t), 0
	var ids []string
	var got []bool
	consumer := recipes.Consumer{
		Client: cluster.Client(), Name: "billing", RedriveFor: time.Hour, ToPeople: func(recipes.Message, error) { people++ },
		Handle: func(_ context.Context, _ string, a client.Attempt) error {
			ids = append(ids, a.EffectID)
			return errWorkFailed
		},
	}
	for _, pause := range []time.Duration{time.Minute, 2 * time.Hour, 0} {
		got = append(got, consumer.Consume(t.Context(), recipes.Message{ID: "7"}))
		cluster.Advance(pause)
	}
	if !slices.Equal(got, []bool{false, false, true}) || len(ids) != 2 || ids[0] != ids[1] || people != 1 {
		t.Errorf("acknowledged %t with the effect ids %q, %d for people; want only the last, one id twice, and 1",
			got, ids, people)
	}
}

func TestFulfil(t *testing.T) {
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

	if err := recipes.Fulfil(ctx, c, "7", steps); !errors.Is(err, client.ErrUncertain) {
		t.Fatalf("Fulfil that is cancelled between steps: error = %v, want ErrUncertain", err)
	}
	if err := c.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}

	cluster.Advance(23 * time.Hour)
	for range 2 {
		done, failed := recipes.Fulfil(t.Context(), c, "7", steps), recipes.Fulfil(t.Context(), c, "8", steps)
		if failure, ok := failed.(*client.FailedError); done != nil || !ok || failure.Code != "no_stock" {
			t.Errorf("Fulfil of the orders 7 and 8 = %v, %v; want nil and the failure no_stock", done, failed)
		}
	}
	if !slices.Equal(runs, []string{"charge 7", "ship 7", "charge 8"}) {
		t.Errorf("the steps that ran are %q, want charge 7, ship 7 and charge 8", runs)
	}
}

func TestWebhook(t *testing.T) {
	t.Parallel()
	runs := 0
	h := recipes.Webhook(oncedtest.New(t).Client(), func(event []byte) error {
		if runs++; string(event) == "bad" {
			return errWorkFailed
		}
		return nil
	})
	for _, event := range []struct {
		id, body string
		want     int
	}{{"0001", "paid", 204}, {"0001", "paid", 204}, {"0002", "bad", 503}, {"0002", "bad", 503}} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/", strings.NewReader(event.body))
		r.Header.Set("Webhook-Id", event.id)
		if h.ServeHTTP(w, r); w.Code != event.want {
			t.Errorf("delivery of event %s: status = %d, want %d", event.id, w.Code, event.want)
		}
	}
	if runs != 2 {
		t.Errorf("the handler ran %d times for two events that came twice, want 2", runs)
	}
}

func TestNightly(t *testing.T) {
	t.Parallel()
	c, runs := oncedtest.New(t).Client(), make(chan int, 3)
	var machines sync.WaitGroup
	for range 3 {
		machines.Go(func() {
			report, err := recipes.Nightly(t.Context(), c, time.Date(2026, 12, 18, 2, 0, 0, 0, time.UTC), func(context.Context) (string, error) {
				runs <- 1
				return "all well", nil
			})
			if report != "all well" || err != nil {
				t.Errorf("Nightly = %q, %v; want the job's report on each machine", report, err)
			}
		})
	}
	machines.Wait()
	if len(runs) != 1 {
		t.Errorf("the nightly job ran %d times on three machines, want once", len(runs))
	}
}

func TestImport(t *testing.T) {
	t.Parallel()
	c, booked := oncedtest.New(t).Client(), map[string]int{}
	rows := []recipes.Row{{"0001", 10}, {"0002", 20}, {"0003", 30}}
	crash := client.NotStarted(io.ErrUnexpectedEOF)
	book := func(_ context.Context, r recipes.Row) error {
		switch {
		case r.ID == "0002":
			return errWorkFailed
		case r.ID == "0003" && crash != nil:
			return crash
		}
		booked[r.ID]++
		return nil
	}
	if _, err := recipes.Import(t.Context(), c, "june.csv", rows, book); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("Import with a row that did not start: error = %v, want the row's io.ErrUnexpectedEOF", err)
	}
	crash = nil
	doubtful, err := recipes.Import(t.Context(), c, "june.csv", rows, book)
	if err != nil || len(doubtful) != 1 || booked["0001"] != 1 || booked["0003"] != 1 {
		t.Errorf("second Import: booked %v, doubtful %v, error %v; want 0001 and 0003 booked once, and one doubtful row",
			booked, doubtful, err)
	}
}
