package gateway

import (
	"bytes"
	"encoding/json/v2"
	"slices"
	"strings"
	"testing"

	"github.com/onced/onced/idem"
)

var jsonEdgeCaseStrings = []string{"", "a", `"\`, "<&>\u2028\u007f\x00\n", "é😀\uffff", "\xff", `a|b||c`, `{"id":7}`}

// Digests are stored, so they must stay those of the library's JSON.
func FuzzRequestJSON(f *testing.F) {
	for _, s := range jsonEdgeCaseStrings {
		for _, present := range []byte{0, 255, 0x55, 0x33, 0x0f} {
			f.Add(s, present)
		}
	}
	f.Fuzz(func(t *testing.T, s string, present byte) {
		q := &requestDigestFields{}
		for i, field := range []*string{&q.Query, &q.JSON, &q.Raw, &q.Parts} {
			if present>>i&1 == 1 {
				*field = strings.Repeat(quoteIfInvalidUTF8(s), i+1)
			}
		}
		for i, field := range []*[]string{&q.Type, &q.Encoding, &q.Account, &q.Method} {
			if present>>(4+i)&1 == 1 {
				*field = slices.Repeat(quoteEachIfInvalidUTF8(strings.Split(s, "|")), i+1)
			}
		}
		q.Route = q.Type
		b, _ := json.Marshal(q)
		want, _ := idem.Digest(b)
		if got, err := idem.Digest(q.marshalCanonical()); err != nil || got != want {
			t.Errorf("marshalCanonical = %s (%v), want the same digest as %s", q.marshalCanonical(), err, b)
		}
	})
}

// Whatever decodeStoredResponseFast accepts, the library reads in the same way.
func FuzzDecodeResponseFast(f *testing.F) {
	f.Add(`{"status":201,"headers":[["A","\u00e9"],["B",""]],"body":"{\"a\":\"\\\"}\u001fé"}`)
	f.Add(`{"status":201,"headersBase64":["QTog Yg==","Qjog"],"bodyBase64":"/wABAg=="}`)
	f.Add(`{"status":201,"headers":[],"body":"\u0041\u00e9"}`)
	f.Fuzz(func(t *testing.T, whole string) {
		for i := range min(len(whole), 100) {
			for _, v := range []string{
				whole, whole[:i], whole[:i] + whole[i+1:],
				whole[:i] + "9" + whole[i+1:], whole[:i] + "\xff" + whole[i:], whole[:i] + "\n" + whole[i:],
			} {
				a := decodeStoredResponseFast([]byte(v))
				if a == nil {
					continue
				}
				want, err := decodeStoredResponse([]byte(" " + v)) // the space avoids the fast path
				if err != nil || a.status != want.status || !slices.Equal(a.headers, want.headers) ||
					!bytes.Equal(readStoredBody(t, a.body), want.body.data) {
					t.Fatalf("decodeStoredResponseFast(%q) = %+v, want %+v (%v)", v, a, want, err)
				}
			}
		}
	})
}
