package payload

import (
	"bytes"
	"encoding/json/jsontext"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// ValidateJSONPointer refuses a text that points to no member or element of a document.
func ValidateJSONPointer(s string) error {
	if !strings.HasPrefix(s, "/") || !jsontext.Pointer(s).IsValid() {
		return fmt.Errorf("%q is not a JSON pointer such as /idempotencyKey", s)
	}
	return nil
}

// LookupJSONPointer returns the value that p points to in a well-formed document.
func LookupJSONPointer(doc jsontext.Value, p jsontext.Pointer) (jsontext.Value, bool) {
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

// removeJSONFields returns a well-formed document without the values that the patterns match.
func removeJSONFields[P ~string](doc jsontext.Value, patterns []P) (jsontext.Value, error) {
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

// isJSONObjectOrArray reports whether b is a JSON object or array, however leniently it is parsed.
func isJSONObjectOrArray(b []byte) bool {
	v := jsontext.Value(b)
	return (v.Kind() == '{' || v.Kind() == '[') && v.IsValid(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
}

// SplitJSONPointer returns the names and indexes in a pointer.
func SplitJSONPointer(pointer string) []string {
	return slices.Collect(jsontext.Pointer(pointer).Tokens())
}

func jsonDocumentHasPath(doc []byte, path []string) bool {
	dec := jsontext.NewDecoder(bytes.NewBuffer(doc),
		jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	return nextJSONValueHasPath(dec, path)
}

// nextJSONValueHasPath reads one value of a well-formed document, and reports whether it has something
// other than null at path. An array stands for each of its elements.
func nextJSONValueHasPath(d *jsontext.Decoder, path []string) bool {
	kind := d.PeekKind()
	if len(path) == 0 || kind != '[' && kind != '{' {
		return d.SkipValue() == nil && len(path) == 0 && kind != 'n'
	}
	_, err := d.ReadToken()
	for err == nil && !slices.Contains([]jsontext.Kind{']', '}', 0}, d.PeekKind()) {
		rest := path
		if kind == '{' {
			var name jsontext.Token
			if name, err = d.ReadToken(); err != nil || name.String() != path[0] {
				err = d.SkipValue()
				continue
			}
			rest = path[1:]
		}
		if nextJSONValueHasPath(d, rest) {
			return true
		}
	}
	_, _ = d.ReadToken() // the closing bracket
	return false
}
