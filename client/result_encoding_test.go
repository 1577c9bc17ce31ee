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
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/oncedtest"
)

func newClientCapturingWarnings(t *testing.T) (*client.Client, *strings.Builder) {
	log := &strings.Builder{}
	return oncedtest.New(t).Client(client.WithLogger(slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn})))), log
}

func doReturningValue[T any](t *testing.T, c *client.Client, request any, v T) (client.Outcome[T], error) {
	return client.Do(t.Context(), c, client.Call{Key: "order-0001", Request: request},
		func(context.Context, client.Attempt) (T, error) { return v, nil })
}

// assertStoredAndReplayedAs checks what is stored of v (unless stored is ""), what a retry gets, and that
// the first call gives this warning or none.
func assertStoredAndReplayedAs[T, U any](t *testing.T, v T, want U, stored, warning string) {
	t.Helper()
	c, log := newClientCapturingWarnings(t)
	first, err := doReturningValue(t, c, nil, v)
	if err != nil || stored != "" && string(first.Record.Response) != stored {
		t.Fatalf("the first Do stored %+v, %v; want the response %q", first.Record, err, stored)
	}
	if (log.Len() == 0) != (warning == "") || !strings.Contains(log.String(), warning) {
		t.Errorf("storing the result logged %q, want the warning %q", log, warning)
	}
	if again, err := doReturningValue(t, c, nil, *new(U)); err != nil || !reflect.DeepEqual(again.Value, want) {
		t.Errorf("replayed %#v, %v; want %#v", again.Value, err, want)
	}
}

func assertReplaysUnchanged[T any](t *testing.T, v T, stored string) {
	t.Helper()
	assertStoredAndReplayedAs(t, v, v, stored, "")
}

type (
	partlyExportedStruct struct {
		ID    string
		cents int
	}
	unexportedOnlyStruct struct{ tries int }
	maskedString         string
	structEmbeddingTime  struct {
		time.Time
		Cents int
	}
)

func (maskedString) MarshalText() ([]byte, error) { return []byte("***"), nil }

func TestResult_IsReplayedUnchangedForSupportedTypes(t *testing.T) {
	t.Parallel()
	type octet byte
	type inner struct{ N int }

	assertReplaysUnchanged(t, struct {
		inner
		A [2]byte
		D time.Duration
		S string
		Z int `json:",omitempty"`
	}{inner{1}, [2]byte{1, 2}, 5, "<", 0}, `{"N":1,"A":"AQI=","D":5,"S":"<","Z":0}`)
	assertReplaysUnchanged(t, struct {
		A, B []int
		M    map[int]bool
		P    []byte
	}{B: []int{}}, `{"A":null,"B":[],"M":null,"P":null}`)
	assertReplaysUnchanged(t, struct {
		P *string `json:",omitempty"`
	}{new("")}, `{"P":""}`)

	assertReplaysUnchanged(t, struct {
		B bool   `json:",string"`
		S string `json:",string"`
		O []octet
	}{true, "a", []octet{1}}, "")
	assertReplaysUnchanged(t, struct {
		S string `json:",string"`
	}{"a"}, "")
	assertReplaysUnchanged(t, &struct {
		I *big.Int
		N json.Number
		R json.RawMessage
		A netip.Addr
	}{big.NewInt(7), "1.50", []byte(`{"a":1.0}`), netip.IPv6Loopback()}, "")

	assertReplaysUnchanged(t, []any{
		int64(1<<60 + 1), uint64(1<<63 + 1), json.Number("123456789012345678901234"), float64(1 << 60), 2.0, nil,
		map[string]any{"a": int64(-1<<60 - 1)},
	}, "")
	assertReplaysUnchanged(t, map[string]any{"$onced": "set", "value": []any{1.0}}, `{"$onced":"object","value":{"$onced":"set","value":[1]}}`)
	assertReplaysUnchanged[any](t, nil, "null")
	now := time.Now().In(time.UTC)
	assertReplaysUnchanged(t, now, "")

	assertStoredAndReplayedAs(t, json.RawMessage(`{"id":"a","amount":1.50,"more":1}`), struct {
		ID     string
		Amount json.Number
	}{"a", "1.50"}, "", "")
	assertStoredAndReplayedAs(t, json.RawMessage(`{"id":"a"}`), partlyExportedStruct{ID: "a"}, "", "")
}

func TestResult_WarnsIfAReplayWouldDiffer(t *testing.T) {
	t.Parallel()
	assertStoredAndReplayedAs(t, []partlyExportedStruct{{"a", 5}}, []partlyExportedStruct{{"a", 0}}, "", "result[].cents is not exported")
	assertStoredAndReplayedAs(t, map[string]unexportedOnlyStruct{"a": {1}}, map[string]unexportedOnlyStruct{"a": {}}, "", "tries is not exported")
	assertStoredAndReplayedAs(t, "caf\xc3", "caf\ufffd", "", "result changes")
	assertStoredAndReplayedAs(t, []any{2}, []any{2.0}, "", "from int to float64")
	assertStoredAndReplayedAs(t, maskedString("pin"), maskedString("***"), "", "result changes")
	assertStoredAndReplayedAs(t, structEmbeddingTime{Cents: 5}, structEmbeddingTime{}, "", "result.Cents")
	assertStoredAndReplayedAs(t, map[string]string{"password": "a"}, map[string]string{"password": "[REDACTED]"}, "", "/password")
	for _, v := range []any{unexportedOnlyStruct{1}, math.NaN(), slices.Values([]int{1}), strings.Repeat("long ", 20_000)} {
		c, log := newClientCapturingWarnings(t)
		_, first := doReturningValue(t, c, nil, v)
		if _, again := doReturningValue(t, c, nil, v); first != nil || !errors.Is(again, client.ErrReplay) ||
			strings.Count(log.String(), "ErrReplay") != 1 {
			t.Errorf("a %T that cannot be stored: Do returned %v, then %v; want nil, then ErrReplay, and one warning: %s",
				v, first, again, log)
		}
	}
}
