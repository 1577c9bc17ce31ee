package idem

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"io"
	"strconv"
	"strings"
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
// The error has CodeInvalidRequest and names the location as a JSON pointer. It is returned for
// malformed JSON, trailing data, invalid UTF-8, lone surrogates, duplicate members, nesting
// deeper than MaxDepth, and numbers that would have the same form as a different number (see
// whyNumberHasNoCanonicalForm).
func Canonical(v jsontext.Value) ([]byte, *Error) { return canonicalizeJSON("JSON", v) }

func canonicalizeJSON(field string, v jsontext.Value) ([]byte, *Error) {
	if form, ok := appendCanonical(nil, v); ok {
		return form, nil
	}
	return canonicalizeWithLibrary(field, v)
}

// canonicalizeWithLibrary uses the JSON library, which is slow. It defines the form and the errors; the form of
// appendCanonical never differs from it.
func canonicalizeWithLibrary(field string, v jsontext.Value) ([]byte, *Error) {
	if err := findJSONError(field, v, true); err != nil {
		return nil, err
	}
	out := jsontext.Value(bytes.Clone(v))
	if err := out.Canonicalize(jsontext.CanonicalizeRawInts(false)); err != nil {
		return nil, jsonSyntaxError(field, err)
	}
	return out, nil
}

// skipJSONString returns the index of the quote that closes the string that starts at i.
func skipJSONString(v []byte, i int) int {
	for i++; i < len(v) && v[i] != '"'; i++ {
		if v[i] == '\\' {
			i++
		}
	}
	return i
}

// maxJSONDepth returns how deep arrays and objects are nested in well-formed JSON. A scalar
// has depth 0.
func maxJSONDepth(v []byte) (deepest int) {
	depth := 0
	for i := 0; i < len(v); i++ {
		switch v[i] {
		case '"':
			i = skipJSONString(v, i)
		case '{', '[':
			depth++
			deepest = max(deepest, depth)
		case '}', ']':
			depth--
		}
	}
	return deepest
}

// findJSONError returns an error for the first fault in v, with its location, or nil. It is
// slow, and used only if something is wrong.
func findJSONError(field string, v []byte, numbers bool) *Error {
	dec := jsontext.NewDecoder(bytes.NewBuffer(v))
	for first := true; first || dec.StackDepth() > 0; first = false {
		tok, err := dec.ReadToken()
		if err != nil {
			return jsonSyntaxError(field, err)
		}
		if dec.StackDepth() > MaxDepth {
			return jsonTooDeepError(field, dec.StackPointer())
		}
		if numbers && tok.Kind() == '0' {
			if fault := whyNumberHasNoCanonicalForm([]byte(tok.String())); fault != "" {
				return invalidRequestError(describeFieldLocation(field, dec.StackPointer()) +
					": the number " + truncateForError(tok.String()) + " " + fault)
			}
		}
	}
	return checkNoTrailingData(field, v[dec.InputOffset():])
}

// checkNoTrailingData returns an error if there is anything but white space after the end of a
// value.
func checkNoTrailingData(field string, rest []byte) *Error {
	if rest = bytes.TrimLeft(rest, " \t\r\n"); len(rest) > 0 {
		return invalidRequestError(field + " has extra data after its end, starting with " + describeByte(rest[0]))
	}
	return nil
}

func jsonTooDeepError(field string, pointer jsontext.Pointer) *Error {
	return invalidRequestError(describeFieldLocation(field, pointer) + " nests deeper than " + strconv.Itoa(MaxDepth) + " levels")
}

// jsonSyntaxError converts an error of the JSON library to one that names field.
func jsonSyntaxError(field string, err error) *Error {
	var syntax *jsontext.SyntacticError
	if !errors.As(err, &syntax) {
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return invalidRequestError(field + " is empty or ends too early")
		}
		return invalidRequestError(field + " is not well-formed JSON")
	}
	switch {
	case errors.Is(err, jsontext.ErrDuplicateName):
		return invalidRequestError(field + " has the field " + truncateForError(string(syntax.JSONPointer)) + " more than once")
	case errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF):
		return invalidRequestError(field + " is empty or ends too early")
	}
	return invalidRequestError(describeFieldLocation(field, syntax.JSONPointer) + " is not well-formed JSON: " +
		strings.TrimPrefix(syntax.Err.Error(), "jsontext: "))
}

// describeFieldLocation returns the name of field, and the JSON pointer of a location inside it,
// if that is not the whole field.
func describeFieldLocation(field string, pointer jsontext.Pointer) string {
	if pointer == "" {
		return field
	}
	return field + " at " + truncateForError(string(pointer))
}

// truncateForError shortens a part of a caller's text for use in an error, and makes it valid UTF-8.
func truncateForError(s string) string {
	const longest = 100
	if len(s) <= longest {
		return strings.ToValidUTF8(s, "\ufffd")
	}
	return strings.ToValidUTF8(s[:longest], "") + "..."
}
