package recipes_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/clients/recipes"
	"github.com/onced/onced/oncedtest"
)

func TestConsumeAcknowledgesUnlessARetryCanHelp(t *testing.T) {
	t.Parallel()
	cluster := oncedtest.New(t)
	c := cluster.Client()
	results, runs, people := []error{client.NotStarted(errWorkFailed), nil, errWorkFailed}, 0, 0
	handle := func(context.Context, string, client.Attempt) error { runs++; return results[runs-1] }
	consume := func(id string) bool {
		consumer := recipes.Consumer{Client: c, Name: "billing", Handle: handle, ToPeople: func(recipes.Message, error) { people++ }}
		return consumer.Consume(t.Context(), recipes.Message{ID: id, Body: "pay"})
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
	var handled []any
	refused := 0
	for _, id := range []string{"7", "7", " "} {
		for _, name := range []any{nil, "billing", "mail", "", "a:b"} {
			ack := recipes.Consumer{
				Client: c, Name: name,
				Handle: func(context.Context, string, client.Attempt) error { handled = append(handled, name); return nil },
				ToPeople: func(_ recipes.Message, err error) {
					if errors.Is(err, client.ErrKeyMissing) {
						refused++
					}
				},
			}.Consume(t.Context(), recipes.Message{ID: id, Body: "pay"})
			if ack != (name != "a:b" && name != nil) {
				t.Errorf("consumer %q acknowledges message %q: %t, want %t", name, id, ack, !ack)
			}
		}
	}

	if !slices.Equal(handled, []any{"billing", "mail", ""}) || refused != 3 {
		t.Errorf("handled by %q, %d refused; want each valid consumer once, and the blank id refused 3 times",
			handled, refused)
	}

	for _, key := range []string{"consumer:billing:7", "message:7"} {
		if _, err := c.Get(t.Context(), client.GetRequest{Key: key}); err != nil {
			t.Error(err)
		}
	}
}

func TestAnUncertainMessageIsAcknowledgedOnlyAfterItsRedriveWindow(t *testing.T) {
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
