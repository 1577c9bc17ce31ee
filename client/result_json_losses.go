package client

import (
	"bytes"
	stdencoding "encoding"
	"encoding/json/v2"
	"fmt"
	"math"
	"reflect"
	"strings"
)

// jsonRoundTripLosses is what JSON does not keep of a value.
type jsonRoundTripLosses struct {
	count int
	first string // the first that deserves a warning; it names fields and types, never values
	seen  map[visitedPointer]bool
}

type visitedPointer struct {
	at uintptr
	t  reflect.Type
}

func (l *jsonRoundTripLosses) add(at, what string) {
	if l.count++; l.first == "" {
		l.first = at + " " + what
	}
}

// checkAndMarkVisited reports whether v refers to something that was met before, as in a cycle.
func (l *jsonRoundTripLosses) checkAndMarkVisited(v reflect.Value) bool {
	if v.Kind() != reflect.Pointer && v.Kind() != reflect.Map || v.IsNil() {
		return false
	}
	if l.seen == nil {
		l.seen = map[visitedPointer]bool{}
	}
	id := visitedPointer{v.Pointer(), v.Type()}
	before := l.seen[id]
	l.seen[id] = true
	return before
}

// findJSONLosses compares a result with what a replay makes of its encoding.
func findJSONLosses(v reflect.Value, encoded []byte) (l jsonRoundTripLosses) {
	unreadable := jsonRoundTripLosses{count: math.MaxInt, first: "it cannot be read back, so retries get ErrReplay"}
	defer func() {
		if recover() != nil { // in a method of the type; the outcome must be recorded all the same
			l = unreadable
		}
	}()
	back, err := decodeResult(encoded, v.Type())
	if err != nil {
		return unreadable
	}
	l.compareValues("result", v, back)
	return l
}

func (l *jsonRoundTripLosses) compareValues(at string, a, b reflect.Value) {
	if l.checkAndMarkVisited(a) {
		return
	}

	hasMarshaler := hasCustomMarshaler(a)
	if hasMarshaler && !haveSameJSON(a, b) {
		l.add(at, "changes")
		return
	}

	switch kind := a.Kind(); kind {
	case reflect.Pointer, reflect.Interface:
		switch {
		case a.IsNil() != b.IsNil():
			l.add(at, "changes")
		case a.IsNil():
		case a.Elem().Type() != b.Elem().Type():
			l.add(at, fmt.Sprintf("changes from %s to %s", a.Elem().Type(), b.Elem().Type()))
		default:
			l.compareValues(at, a.Elem(), b.Elem())
		}
	case reflect.Struct:
		l.walkStructFields(at, a.Type(), hasMarshaler, func(at string, i int) {
			l.compareValues(at, a.Field(i), b.Field(i))
		})
	case reflect.Slice, reflect.Array, reflect.Map:
		if !hasMarshaler {
			l.compareSliceOrMapItems(at, a, b)
		}
	default:
		if kind != reflect.Func && !a.Equal(b) {
			l.add(at, "changes")
		}
	}
}

func (l *jsonRoundTripLosses) compareSliceOrMapItems(at string, a, b reflect.Value) {
	switch item := at + "[]"; {
	case a.Len() != b.Len():
		l.add(at, "changes")
	case a.Kind() != reflect.Array && a.IsNil() != b.IsNil():
		l.count++ // nil for empty is worth avoiding, but not a warning
	case a.Kind() == reflect.Map:
		for key, v := range a.Seq2() {
			if other := b.MapIndex(key); other.IsValid() {
				l.compareValues(item, v, other)
			} else if !hasCustomMarshaler(key) {
				l.add(at, "changes its keys")
			}
		}
	case a.Type().Elem() != reflect.TypeFor[byte]():
		for i := range a.Len() {
			l.compareValues(item, a.Index(i), b.Index(i))
		}
	}
}

// walkStructFields calls visit for the fields of a struct that JSON can see. The others are losses,
// unless the struct has its own marshal method. They are never read, because a lock may guard them.
func (l *jsonRoundTripLosses) walkStructFields(at string, t reflect.Type, own bool, visit func(at string, i int)) {
	for i := range t.NumField() {
		f := t.Field(i)
		switch {
		case f.Tag.Get("json") == "-", f.Name == "_", f.Type.Size() == 0, f.Type.PkgPath() == "sync":
		case f.IsExported(), isEmbeddedStructOrPointer(f) && !own:
			visit(at+"."+f.Name, i)
		case !own && !isProtobuf(t):
			l.add(at+"."+f.Name, "is not exported")
		}
	}
}

func isEmbeddedStructOrPointer(f reflect.StructField) bool {
	return f.Anonymous && (f.Type.Kind() == reflect.Struct || f.Type.Kind() == reflect.Pointer)
}

// isProtobuf reports whether a struct with fields is a message, whose private fields hold no data.
func isProtobuf(t reflect.Type) bool {
	return strings.HasPrefix(t.Field(0).Type.PkgPath(), "google.golang.org/protobuf/")
}

// hasCustomMarshaler reports whether the type of v has a method that makes its JSON.
func hasCustomMarshaler(v reflect.Value) bool {
	if !v.CanInterface() || v.Type().PkgPath() == "" && v.Kind() != reflect.Struct {
		return false
	}
	switch reflect.Zero(reflect.PointerTo(v.Type())).Interface().(type) {
	case json.Marshaler, json.MarshalerTo, stdencoding.TextMarshaler, stdencoding.TextAppender:
		return true
	}
	return false
}

func haveSameJSON(a, b reflect.Value) bool {
	x, _ := json.Marshal(a.Interface(), encoding)
	y, _ := json.Marshal(b.Interface(), encoding)
	return bytes.Equal(x, y)
}
