package idem

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"reflect"
)

// Unmarshal decodes a JSON object from a caller into dst, a pointer to a struct. It is
// strict. The error has CodeInvalidRequest and names the member, for unknown members,
// names with different case, duplicate members, wrong types, invalid UTF-8, lone
// surrogates, trailing data, anything but an object, and nesting deeper than MaxDepth.
// A member that is null counts as absent, unless dst stores it as raw JSON. After an
// error dst may be partly filled and must not be used.
func Unmarshal(data []byte, dst any) *Error {
	trimmed := bytes.TrimLeft(data, " \t\r\n")
	if len(trimmed) == 0 {
		return invalidRequestError("the body is empty; it must be a JSON object")
	}
	if trimmed[0] != '{' {
		return invalidRequestError("the body must be a JSON object")
	}
	if maxJSONDepth(data) > MaxDepth {
		if err := findJSONError("the body", data, false); err != nil {
			return err
		}
	}

	err := json.Unmarshal(data, dst, json.RejectUnknownMembers(true))
	if err == nil {
		return nil
	}

	var semantic *json.SemanticError
	if !errors.As(err, &semantic) {
		return jsonSyntaxError("the body", err)
	}
	name := describeMemberPath(semantic.JSONPointer)
	if errors.Is(err, json.ErrUnknownName) {
		return invalidRequestError(name + " is not a member of this request")
	}
	if errors.Is(err, errLongList) {
		return invalidRequestError(fmt.Sprintf("%s has %d items or more, and no list may have more than %d",
			name, MaxListItems+1, MaxListItems))
	}
	return invalidRequestError(name + " must be " + describeExpectedJSONType(semantic.GoType))
}

// MaxListItems limits every list in a request, such as the operations of a batch.
const MaxListItems = 1000

var errLongList = errors.New("the list is too long")

// List is an array in a request. Unmarshal stops at the item after MaxListItems: in
// memory, an item may be a hundred times as large as its JSON.
type List[T any] []T

// UnmarshalJSONFrom implements json.UnmarshalerFrom.
func (l *List[T]) UnmarshalJSONFrom(dec *jsontext.Decoder) error {
	if dec.PeekKind() != '[' {
		return json.UnmarshalDecode(dec, (*[]T)(l)) // null, or the usual error
	}
	if _, err := dec.ReadToken(); err != nil {
		return err
	}
	location := dec.StackPointer()
	for *l = (List[T]{}); dec.PeekKind() != ']'; {
		if len(*l) == MaxListItems {
			return &json.SemanticError{JSONPointer: location, Err: errLongList}
		}
		var item T
		if err := json.UnmarshalDecode(dec, &item); err != nil {
			return err
		}
		*l = append(*l, item)
	}
	_, err := dec.ReadToken()
	return err
}

// describeMemberPath returns the location of a fault as people would name it: the name of a
// top-level member, or the JSON pointer of a deeper one.
func describeMemberPath(p jsontext.Pointer) string {
	switch {
	case p == "":
		return "the body"
	case p.Parent() == "":
		return truncateForError(p.LastToken())
	}
	return truncateForError(string(p))
}

// describeExpectedJSONType describes the JSON that a Go type accepts.
func describeExpectedJSONType(t reflect.Type) string {
	for t != nil && t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t == nil {
		return "of another type"
	}
	switch t.Kind() {
	case reflect.String:
		return "a string"
	case reflect.Bool:
		return "true or false"
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return "a whole number of at most 64 bits"
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return "a whole number from 0 to 18446744073709551615"
	case reflect.Float32, reflect.Float64:
		return "a number"
	case reflect.Slice, reflect.Array:
		return "an array"
	case reflect.Struct, reflect.Map:
		return "an object"
	}
	return "of another type"
}
