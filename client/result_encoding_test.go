package client_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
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

func assertUnreadableAs[T any](t *testing.T, stored string) {
	t.Helper()
	c, _ := newClientCapturingWarnings(t)
	_, err := doReturningValue(t, c, nil, json.RawMessage(stored))
	assertNoError(t, err)
	if out, err := doReturningValue(t, c, nil, *new(T)); !errors.Is(err, client.ErrReplay) {
		t.Errorf("%s is replayed as %#v, %v; want ErrReplay", stored, out.Value, err)
	}
}

func TestResult_WithAMemberThatDoesNotFitItsFieldIsAnError(t *testing.T) {
	t.Parallel()
	type payment struct {
		Amt int
		ID  string
	}
	for _, stored := range []string{
		`{"amt":"1.50","id":"p1"}`, `{"amt":1.5,"ID":"p1"}`, `{"Amt":1.5,"more":1}`, `{"amt":1e30}`,
		`{"ID":"p1","id":7,"amt":1.5}`, `{"amt":1.5,"AMT":2.5}`,
	} {
		assertUnreadableAs[payment](t, stored)
		assertUnreadableAs[struct{ All []*payment }](t, `{"All":[`+stored+`]}`)
	}
	assertUnreadableAs[struct{ Pair [2]int }](t, `{"Pair":[1,2,3]}`)
}

func TestResult_PrefersTheMemberWithTheExactName(t *testing.T) {
	t.Parallel()
	type payment struct {
		ID   string
		Amt  int
		Tags map[string]int
	}
	want := payment{"p1", 2, map[string]int{"a": 1, "A": 2}}
	for _, twins := range []string{`"ID":"p1","id":7`, `"id":7,"ID":"p1"`, `"ID":"p1","id":"other"`} {
		stored := `{` + twins + `,"amt":2,"tags":{"a":1,"A":2},"more":1}`
		assertStoredAndReplayedAs(t, json.RawMessage(stored), want, "", "")
		assertStoredAndReplayedAs(t, json.RawMessage(`{"all":[`+stored+`,`+stored+`]}`), struct{ All []payment }{[]payment{want, want}}, "", "")
	}
}

func TestResult_KeepsTheDigitsOfAPowerOfTwoInAnAny(t *testing.T) {
	t.Parallel()
	huge := json.Number(new(big.Int).Lsh(big.NewInt(1), 200).String())
	assertReplaysUnchanged(t, []any{huge, "-" + huge, int64(1 << 60), int64(math.MinInt64), uint64(1 << 63), 0x1p60, 0x1p200}, "")
}

func TestResult_ThatAProxyRefusesWarnsOfTheStatus(t *testing.T) {
	t.Parallel()
	_, nw := newClusterAndNetwork()
	nw.faultFor = func(s sentRequest, _ int) netFault {
		if len(s.body) > 2000 {
			return netFault{status: 413, body: "too large"}
		}
		return netFault{}
	}
	log := &strings.Builder{}
	c := newClient(t, nw, client.WithLogger(slog.New(slog.NewTextHandler(log, nil))))
	_, err := doReturningValue(t, c, nil, strings.Repeat("long ", 1000))
	if err != nil || !strings.Contains(log.String(), "status 413") || strings.Contains(log.String(), "maxResponseBytes") {
		t.Errorf("Do returned %v and logged %q; want a warning of the 413, and none of the namespace's limit", err, log)
	}
}

// assertNeverReplayed checks that the first caller gets v and one warning, and a retry ErrReplay.
func assertNeverReplayed[T any](t *testing.T, v T, warning string) {
	t.Helper()
	c, log := newClientCapturingWarnings(t)
	first, err := doReturningValue(t, c, nil, v)
	if err != nil || fmt.Sprint(first.Value) != fmt.Sprint(v) || !first.Record.ResponseOmitted {
		t.Errorf("the first Do with a %T: record %+v, error %v; want its value, and no stored response", v, first.Record, err)
	}
	if _, again := doReturningValue(t, c, nil, v); !errors.Is(again, client.ErrReplay) ||
		strings.Count(log.String(), "ErrReplay") != 1 || !strings.Contains(log.String(), warning) {
		t.Errorf("the retry with a %T returned %v; want ErrReplay, and one warning with %q: %s", v, again, warning, log)
	}
}

func TestResult_IsNeverReplayedAltered(t *testing.T) {
	t.Parallel()
	type locked struct {
		sync.Mutex
		ID    string
		cents int
	}
	assertNeverReplayed(t, []partlyExportedStruct{{"a", 5}}, "result[].cents is not exported")
	assertNeverReplayed(t, map[string]any{"a": []partlyExportedStruct{{"a", 5}}}, "result[][].cents is not exported")
	assertNeverReplayed(t, map[string]unexportedOnlyStruct{"a": {1}}, "tries is not exported")
	assertNeverReplayed(t, &locked{ID: "a", cents: 5}, "cents is not exported")
	assertNeverReplayed(t, struct{ Err error }{errors.New("partly paid")}, "is not exported")
	assertNeverReplayed(t, "caf\xc3", "invalid UTF-8")
	assertNeverReplayed(t, []any{[]string{"caf\xc3"}}, "invalid UTF-8")
	assertNeverReplayed(t, maskedString("pin"), "result changes")
	assertNeverReplayed[any](t, maskedString("pin"), "writes only a part of itself")
	assertNeverReplayed(t, structEmbeddingTime{Cents: 5}, "result.Cents")
	assertNeverReplayed(t, math.NaN(), "cannot be written")
	assertNeverReplayed(t, slices.Values([]int{1}), "cannot be written")
	assertNeverReplayed(t, strings.Repeat("long ", 60_000), "encoded bytes, and onced ns set --max-response-bytes can raise it up to 1 MiB")
}

func TestResult_IsReplayedIfNoContentIsLost(t *testing.T) {
	t.Parallel()
	type excluding struct {
		ID     string
		Raw    string `json:"-"`
		cached string `json:"-"`
		source string `onced:"nowarn"`
	}
	assertStoredAndReplayedAs(t, excluding{"a", "b", "c", "d"}, excluding{ID: "a"}, `{"ID":"a"}`, "")
	assertReplaysUnchanged(t, partlyExportedStruct{ID: "a"}, "")
	assertReplaysUnchanged(t, []any{json.Number("1.000000000000000001"), 0.1}, `[1.000000000000000001,0.1]`)
	assertReplaysUnchanged(t, struct {
		R json.RawMessage
		B bool `json:",string"`
	}{[]byte(`"<a>"`), true}, "")

	assertStoredAndReplayedAs(t, []any{2}, []any{2.0}, "", "from int to float64")
	assertStoredAndReplayedAs(t,
		[]any{json.Number("1.50"), (*int)(nil), &excluding{"a", "b", "c", "d"}, netip.IPv6Loopback(), []byte("a")},
		[]any{1.5, nil, map[string]any{"ID": "a"}, "::1", "YQ=="}, "", "in another type")
}

func TestResult_WithARedactedSecretIsAnErrorThatHasTheRest(t *testing.T) {
	t.Parallel()
	c, log := newClientCapturingWarnings(t)
	payment := map[string]string{"id": "pi_1", "client_secret": "s"}
	if first, err := doReturningValue(t, c, nil, payment); err != nil || first.Value["client_secret"] != "s" ||
		!strings.Contains(log.String(), "retries get ErrReplay") {
		t.Fatalf("the first Do returned %v, %v and logged %q; want the whole payment, and a warning", first.Value, err, log)
	}

	typed, typedErr := doReturningValue(t, c, nil, payment)
	raw, rawErr := doReturningValue(t, c, nil, json.RawMessage("1"))
	if typed.Value != nil || raw.Value != nil || !typed.Replayed {
		t.Errorf("the retries returned %+v and %+v, want replays without a value", typed, raw)
	}
	for _, err := range []error{typedErr, rawErr} {
		e, ok := errors.AsType[*client.ReplayError](err)
		if !ok || !errors.Is(err, client.ErrReplay) || string(e.Stored) != `{"client_secret":"[REDACTED]","id":"pi_1"}` ||
			!slices.Equal(e.Redacted, []string{"/client_secret"}) {
			t.Errorf("a retry returned %#v, want a ReplayError with the stored value and the redacted place", err)
		}
	}
}

func TestResult_WithAnUnsetSecretFieldIsReplayed(t *testing.T) {
	t.Parallel()
	type intent struct {
		Password     *string
		ID, Note     string
		Amount       json.Number
		ClientSecret string `json:"client_secret"`
	}
	assertReplaysUnchanged(t, []intent{{ID: "pi_1", Amount: "1.50"}},
		`[{"Password":null,"ID":"pi_1","Note":"","Amount":1.50,"client_secret":""}]`)
	assertReplaysUnchanged(t, map[string]string{"password": ""}, `{"password":""}`)
}
