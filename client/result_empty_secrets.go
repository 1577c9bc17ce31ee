package client

import (
	"bytes"
	"encoding/json/jsontext"
	"reflect"
	"slices"

	"github.com/onced/onced/idem"
)

// avoidRedactionOfEmptyFields leaves out the members of encoded that have a secret's name and no value,
// if v is read back as well without them. A struct writes such a field even if it is not set, as a refund
// of Stripe does with the client_secret of its payment, and redaction would make the retry fail.
func avoidRedactionOfEmptyFields(v reflect.Value, encoded jsontext.Value, lost *jsonRoundTripLosses) jsontext.Value {
	if !hasSecrets(encoded) {
		return encoded
	}
	shorter, err := dropEmptySecretMembers(encoded)
	if err != nil || len(shorter) == len(encoded) {
		return encoded
	}
	if now := findJSONLosses(v, shorter); now.unreadable || lost.isLessThan(&now) {
		return encoded
	}
	return shorter
}

func hasSecrets(v jsontext.Value) bool {
	_, pointers, _ := idem.Redact(v)
	return len(pointers) > 0
}

// dropEmptySecretMembers expects compact JSON.
func dropEmptySecretMembers(v jsontext.Value) (jsontext.Value, error) {
	var out bytes.Buffer
	dec, enc := jsontext.NewDecoder(bytes.NewReader(v)), jsontext.NewEncoder(&out, encoding)
	for first := true; first || dec.StackDepth() > 0; first = false {
		inside, tokens := dec.StackIndex(dec.StackDepth())
		token, err := dec.ReadToken()
		if err != nil {
			return nil, err
		}

		rest := v[dec.InputOffset():]
		isName := inside == '{' && tokens%2 == 0 && token.Kind() == '"'
		if isName && (bytes.HasPrefix(rest, []byte(`:""`)) || bytes.HasPrefix(rest, []byte(`:null`))) && isSecretName(token.String()) {
			err = dec.SkipValue()
		} else {
			err = enc.WriteToken(token)
		}
		if err != nil {
			return nil, err
		}
	}
	return bytes.TrimSpace(out.Bytes()), nil
}

func isSecretName(name string) bool {
	quoted, _ := jsontext.AppendQuote(nil, name)
	return hasSecrets(slices.Concat([]byte(`{`), quoted, []byte(`:0}`)))
}
