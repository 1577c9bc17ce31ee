package gateway

import (
	"net/http"
	"slices"
	"testing"
)

func TestKeyIDsAreParsedFromTheSignatureInputHeader(t *testing.T) {
	for line, want := range map[string][]string{
		`sig1=("@method");created=1;keyid="north"`:                   {"north"},
		`b=();keyid="z", a=();keyid="y;\"x";alg="a", c=();keyid="z"`: {`y;\"x`, "z"},
		`sig1=();nonce=";keyid=\"south\"";keyid=north`:               {"north"},
		`keyId="draft",algorithm="rsa",signature="AA=="`:             {"draft"},
		`sig1=("keyid");xkeyid="a";keyid=""`:                         nil,
	} {
		if got := signatureKeyIDs(http.Header{"Signature-Input": {line}}); !slices.Equal(got, want) {
			t.Errorf("signatureKeyIDs(%s) = %q, want %q", line, got, want)
		}
	}
}
