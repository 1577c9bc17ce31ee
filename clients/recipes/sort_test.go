package recipes

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/oncedtest"
)

func TestErrorsAreClassifiedByTheirNextAction(t *testing.T) {
	for want, errs := range map[next][]error{
		done: {
			nil, client.ErrReplay, &idem.Error{Code: idem.CodeKeyExpired, Verdict: "committed"},
			&idem.Error{Code: idem.CodeDuplicate, Record: &idem.Record{Status: "committed"}},
		},
		failed: {&client.FailedError{}, &idem.Error{Code: idem.CodeKeyExpired, Verdict: "failed"}},
		person: {
			client.ErrExpired, client.ErrUncertain, client.ErrConflict,
			&client.UncertainError{Err: client.ErrReplay}, &client.UnrecordedError{Err: client.ErrUnavailable},
		},
		again: {
			&client.UncertainError{RedriveUntil: time.Now()}, client.ErrQuota, client.ErrHeld, client.ErrUnauthorized,
			context.Canceled, &idem.Error{Code: "new"}, &client.NotStartedError{Err: client.ErrUncertain},
		},
	} {
		for _, err := range errs {
			if got := after(err); got != want {
				t.Errorf("the next action after the error %v is %d, want %d", err, got, want)
			}
		}
	}
}

// The recipes take short, long and non-ASCII ids and binary bodies, also after the outcomes have expired.
func TestRecipesAcceptArbitraryIDsAndBodies(t *testing.T) {
	cluster, runs := oncedtest.New(t), 0
	c := cluster.Client()
	for range 2 {
		for _, id := range []string{"7", "<ann@shop.example>", "größe 1/2", strings.Repeat("x", 300)} {
			ack := Consumer{
				Client: c, Name: "",
				Handle: func(context.Context, string, client.Attempt) error { runs++; return nil },
				ToPeople: func(_ Message, err error) {
					t.Errorf("Consume passed the valid message %q to people: %v", id, err)
				},
			}.Consume(t.Context(), Message{id, "\xff"})
			doubtful, err := Named("").Import(t.Context(), c, "June 2026.csv", []Row{{"", 1}, {id, 1}}, func(context.Context, Row) error { runs++; return nil })
			w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "/", strings.NewReader("\xff"))
			r.Header.Set("Webhook-Id", id)
			Named("").Webhook(c, func([]byte) error { runs++; return nil }).ServeHTTP(w, r)
			if !ack || len(doubtful) != 1 || err != nil || w.Code != 204 {
				t.Errorf("id %s: Consume = %t, Import = %v, %v, webhook status %d; want true, one doubtful row, and 204",
					id, ack, doubtful, err, w.Code)
			}
		}
		cluster.Advance(25 * time.Hour)
	}
	if runs != 12 {
		t.Errorf("three recipes ran %d times for four ids, want 12", runs)
	}
}
