package client_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/oncedtest"
)

type (
	paymentCapturePayload struct {
		Payment string
		Cents   int
	}
	refund struct {
		Payment string
		Cents   int
		Reason  string `json:"why"`
	}
	voidRequest     paymentCapturePayload
	transferRequest struct {
		paymentCapturePayload
		Fee   *int
		Lines []basketLine
	}
)

func TestDo_AddedFieldsDecidesIfANewFieldConflicts(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		added    []string
		want     error
		warnings int
	}{
		{nil, nil, 1},
		{[]string{"why"}, nil, 0},
		{[]string{"Other", "Reason"}, nil, 0},
		{[]string{"Cents"}, client.ErrConflict, 0},
		{[]string{}, client.ErrConflict, 0},
	} {
		by, log := newClientCapturingWarnings(t)
		runs := 0
		run := func(context.Context, client.Attempt) (int, error) { runs++; return runs, nil }
		for _, key := range []string{"payment-1", "payment-2"} {
			client.Do(t.Context(), by, client.Call{Key: key, Operation: "apply", Request: paymentCapturePayload{key, 10}}, run)
			call := client.Call{Key: key, Operation: "apply", Request: refund{key, 10, ""}, AddedFields: c.added}
			if _, err := client.Do(t.Context(), by, call, run); !errors.Is(err, c.want) {
				t.Errorf("retry with a new field and AddedFields %#v: error = %v, want %v", c.added, err, c.want)
			}
		}

		text := log.String()
		if runs != 2 || strings.Count(text, "\n") != c.warnings ||
			strings.Count(text, "operation=apply type=client_test.refund fields=why") != c.warnings {
			t.Errorf("AddedFields %#v: %d runs, logged %q; want 2 runs and %d warnings about the field why",
				c.added, runs, text, c.warnings)
		}
	}
}

// randomPaymentPayload draws from few values, so that many pairs differ only in their type or in one field.
func randomPaymentPayload(r *rand.Rand) any {
	text := func() string { return []string{"", "a"}[r.IntN(2)] }
	base := paymentCapturePayload{"7001", r.IntN(2)}
	commands := []any{
		base,
		voidRequest(base),
		refund{base.Payment, base.Cents, text()},
		transferRequest{base, []*int{nil, new(0)}[r.IntN(2)], []basketLine{{text(), r.IntN(2) == 0}}},
		map[string]any{"Payment": base.Payment, "Cents": base.Cents, "why": []any{nil, ""}[r.IntN(2)]},
		partlyExportedStruct{"7001", base.Cents},
		payoutWithIgnoredField{1, "de" + text()},
		payoutOmittingAccount{1, "de" + text()},
		payoutMaskingAccount{1, text() + "de01"},
		structWithShadowedID{embeddedID{text()}, "b"},
	}
	return commands[r.IntN(len(commands))]
}

// Two different requests with one key: the second gets a conflict, a refusal or a warning. The one exception
// is in "What a guard cannot see": values of different types that have the same JSON.
func TestDo_DifferentRequestGetsAConflictOrAWarning(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	synctest.Test(t, checkKeyReuseConflictsOrWarns) // the client pauses between its tries
}

func checkKeyReuseConflictsOrWarns(t *testing.T) {
	r := rand.New(rand.NewPCG(67, 1))
	cluster := oncedtest.New(t)
	outcomes := []error{nil, client.NotStarted(errors.New("closed")), errors.New("lost")} // committed, released, redrivable
	seen := map[string]int{}
	for i := range 900 {
		first, second := randomPaymentPayload(r), randomPaymentPayload(r)
		added := [][]string{nil, {}}[r.IntN(2)]
		var log strings.Builder
		by := cluster.Client(client.WithLogger(slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))))
		runs := 0
		do := func(request any, outcome error) error {
			call := client.Call{Key: fmt.Sprintf("pair-%04d", i), Operation: "apply", Request: request, AddedFields: added, RedriveFor: time.Hour}
			_, err := client.Do(t.Context(), by, call, func(context.Context, client.Attempt) (int, error) { runs++; return 1, outcome })
			return err
		}

		if errors.Is(do(first, outcomes[i%3]), client.ErrInvalid) {
			continue
		}
		if err := by.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		cluster.Advance(time.Minute)

		err := do(second, nil)
		switch same := reflect.DeepEqual(first, second); {
		case !same && errors.Is(err, client.ErrConflict) && runs == 1:
			seen["conflict"]++
		case !same && errors.Is(err, client.ErrInvalid) && runs == 1:
			seen["hidden"]++
		case err != nil:
			t.Fatalf("Do of %#v, then of %#v: error %v after %d runs; want success, or a conflict after one run",
				first, second, err, runs)
		case same:
			seen["retry"]++
		case added == nil && strings.Contains(log.String(), "AddedFields"):
			seen["former form"]++
		case reflect.TypeOf(first) != reflect.TypeOf(second) && reflect.DeepEqual(toJSONTree(first), toJSONTree(second)):
			seen["only the type"]++
		default:
			t.Fatalf("%#v was accepted as a retry of %#v without a conflict or a warning", second, first)
		}

		if err := do(first, nil); err != nil || runs != min(2, 1+i%3) {
			t.Fatalf("the retry of %#v: error %v after %d runs, want success after %d",
				first, err, runs, min(2, 1+i%3))
		}
	}

	if len(seen) != 5 {
		t.Errorf("not every kind of pair was drawn: %v", seen)
	}
}

func toJSONTree(v any) (tree any) {
	b, _ := json.Marshal(v)
	json.Unmarshal(b, &tree)
	return tree
}

// BenchmarkDo_LargeRequest measures a call without a conflict, whose request has 100 lines.
func BenchmarkDo_LargeRequest(b *testing.B) {
	by := oncedtest.New(b).Client()
	call := client.Call{Key: "order-7001", Request: &basketRequest{Amount: 10, Lines: make([]basketLine, 100), Tags: map[string]any{"vip": true}}}
	b.ReportAllocs()
	for b.Loop() {
		if _, err := client.Do(b.Context(), by, call, func(context.Context, client.Attempt) (bool, error) { return true, nil }); err != nil {
			b.Fatal(err)
		}
	}
}
