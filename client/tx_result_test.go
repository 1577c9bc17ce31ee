package client_test

import (
	"context"
	"encoding/json"
	"errors"
	"reflect"
	"testing"

	"github.com/onced/onced/client"
	"github.com/onced/onced/oncedtest"
)

// emptyDatabase has no marker, and lets every statement succeed. test/system/tx runs Tx against PostgreSQL.
type emptyDatabase struct{}

func (emptyDatabase) Check() error { return nil }

func (emptyDatabase) Transact(_ context.Context, run func(int, client.Query) error) error {
	return run(0, func(context.Context, string, ...any) (*string, error) { return new(`["1","1","shop","p"]`), nil })
}

func assertTxRetryGets[T any](t *testing.T, v T, want error) {
	t.Helper()
	c := oncedtest.New(t).Client()
	transact := func(v T) (client.Outcome[T], error) {
		return client.TxIn(t.Context(), c, emptyDatabase{}, client.Call{Key: key}, func(context.Context, int) (T, error) { return v, nil })
	}
	if first, err := transact(v); err != nil || !reflect.DeepEqual(first.Value, v) {
		t.Errorf("the first Tx returned %v, %v; want %v", first.Value, err, v)
	}
	if again, err := transact(*new(T)); !errors.Is(err, want) || !again.Replayed || reflect.DeepEqual(again.Value, v) != (want == nil) {
		t.Errorf("the retry of %v returned %v, %v; want the error %v", v, again.Value, err, want)
	}
}

func TestTx_ReplaysTheFirstResultOrFails(t *testing.T) {
	t.Parallel()
	assertTxRetryGets(t, json.RawMessage(`{"$onced":"object","value":{"$onced":1}}`), nil)
	assertTxRetryGets(t, map[string]int{"$onced": 1}, nil)
	assertTxRetryGets(t, partlyExportedStruct{"a", 5}, client.ErrReplay)
	assertTxRetryGets(t, map[string]string{"password": "a"}, client.ErrReplay)
}
