package client_test

import (
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

func FuzzFastDecodeResponse(f *testing.F) {
	node := newMemoryCluster().nodeHandler("n1")
	seed := func(op, body string) *idem.Answer {
		req, rec := httptest.NewRequest("POST", "/v1/namespaces/default/"+op, strings.NewReader(body)), httptest.NewRecorder()
		req.Header.Set("Content-Type", "application/json")
		node.ServeHTTP(rec, req)
		a := client.FastDecodeResponse(rec.Body.Bytes())
		if a == nil {
			f.Fatalf("the fast decoder rejects a usual response: %s", rec.Body)
		}
		f.Add(rec.Body.Bytes())
		return a
	}
	grant := seed("reserve", `{"key":"order-0001","holder":"shop"}`)
	seed("commit", `{"key":"order-0001","token":"`+grant.Token+`","response":{"a":["\"é",null,1.0]}}`)
	seed("reserve", `{"key":"order-0001"}`)
	f.Fuzz(func(t *testing.T, b []byte) {
		if got, want := client.FastDecodeResponse(b), new(idem.Answer); got != nil {
			if err := json.Unmarshal(b, want); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("the fast decoder reads %s as %+v, want the JSON library's %+v, %v", b, got, want, err)
			}
		}
	})
}

// Each field is set in turn, so that one that is added later cannot be forgotten.
func TestFastEncodeBody(t *testing.T) {
	t.Parallel()
	samples := []any{
		"a <b>", `"`, `\`, "\n", "é", "\xff", new(""), new("x"), true, uint32(7), int64(-7), new(uint64(7)),
		[]string{"x"},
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
