package client_test

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"math"
	"math/big"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/oncedtest"
)

func loggingClient(t *testing.T) (*client.Client, *strings.Builder) {
	log := &strings.Builder{}
	return oncedtest.New(t).Client(client.WithLogger(slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn})))), log
}

func returning[T any](t *testing.T, c *client.Client, request any, v T) (client.Outcome[T], error) {
	return client.Do(t.Context(), c, client.Call{Key: "order-0001", Request: request}, func(context.Context, client.Attempt) (T, error) { return v, nil })
}

// replaysAs checks what is stored of v (unless stored is ""), what a retry gets, and that
// the first call gives this warning or none.
func replaysAs[T, U any](t *testing.T, v T, want U, stored, warning string) {
	t.Helper()
	c, log := loggingClient(t)
	first, err := returning(t, c, nil, v)
	if err != nil || stored != "" && string(first.Record.Response) != stored {
		t.Fatalf("the first Do stored %+v, %v; want the response %q", first.Record, err, stored)
	}
	if (log.Len() == 0) != (warning == "") || !strings.Contains(log.String(), warning) {
		t.Errorf("storing the result logged %q, want the warning %q", log, warning)
	}
	if again, err := returning(t, c, nil, *new(U)); err != nil || !reflect.DeepEqual(again.Value, want) {
		t.Errorf("replayed %#v, %v; want %#v", again.Value, err, want)
	}
}

func replaysEqual[T any](t *testing.T, v T, stored string) {
	t.Helper()
	replaysAs(t, v, v, stored, "")
}

type (
	halfOpen struct {
		ID    string
		cents int
	}
	opaque  struct{ tries int }
	starred string
	stamped struct {
		time.Time
		Cents int
	}
)

func (starred) MarshalText() ([]byte, error) { return []byte("***"), nil }

func TestResult_Equal(t *testing.T) {
	t.Parallel()
	type octet byte
	type inner struct{ N int }

	replaysEqual(t, struct {
		inner
		A [2]byte
		D time.Duration
		S string
		Z int `json:",omitempty"`
	}{inner{1}, [2]byte{1, 2}, 5, "<", 0}, `{"N":1,"A":"AQI=","D":5,"S":"<","Z":0}`)
	replaysEqual(t, struct {
		A, B []int
		M    map[int]bool
		P    []byte
	}{B: []int{}}, `{"A":null,"B":[],"M":null,"P":null}`)
	replaysEqual(t, struct {
		P *string `json:",omitempty"`
	}{new("")}, `{"P":""}`)

	replaysEqual(t, struct {
		B bool   `json:",string"`
		S string `json:",string"`
		O []octet
	}{true, "a", []octet{1}}, "")
	replaysEqual(t, struct {
		S string `json:",string"`
	}{"a"}, "")
	replaysEqual(t, &struct {
		I *big.Int
		N json.Number
		R json.RawMessage
		A netip.Addr
	}{big.NewInt(7), "1.50", []byte(`{"a":1.0}`), netip.IPv6Loopback()}, "")

	replaysEqual(t, []any{
		int64(1<<60 + 1), uint64(1<<63 + 1), json.Number("123456789012345678901234"), float64(1 << 60), 2.0, nil,
		map[string]any{"a": int64(-1<<60 - 1)},
	}, "")
	replaysEqual(t, map[string]any{"$onced": "set", "value": []any{1.0}}, `{"$onced":"object","value":{"$onced":"set","value":[1]}}`)
	replaysEqual[any](t, nil, "null")
	now := time.Now().In(time.UTC)
	replaysEqual(t, now, "")

	replaysAs(t, json.RawMessage(`{"id":"a","amount":1.50,"more":1}`), struct {
		ID     string
		Amount json.Number
	}{"a", "1.50"}, "", "")
	replaysAs(t, json.RawMessage(`{"id":"a"}`), halfOpen{ID: "a"}, "", "")
}

func TestResult_Warnings(t *testing.T) {
	t.Parallel()
	replaysAs(t, []halfOpen{{"a", 5}}, []halfOpen{{"a", 0}}, "", "result[].cents is not exported")
	replaysAs(t, map[string]opaque{"a": {1}}, map[string]opaque{"a": {}}, "", "tries is not exported")
	replaysAs(t, "caf\xc3", "caf\ufffd", "", "result changes")
	replaysAs(t, []any{2}, []any{2.0}, "", "from int to float64")
	replaysAs(t, starred("pin"), starred("***"), "", "result changes")
	replaysAs(t, stamped{Cents: 5}, stamped{}, "", "result.Cents")
	replaysAs(t, map[string]string{"password": "a"}, map[string]string{"password": "[REDACTED]"}, "", "/password")
	for _, v := range []any{opaque{1}, math.NaN(), slices.Values([]int{1}), strings.Repeat("long ", 20_000)} {
		c, log := loggingClient(t)
		_, first := returning(t, c, nil, v)
		if _, again := returning(t, c, nil, v); first != nil || !errors.Is(again, client.ErrReplay) || strings.Count(log.String(), "ErrReplay") != 1 {
			t.Errorf("a %T that cannot be stored: Do returned %v, then %v; want nil, then ErrReplay, and one warning: %s",
				v, first, again, log)
		}
	}
}

func TestRequest_HiddenParts(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		request  any
		warnings int
	}{
		{halfOpen{"a", 5}, 1},
		{map[string]any{"a": []*halfOpen{nil, {}}}, 1},
		{[]starred{"pin"}, 1},
		{stamped{Cents: 5}, 1},
		{[]any{nil, time.Now(), big.NewInt(7), []byte("a"), json.RawMessage("1"), &struct {
			mu sync.Mutex
			A  int
			B  opaque `json:"-" onced:"nowarn"`
		}{mu: sync.Mutex{}}}, 0},
	} {
		by, log := loggingClient(t)
		for range 2 {
			if _, err := returning(t, by, c.request, 1); err != nil || strings.Count(log.String(), "not compared") != c.warnings {
				t.Errorf("Do with a request of type %T: error %v, log %q; want %d warnings about parts not compared",
					c.request, err, log, c.warnings)
			}
		}
	}
}

func TestKeyOf(t *testing.T) {
	t.Parallel()
	for parts, want := range map[[2]string]string{
		{"order", "0001"}:        "order:0001",
		{"trade", "0001"}:        "trade:0001",
		{"a", "7"}:               idem.StoredKey("a:7", ""),
		{"to", "é@shop.example"}: idem.StoredKey("to:é@shop.example", ""),
		{"message", ""}:          "", {"message", "a\n"}: "", {"message", "\xff"}: "",
	} {
		if got, err := client.KeyOf(parts[:]...); got != want || (err != nil) != (want == "") {
			t.Errorf("KeyOf(%q) = %q, %v; want %q, with an error only if that is empty", parts, got, err, want)
		}
	}
}
