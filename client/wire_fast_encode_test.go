package client_test

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"reflect"
	"testing"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

// Each field is set in turn, so that one that is added later cannot be forgotten.
func TestFastEncodeBodyMatchesTheJSONLibrary(t *testing.T) {
	t.Parallel()
	samples := []any{
		"a <b>", `"`, `\`, "\n", "é", "\xff", new(""), new("x"), true, uint32(7), int64(-7), new(uint64(7)),
		[]string{"x"},
		[]string{"x", ""},
		[]string{"x", `"`},
		jsontext.Value(`["\n"]`), jsontext.Value(`[ 1 ]`), jsontext.Value(`{`), jsontext.Value(nil), &idem.Fingerprint{},
	}

	for _, body := range []any{&idem.ReserveRequest{Key: new(key)}, &idem.SettleRequest{Key: new(key), Token: new("1"), Response: []byte("1")}} {
		if client.FastEncodeBody(body) == nil {
			t.Fatalf("the fast encoder rejects a usual %T", body)
		}

		for about, field := range reflect.ValueOf(body).Elem().Fields() {
			before, tried := reflect.ValueOf(field.Interface()), false
			for _, sample := range samples {
				if reflect.TypeOf(sample) != field.Type() {
					continue
				}
				tried = true
				field.Set(reflect.ValueOf(sample))
				want, _ := json.Marshal(body, client.Encoding)
				if got := client.FastEncodeBody(body); got != nil && string(got) != string(want) {
					t.Errorf("the fast encoder wrote %s, want the JSON library's %s", got, want)
				}
			}
			if field.Set(before); !tried {
				t.Errorf("the test has no sample value for the field %s", about.Name)
			}
		}
	}
}
