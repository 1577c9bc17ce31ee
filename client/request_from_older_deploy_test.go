package client_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/oncedtest"
)

type basketLine struct {
	SKU  string `json:"sku"`
	Gift bool   `json:"gift"`
}

type basketAudit struct{ Source string }

type basketRequest struct {
	basketAudit
	Coupon *string                `json:"coupon"`
	Amount int                    `json:"amount"`
	Note   string                 `json:"note"`
	Lines  []basketLine           `json:"lines"`
	Stores map[string]*basketLine `json:"stores"`
	Tags   map[string]any         `json:"tags"`
}

func TestDo_RecognisesARetryAfterADeployAddsFields(t *testing.T) {
	type object = map[string]any
	// Three deploys have added Source, coupon and gift, none of them at the end.
	before := object{"amount": 10, "note": "", "lines": []object{{"sku": "a"}, {"sku": "b"}}, "stores": object{"x": object{"sku": "c"}}, "tags": object{}}
	for name, c := range map[string]struct {
		change func(*basketRequest, *client.Call)
		want   error
	}{
		"unchanged": {func(*basketRequest, *client.Call) {}, nil},
		"renamed": {func(_ *basketRequest, c *client.Call) {
			c.Operation, c.FormerOperations = "pay", []string{"x", "charge"}
		}, nil},
		"another operation": {func(_ *basketRequest, c *client.Call) { c.Operation, c.FormerOperations = "pay", []string{"x"} }, client.ErrConflict},
		"another amount":    {func(b *basketRequest, _ *client.Call) { b.Amount = 0 }, client.ErrConflict},
		"an empty coupon":   {func(b *basketRequest, _ *client.Call) { b.Coupon = new("") }, client.ErrConflict},
		"one gift":          {func(b *basketRequest, _ *client.Call) { b.Lines[1].Gift = true }, client.ErrConflict},
		"a null in a map":   {func(b *basketRequest, _ *client.Call) { b.Tags = object{"vip": nil} }, client.ErrConflict},
		"renamed and changed": {func(b *basketRequest, c *client.Call) {
			b.Amount, c.Operation, c.FormerOperations = 9, "pay", []string{"charge"}
		}, client.ErrConflict},
	} {
		for _, first := range []error{nil, client.NotStarted(errors.New("closed")), errors.New("timeout")} {
			cluster := oncedtest.New(t)
			on := cluster.Client()
			var effects []string
			do := func(call client.Call, outcome error) error {
				call.Key, call.RedriveFor = "order-7001", time.Hour
				_, err := client.Do(t.Context(), on, call, func(_ context.Context, a client.Attempt) (int, error) {
					effects = append(effects, a.EffectID)
					return 1, outcome
				})
				return err
			}

			do(client.Call{Operation: "charge", Request: before}, first)
			cluster.Advance(time.Minute)

			now := &basketRequest{Amount: 10, Lines: []basketLine{{SKU: "a"}, {SKU: "b"}}, Stores: map[string]*basketLine{"x": {SKU: "c"}}}
			call := client.Call{Operation: "charge", Request: now}
			c.change(now, &call)
			runs := 1
			if c.want == nil && first != nil {
				runs = 2
			}
			for range 2 {
				if err := do(call, nil); !errors.Is(err, c.want) || len(effects) != runs || effects[0] != effects[runs-1] {
					t.Errorf("%s, after a run that returned %v: error %v, effect ids %v; want %v, and %d runs with one id",
						name, first, err, effects, c.want, runs)
				}
			}
		}
	}
}

// clusterFailingRecordReads is a cluster that cannot be reached when a record is read.
type clusterFailingRecordReads struct{ *oncedtest.Cluster }

func (c clusterFailingRecordReads) RoundTrip(r *http.Request) (*http.Response, error) {
	if strings.Contains(r.URL.Path, "/records/") {
		return nil, errors.New("no route to the node")
	}
	return c.Cluster.RoundTrip(r)
}

func TestDo_UnverifiableConflictDoesNotFailOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := oncedtest.New(t)
		on := cluster.Client(client.WithTransport(clusterFailingRecordReads{cluster}))
		runs := 0
		run := func(context.Context, client.Attempt) (int, error) { runs++; return 1, nil }
		client.Do(t.Context(), on, client.Call{Key: "order-7001", Request: map[string]string{"sku": "a"}}, run)
		_, err := client.Do(t.Context(), on, client.Call{Key: "order-7001", Request: basketLine{SKU: "a"}}, run, client.FailOpen())
		if !errors.Is(err, client.ErrUnavailable) || runs != 1 {
			t.Errorf("Do that cannot read the conflicting record: error %v after %d runs, want ErrUnavailable after 1",
				err, runs)
		}
	})
}
