package gateway

import (
	"encoding/json/jsontext"
	"fmt"
	"strings"

	"github.com/onced/onced/gateway/internal/payload"
	"github.com/onced/onced/idem"
)

// Match is a condition on a JSON document: the value at Pointer equals Value. A rule
// recognises a success or a soft failure inside a 2xx by it.
type Match struct {
	Pointer jsontext.Pointer
	Value   string // canonical JSON
}

// UnmarshalText parses a condition such as "/success=false". If the part after "=" is
// not JSON it is taken as a string, as in "/status=rejected".
func (m *Match) UnmarshalText(b []byte) error {
	pointer, value, ok := strings.Cut(string(b), "=")
	if !ok {
		return fmt.Errorf("%q is not POINTER=VALUE, as in /success=false", b)
	}
	if err := payload.ValidateJSONPointer(strings.TrimPrefix(pointer, literalMark)); err != nil {
		return err
	}
	form, refused := idem.Canonical(jsontext.Value(value))
	if refused != nil {
		quoted, err := jsontext.AppendQuote(nil, value)
		if err != nil {
			return fmt.Errorf("%q is not valid UTF-8", value)
		}
		if form, refused = idem.Canonical(quoted); refused != nil {
			return refused
		}
	}
	*m = Match{jsontext.Pointer(pointer), string(form)}
	return nil
}

// Pattern is a JSON pointer in which "*" matches any member or index.
type Pattern string

// UnmarshalText parses a pattern such as "/sentAt" or "/trace/*".
func (p *Pattern) UnmarshalText(b []byte) error {
	if err := payload.ValidateJSONPointer(strings.TrimPrefix(string(b), literalMark)); err != nil {
		return err
	}
	*p = Pattern(b)
	return nil
}
