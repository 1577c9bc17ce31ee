package gateway

import (
	"bytes"
	"encoding/json/jsontext"
	"fmt"
	"slices"
	"strconv"
	"strings"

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
	if err := validateJSONPointer(strings.TrimPrefix(pointer, literalMark)); err != nil {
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

// matchesJSON reports whether the JSON document body satisfies the condition.
func (m *Match) matchesJSON(body jsontext.Value) bool {
	v, ok := lookupJSONPointer(body, m.Pointer)
	return ok && m.equalsValue(v)
}

func (m *Match) equalsValue(v jsontext.Value) bool {
	form, refused := idem.Canonical(v)
	return refused == nil && string(form) == m.Value
}

func matchesAny(conditions []Match, body jsontext.Value) bool {
	return slices.ContainsFunc(conditions, func(m Match) bool { return m.matchesJSON(body) })
}

func validateJSONPointer(s string) error {
	if !strings.HasPrefix(s, "/") || !jsontext.Pointer(s).IsValid() {
		return fmt.Errorf("%q is not a JSON pointer such as /idempotencyKey", s)
	}
	return nil
}

// lookupJSONPointer returns the value that p points to in a well-formed document.
func lookupJSONPointer(doc jsontext.Value, p jsontext.Pointer) (jsontext.Value, bool) {
	dec := jsontext.NewDecoder(strings.NewReader(string(doc)))
	for token := range p.Tokens() {
		switch dec.PeekKind() {
		case '{':
			if _, err := dec.ReadToken(); err != nil {
				return nil, false
			}
			found := false
			for dec.PeekKind() == '"' {
				name, err := dec.ReadToken()
				if err != nil {
					return nil, false
				}
				if found = name.String() == token; found {
					break
				}
				if err := dec.SkipValue(); err != nil {
					return nil, false
				}
			}
			if !found {
				return nil, false
			}

		case '[':
			if _, err := dec.ReadToken(); err != nil {
				return nil, false
			}
			for i := 0; ; i++ {
				if k := dec.PeekKind(); k == ']' || k == 0 {
					return nil, false
				}
				if fmt.Sprint(i) == token {
					break
				}
				if err := dec.SkipValue(); err != nil {
					return nil, false
				}
			}

		default:
			return nil, false
		}
	}

	v, err := dec.ReadValue()
	if err != nil {
		return nil, false
	}
	return v.Clone(), true
}

// Pattern is a JSON pointer in which "*" matches any member or index.
type Pattern string

// UnmarshalText parses a pattern such as "/sentAt" or "/trace/*".
func (p *Pattern) UnmarshalText(b []byte) error {
	if err := validateJSONPointer(strings.TrimPrefix(string(b), literalMark)); err != nil {
		return err
	}
	*p = Pattern(b)
	return nil
}

// removeJSONFields returns a well-formed document without the values that the patterns match.
func removeJSONFields(doc jsontext.Value, patterns []Pattern) (jsontext.Value, error) {
	paths := make([][]string, len(patterns))
	for i, p := range patterns {
		for token := range jsontext.Pointer(p).Tokens() {
			paths[i] = append(paths[i], token)
		}
	}
	var out bytes.Buffer
	enc := jsontext.NewEncoder(&out)
	err := copyJSONExceptPaths(enc, jsontext.NewDecoder(bytes.NewReader(doc)), paths)
	return out.Bytes(), err
}

// copyJSONExceptPaths copies one value without what the paths lead to.
func copyJSONExceptPaths(enc *jsontext.Encoder, dec *jsontext.Decoder, paths [][]string) error {
	kind := dec.PeekKind()
	if len(paths) == 0 || kind != '{' && kind != '[' {
		v, err := dec.ReadValue()
		if err != nil {
			return err
		}
		return enc.WriteValue(v)
	}

	if err := copyJSONToken(enc, dec); err != nil {
		return err
	}
	for i := 0; dec.PeekKind() != '}' && dec.PeekKind() != ']'; i++ {
		name := strconv.Itoa(i)
		if kind == '{' {
			token, err := dec.ReadToken()
			if err != nil {
				return err
			}
			name = token.String()
		}

		below, ignored := descendJSONPaths(paths, name)
		if ignored {
			if err := dec.SkipValue(); err != nil {
				return err
			}
			continue
		}

		if kind == '{' {
			if err := enc.WriteToken(jsontext.String(name)); err != nil {
				return err
			}
		}
		if err := copyJSONExceptPaths(enc, dec, below); err != nil {
			return err
		}
	}
	return copyJSONToken(enc, dec)
}

func copyJSONToken(enc *jsontext.Encoder, dec *jsontext.Decoder) error {
	token, err := dec.ReadToken()
	if err != nil {
		return err
	}
	return enc.WriteToken(token)
}

// descendJSONPaths returns the rest of the paths that continue below a member or index, and
// reports whether one of them ends there.
func descendJSONPaths(paths [][]string, name string) (below [][]string, ends bool) {
	for _, p := range paths {
		if p[0] != name && p[0] != "*" {
			continue
		}
		if len(p) == 1 {
			return nil, true
		}
		below = append(below, p[1:])
	}
	return below, false
}
