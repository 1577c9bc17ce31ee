package client_test

import (
	"encoding/json"
	"reflect"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/oncedtest"
)

// assertStoredBytesReplayAs checks what a retry gets of each of these stored responses, and of want
// as it is stored today.
func assertStoredBytesReplayAs[T any](t *testing.T, want T, stored ...string) {
	t.Helper()
	assertReplaysUnchanged(t, want, "")
	for _, response := range stored {
		c := oncedtest.New(t).Client()
		_, err := c.Commit(t.Context(), client.CommitRequest{Key: key, Token: mustReserve(t, c, key).Token, Response: json.RawMessage(response)})
		assertNoError(t, err)
		if out, err := doReturningValue(t, c, nil, *new(T)); err != nil || !reflect.DeepEqual(out.Value, want) {
			t.Errorf("%s is replayed as %#v, %v; want %#v", response, out.Value, err, want)
		}
	}
}

// The first response of each value was written by 0.8.0 under Go 1.26, and a second one by 0.9.0.
func TestResult_OfEveryReleaseIsReplayed(t *testing.T) {
	t.Parallel()
	assertStoredBytesReplayAs(t, amount{"19.99"}, `{"A":"19.99"}`, `{"A":19.99}`)
	assertStoredBytesReplayAs(t, amount{"1.000000000000000001"}, `{"A":"1.000000000000000001"}`, `{"A":1.000000000000000001}`)
	assertStoredBytesReplayAs(t, amount{}, `{"A":""}`)
	assertStoredBytesReplayAs(t, amount{"1,5"}, `{"A":"1,5"}`)
	assertStoredBytesReplayAs(t, json.RawMessage(`{"$onced":"set","value":[1]}`),
		`{"$onced":"object","value":{"$onced":"set","value":[1]}}`, `{"$onced":"set","value":[1]}`)
	assertStoredBytesReplayAs(t, json.RawMessage(`{"$onced":"object","value":{"a":1}}`),
		`{"$onced":"object","value":{"$onced":"object","value":{"a":1}}}`, `{"$onced":"object","value":{"a":1}}`)
	assertStoredBytesReplayAs(t, json.RawMessage(`{"$onced":"object","value":{"$onced":1}}`))

	type N = json.Number
	assertStoredBytesReplayAs(t, struct {
		N
		C string
	}{"1.5", "EUR"}, `{"N":1.5,"C":"EUR"}`)
	assertStoredBytesReplayAs(t, struct {
		A int  `json:"€"`
		B bool `json:",string"`
	}{1, true}, `{"A":1,"B":"true"}`, `{"€":1,"B":"true"}`)
	assertStoredBytesReplayAs(t, struct {
		I struct{ ID int } `json:",embed"`
		B bool             `json:",string"`
	}{struct{ ID int }{1}, true}, `{"I":{"ID":1},"B":"true"}`, `{"ID":1,"B":"true"}`)
}

// The responses were written by 0.8.0 under Go 1.26, which ignored the option.
func TestResult_WithAFormatTagIsReplayed(t *testing.T) {
	t.Parallel()
	type stamped struct {
		At time.Time `json:"at,format:unix"`
		N  int
	}
	type Stamped = stamped
	type tree struct {
		At   time.Time `json:",format:unix"`
		Kids []*tree
	}
	at := time.Date(2026, 1, 2, 3, 4, 5, 6, time.UTC)

	assertStoredBytesReplayAs(t, stamped{at, 1}, `{"at":"2026-01-02T03:04:05.000000006Z","N":1}`)
	assertStoredBytesReplayAs(t, map[string]stamped{"a": {at, 1}}, `{"a":{"at":"2026-01-02T03:04:05.000000006Z","N":1}}`)
	assertStoredBytesReplayAs(t, struct {
		stamped
		X int
	}{stamped{at, 1}, 2}, `{"at":"2026-01-02T03:04:05.000000006Z","N":1,"X":2}`)
	assertStoredBytesReplayAs(t, struct {
		*Stamped
		X int
	}{&stamped{at, 1}, 2}, `{"at":"2026-01-02T03:04:05.000000006Z","N":1,"X":2}`)
	assertStoredBytesReplayAs(t, tree{at, []*tree{{At: at}}})
	assertStoredBytesReplayAs(t, struct {
		B []byte        `json:"b,format:hex"`
		A [2]byte       `json:",format:array"`
		D time.Duration `json:",omitempty,format:units"`
		S []int         `json:",format:emitnull"`
		F float64       `json:",format:nonfinite"`
		T *time.Time    `json:",format:'2006,01'"`
		I int           `json:",string,format:x"`
		N json.Number
		P int
	}{[]byte{1}, [2]byte{1, 2}, 5, nil, 1.5, &at, 3, "1.10", 4},
		`{"b":"AQ==","A":[1,2],"D":5,"S":null,"F":1.5,"T":"2026-01-02T03:04:05.000000006Z","I":"3","N":1.10,"P":4}`)
}
