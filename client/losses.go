package client

import (
	"bytes"
	stdencoding "encoding"
	"fmt"
	"math"
	"reflect"
	"strings"

	"github.com/go-json-experiment/json"
)

// losses is what JSON does not keep of a value.
type losses struct {
	count int
	first string // the first that deserves a warning; it names places and types, never values
	seen  map[visit]bool
}

type visit struct {
	at uintptr
	t  reflect.Type
}

func (l *losses) add(at, what string) {
	if l.count++; l.first == "" {
		l.first = at + " " + what
	}
}

// visited reports whether v refers to something that was met before, as in a cycle.
func (l *losses) visited(v reflect.Value) bool {
	if v.Kind() != reflect.Pointer && v.Kind() != reflect.Map || v.IsNil() {
		return false
	}
	if l.seen == nil {
		l.seen = map[visit]bool{}
	}
	id := visit{v.Pointer(), v.Type()}
	before := l.seen[id]
	l.seen[id] = true
	return before
}

// lossesOf compares a result with what a replay makes of its encoding.
func lossesOf(v reflect.Value, encoded []byte) (l losses) {
	unreadable := losses{count: math.MaxInt, first: "it cannot be read back, so retries get ErrReplay"}
	defer func() {
		if recover() != nil { // in a method of the type; the outcome must be recorded all the same
			l = unreadable
		}
	}()
	back, err := decodeResult(encoded, v.Type())
	if err != nil {
		return unreadable
	}
	l.compare("result", v, back)
	return l
}

func (l *losses) compare(at string, a, b reflect.Value) {
	if l.visited(a) {
		return
	}
	own := writesItself(a)
	if own && !sameJSON(a, b) {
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
			l.compare(at, a.Elem(), b.Elem())
		}
	case reflect.Struct:
		l.fields(at, a.Type(), own, func(at string, i int) { l.compare(at, a.Field(i), b.Field(i)) })
	case reflect.Slice, reflect.Array, reflect.Map:
		if !own {
			l.compareItems(at, a, b)
		}
	default:
		if kind != reflect.Func && !a.Equal(b) {
			l.add(at, "changes")
		}
	}
}

func (l *losses) compareItems(at string, a, b reflect.Value) {
	switch item := at + "[]"; {
	case a.Len() != b.Len():
		l.add(at, "changes")
	case a.Kind() != reflect.Array && a.IsNil() != b.IsNil():
		l.count++ // nil for empty is worth avoiding, but not a warning
	case a.Kind() == reflect.Map:
		for key, v := range a.Seq2() {
			if other := b.MapIndex(key); other.IsValid() {
				l.compare(item, v, other)
			} else if !writesItself(key) {
				l.add(at, "changes its keys")
			}
		}
	case a.Type().Elem() != reflect.TypeFor[byte]():
		for i := range a.Len() {
			l.compare(item, a.Index(i), b.Index(i))
		}
	}
}

// fields calls visit for the fields of a struct that JSON can see. The others are losses,
// unless the struct writes itself. They are never read, because a lock may guard them.
func (l *losses) fields(at string, t reflect.Type, own bool, visit func(at string, i int)) {
	for i := range t.NumField() {
		f := t.Field(i)
		switch {
		case f.Tag.Get("json") == "-", f.Name == "_", f.Type.Size() == 0, f.Type.PkgPath() == "sync":
		case f.IsExported(), isEmbedded(f) && !own:
			visit(at+"."+f.Name, i)
		case !own && !isProtobuf(t):
			l.add(at+"."+f.Name, "is not exported")
		}
	}
}

func isEmbedded(f reflect.StructField) bool {
	return f.Anonymous && (f.Type.Kind() == reflect.Struct || f.Type.Kind() == reflect.Pointer)
}

// isProtobuf reports whether a struct with fields is a message, whose private fields hold no data.
func isProtobuf(t reflect.Type) bool {
	return strings.HasPrefix(t.Field(0).Type.PkgPath(), "google.golang.org/protobuf/")
}

// writesItself reports whether the type of v has a method that makes its JSON.
func writesItself(v reflect.Value) bool {
	if !v.CanInterface() || v.Type().PkgPath() == "" && v.Kind() != reflect.Struct {
		return false
	}
	switch reflect.Zero(reflect.PointerTo(v.Type())).Interface().(type) {
	case json.Marshaler, json.MarshalerTo, stdencoding.TextMarshaler, stdencoding.TextAppender:
		return true
	}
	return false
}

func sameJSON(a, b reflect.Value) bool {
	x, _ := json.Marshal(a.Interface(), encoding)
	y, _ := json.Marshal(b.Interface(), encoding)
	return bytes.Equal(x, y)
}
