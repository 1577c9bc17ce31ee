package client_test

import (
	"encoding/json/v2"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"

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
