package settle

import (
	"bytes"
	"encoding/json/jsontext"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/onced/onced/gateway/internal/payload"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/textfile"
)

const softFailInDoubt = "its body matches soft-fail only in a lenient reading: " +
	"it has a byte order mark or a repeated member, or is not UTF-8"

var lenientJSON = []jsontext.Options{jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)}

// matchSoftFail reports whether a body is a soft failure, or else whether some callers would take it for one.
// Such a body must neither be replayed as a success, nor free its key.
func (p *Policy) matchSoftFail(body jsontext.Value) (certain, inDoubt bool) {
	if body.IsValid() {
		return matchesAny(p.SoftFail, body), false
	}

	// Each PHP file that was saved with a byte order mark sends one.
	text, _ := textfile.Decode(body) // a body that cannot be decoded stays as it is
	text = bytes.TrimLeft(text, "\ufeff \t\r\n")
	readings := []jsontext.Value{text}
	if !utf8.Valid(text) {
		readings = append(readings, jsontext.Value(idem.Latin1(string(text))))
	}

	for _, doc := range readings {
		if !doc.IsValid(lenientJSON...) {
			continue
		}
		for _, m := range p.SoftFail {
			values := everyValueAtPath(doc, payload.SplitJSONPointer(string(m.Pointer)))
			differs := func(v jsontext.Value) bool { return !m.equalsValue(v) }
			if m.matchesJSON(body) && !slices.ContainsFunc(values, differs) { // the flaw comes later, in another member
				return true, false
			}
			inDoubt = inDoubt || slices.ContainsFunc(values, m.equalsValue)
		}
	}
	return false, inDoubt
}

// everyValueAtPath returns the value at path for each choice among repeated members, and nil for a choice
// that has none. doc is valid as lenientJSON.
func everyValueAtPath(doc jsontext.Value, path []string) (values []jsontext.Value) {
	if len(path) == 0 {
		return []jsontext.Value{doc.Clone()}
	}

	dec, kind := jsontext.NewDecoder(bytes.NewReader(doc), lenientJSON...), doc.Kind()
	_, _ = dec.ReadToken()
	for i := 0; !slices.Contains([]jsontext.Kind{'}', ']', 0}, dec.PeekKind()); i++ {
		name := strconv.Itoa(i)
		if kind == '{' {
			token, _ := dec.ReadToken()
			name = token.String()
		}
		if v, _ := dec.ReadValue(); name == path[0] {
			values = append(values, everyValueAtPath(v, path[1:])...)
		}
	}

	if values == nil {
		return []jsontext.Value{nil}
	}
	return values
}
