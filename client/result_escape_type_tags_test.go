package client

import (
	"bytes"
	"encoding/json/jsontext"
	"strings"
	"testing"
)

func FuzzTypeTagEscapingRoundTrips(f *testing.F) {
	for _, s := range []string{
		`"$onced"`, `[1, {"$onced": 1} ,{}]`, `{"$onced":"object","value":{"$onced":"object","value":{}}}`,
		`{"a":{"$onced":null},"b":1.50}`,
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		v := jsontext.Value(strings.TrimSpace(s))
		if escaped := escapeTypeTagLookalikes(v); v.IsValid() && (!escaped.IsValid() || !bytes.Equal(unescapeTypeTagLookalikes(escaped), v)) {
			t.Errorf("%s is stored as %s, and read as %s; want valid JSON that is read back unchanged",
				v, escaped, unescapeTypeTagLookalikes(escaped))
		}
	})
}
