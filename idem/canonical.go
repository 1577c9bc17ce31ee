package idem

import (
	"bytes"
	"errors"
	"io"
	"strconv"
	"strings"

	"github.com/go-json-experiment/json/jsontext"
)

// MaxDepth is how deep arrays and objects may be nested.
const MaxDepth = 64

// Canonical returns the canonical form of a JSON value, so that equal values have equal
// bytes. It is the form of RFC 8785: no white space, members sorted by their names in
// UTF-16, and one spelling for each string and number. There is one exception: integers
// without an exponent keep all their digits. RFC 8785 would make 9007199254740993 and
// 9007199254740992 the same. The order of arrays does not change, and text is not
// normalised. v is not modified.
//
// The error has CodeInvalidRequest and names the place as a JSON pointer. It is
// returned for malformed JSON, trailing data, invalid UTF-8, lone surrogates, duplicate
// members, nesting deeper than MaxDepth, and numbers that would have the same form as a
// different number (see numberFault).
func Canonical(v jsontext.Value) ([]byte, *Error) { return canonical("JSON", v) }

func canonical(field string, v jsontext.Value) ([]byte, *Error) {
	if form, ok := appendPlain(make([]byte, 0, len(v)), v); ok {
		return form, nil
	}
	return canonicalSlow(field, v)
}

// canonicalSlow uses the JSON library. Its result defines the form; that of appendPlain
// never differs from it.
func canonicalSlow(field string, v jsontext.Value) ([]byte, *Error) {
	if suspicious(v) {
		if err := faultOf(field, v, true); err != nil {
			return nil, err
		}
	}
	out := jsontext.Value(bytes.Clone(v))
	if err := out.Canonicalize(jsontext.CanonicalizeRawInts(false)); err != nil {
		if err := faultOf(field, v, true); err != nil {
			return nil, err
		}
		return nil, syntaxError(field, err)
	}
	return out, nil
}

// suspicious reports whether v has a number or a depth that Canonical refuses. The
// result is exact for well-formed JSON. For other input it has no meaning, because the
// library refuses that anyway.
func suspicious(v []byte) bool {
	depth := 0
	for i := 0; i < len(v); i++ {
		switch c := v[i]; {
		case c == '"':
			i = skipString(v, i)
		case c == '{' || c == '[':
			if depth++; depth > MaxDepth {
				return true
			}
		case c == '}' || c == ']':
			depth--
		case c == '-' || c >= '0' && c <= '9':
			end := i + 1
			for end < len(v) && numberBytes[v[end]] {
				end++
			}
			if numberFault(v[i:end]) != "" {
				return true
			}
			i = end - 1
		}
	}
	return false
}

var numberBytes = byteSet("0123456789+-.eE")

// skipString returns the index of the quote that closes the string that starts at i.
func skipString(v []byte, i int) int {
	for i++; i < len(v) && v[i] != '"'; i++ {
		if v[i] == '\\' {
			i++
		}
	}
	return i
}

// depthOf returns how deep arrays and objects are nested in well-formed JSON. A scalar
// has depth 0.
func depthOf(v []byte) (deepest int) {
	depth := 0
	for i := 0; i < len(v); i++ {
		switch v[i] {
		case '"':
			i = skipString(v, i)
		case '{', '[':
			depth++
			deepest = max(deepest, depth)
		case '}', ']':
			depth--
		}
	}
	return deepest
}

// faultOf returns an error for the first fault in v, with its place, or nil. It is
// slow, and used only if something is wrong.
func faultOf(field string, v []byte, numbers bool) *Error {
	dec := jsontext.NewDecoder(bytes.NewBuffer(v))
	for first := true; first || dec.StackDepth() > 0; first = false {
		tok, err := dec.ReadToken()
		if err != nil {
			return syntaxError(field, err)
		}
		if dec.StackDepth() > MaxDepth {
			return depthError(field, dec.StackPointer())
		}
		if numbers && tok.Kind() == '0' {
			if fault := numberFault([]byte(tok.String())); fault != "" {
				return invalid(at(field, dec.StackPointer()) + ": the number " + cut(tok.String()) + " " + fault)
			}
		}
	}
	return trailingData(field, v[dec.InputOffset():])
}

// trailingData returns an error if there is anything but white space after the end of a
// value.
func trailingData(field string, rest []byte) *Error {
	if rest = bytes.TrimLeft(rest, " \t\r\n"); len(rest) > 0 {
		return invalid(field + " has extra data after its end, starting with " + byteName(rest[0]))
	}
	return nil
}

func depthError(field string, pointer jsontext.Pointer) *Error {
	return invalid(at(field, pointer) + " nests deeper than " + strconv.Itoa(MaxDepth) + " levels")
}

// syntaxError converts an error of the JSON library to one that names field.
func syntaxError(field string, err error) *Error {
	var syntax *jsontext.SyntacticError
	if !errors.As(err, &syntax) {
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return invalid(field + " is empty or ends too early")
		}
		return invalid(field + " is not well-formed JSON")
	}
	switch {
	case errors.Is(err, jsontext.ErrDuplicateName):
		return invalid(field + " has the field " + cut(string(syntax.JSONPointer)) + " more than once")
	case errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF):
		return invalid(field + " is empty or ends too early")
	}
	return invalid(at(field, syntax.JSONPointer) + " is not well-formed JSON: " + strings.TrimPrefix(syntax.Err.Error(), "jsontext: "))
}

// at returns the name of field, and the JSON pointer of a place inside it, if that is
// not the whole field.
func at(field string, pointer jsontext.Pointer) string {
	if pointer == "" {
		return field
	}
	return field + " at " + cut(string(pointer))
}

// cut shortens a part of a caller's text for use in an error, and makes it valid UTF-8.
func cut(s string) string {
	const longest = 100
	if len(s) <= longest {
		return strings.ToValidUTF8(s, "\ufffd")
	}
	return strings.ToValidUTF8(s[:longest], "") + "..."
}
