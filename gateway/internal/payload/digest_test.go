package payload

import (
	"encoding/json/v2"
	"slices"
	"strings"
	"testing"

	"github.com/onced/onced/idem"
)

// Digests are stored, so they must stay those of the library's JSON.
func FuzzRequestJSON(f *testing.F) {
	for _, s := range []string{"", "a", `"\`, "<&>\u2028\u007f\x00\n", "é😀\uffff", "\xff", `a|b||c`, `{"id":7}`} {
		for _, present := range []byte{0, 255, 0x55, 0x33, 0x0f} {
			f.Add(s, present)
		}
	}
	f.Fuzz(func(t *testing.T, s string, present byte) {
		q := &DigestFields{}
		for i, field := range []*string{&q.Query, &q.JSON, &q.Raw, &q.Parts} {
			if present>>i&1 == 1 {
				*field = strings.Repeat(QuoteIfInvalidUTF8(s), i+1)
			}
		}
		for i, field := range []*[]string{&q.Type, &q.Encoding, &q.Account, &q.Method} {
			if present>>(4+i)&1 == 1 {
				*field = slices.Repeat(QuoteEachIfInvalidUTF8(strings.Split(s, "|")), i+1)
			}
		}
		q.Route = q.Type
		b, _ := json.Marshal(q)
		want, _ := idem.Digest(b)
		if got, err := idem.Digest(q.MarshalCanonical()); err != nil || got != want {
			t.Errorf("marshalCanonical = %s (%v), want the same digest as %s", q.MarshalCanonical(), err, b)
		}
	})
}
