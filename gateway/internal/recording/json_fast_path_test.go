package recording

import (
	"bytes"
	"slices"
	"testing"
)

var jsonEdgeCaseStrings = []string{"", "a", `"\`, "<&>\u2028\u007f\x00\n", "é😀\uffff", "\xff", `a|b||c`, `{"id":7}`}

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
				if err != nil || a.Status != want.Status || !slices.Equal(a.Headers, want.Headers) ||
					!bytes.Equal(readStoredBody(t, a.body), want.body.data) {
					t.Fatalf("decodeStoredResponseFast(%q) = %+v, want %+v (%v)", v, a, want, err)
				}
			}
		}
	})
}
