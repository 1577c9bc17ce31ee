package client

import (
	"bytes"
	stdencoding "encoding"
	"encoding/json/v2"
	"fmt"
	"math"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"sync"
)

// jsonRoundTripLosses is what JSON does not keep of a value. Its texts name fields and types, never
// values.
type jsonRoundTripLosses struct {
	count      int    // of the differences that another encoding may avoid
	altered    string // the first place whose content changes
	retyped    string // the first place that keeps its content in another type
	unreadable bool   // the JSON cannot be decoded into the value's type
	seen       map[visitedPointer]bool
}

// visitedPointer is a pointer or a map, with the one that it was compared to.
type visitedPointer struct {
	at, other uintptr
	t         reflect.Type
}

func (l *jsonRoundTripLosses) add(at, what string) {
	if l.count++; l.altered == "" {
		l.altered = at + " " + what
	}
}

func (l *jsonRoundTripLosses) isLessThan(other *jsonRoundTripLosses) bool {
	if (l.altered == "") != (other.altered == "") {
		return l.altered == ""
	}
	return l.count < other.count
}

// checkAndMarkVisited reports whether v refers to something that was met before, as in a cycle.
func (l *jsonRoundTripLosses) checkAndMarkVisited(v, other reflect.Value) bool {
	if v.Kind() != reflect.Pointer && v.Kind() != reflect.Map || v.IsNil() {
		return false
	}
	if l.seen == nil {
		l.seen = map[visitedPointer]bool{}
	}
	id := visitedPointer{at: v.Pointer(), t: v.Type()}
	if other.IsValid() {
		id.other = other.Pointer()
	}
	before := l.seen[id]
	l.seen[id] = true
	return before
}

// findJSONLosses compares a result with what a replay makes of its encoding.
func findJSONLosses(v reflect.Value, encoded []byte) (l jsonRoundTripLosses) {
	defer func() {
		if recover() != nil { // in a method of the type; the outcome must be recorded all the same
			l = jsonRoundTripLosses{count: math.MaxInt, altered: "a method panics when it is read back"}
		}
	}()
	back, err := decodeResult(encoded, v.Type())
	if err != nil { // a program with another type may still read it
		l.findUnwrittenContent("result", v)
		l.count, l.unreadable = math.MaxInt, true
		return l
	}
	l.compareValues("result", v, back)
	return l
}

func (l *jsonRoundTripLosses) compareValues(at string, a, b reflect.Value) {
	hasMarshaler := hasCustomMarshaler(a)
	if hasMarshaler && !haveSameJSON(a, b) && !haveSameJSONContent(a, b) {
		l.add(at, "changes")
		return
	}

	switch kind := a.Kind(); kind {
	case reflect.Pointer, reflect.Interface:
		switch {
		case kind == reflect.Interface && !a.IsNil() && (b.IsNil() || a.Elem().Type() != b.Elem().Type()):
			l.compareAcrossTypes(at, a, b)
		case a.IsNil() != b.IsNil():
			l.add(at, "changes")
		case !a.IsNil() && !l.checkAndMarkVisited(a, b):
			l.compareValues(at, a.Elem(), b.Elem())
		}
	case reflect.Struct:
		l.walkStructFields(at, a.Type(), hasMarshaler, func(at string, i int, exported bool) {
			if !exported && b.Field(i).IsZero() && !isEmpty(a.Field(i)) {
				l.add(at, "is not exported")
				return
			}
			l.compareValues(at, a.Field(i), b.Field(i))
		})
	case reflect.Slice, reflect.Array, reflect.Map:
		if !hasMarshaler && !l.checkAndMarkVisited(a, b) {
			l.compareSliceOrMapItems(at, a, b)
		}
	default:
		if kind != reflect.Func && !a.Equal(b) {
			l.add(at, "changes")
		}
	}
}

// compareAcrossTypes compares two interfaces that hold different types, as an int and its float64, or
// a struct and its map.
func (l *jsonRoundTripLosses) compareAcrossTypes(at string, a, b reflect.Value) {
	if !a.CanInterface() || !haveSameJSONContent(a, b) {
		l.add(at, "changes")
		return
	}
	if l.retyped == "" {
		l.retyped = fmt.Sprintf("%s changes from %T to %T", at, a.Interface(), b.Interface())
	}
	l.findUnwrittenContent(at, a.Elem())
}

// findUnwrittenContent finds what the JSON of v lacks, where no value of the same type is read back.
func (l *jsonRoundTripLosses) findUnwrittenContent(at string, v reflect.Value) {
	switch kind := v.Kind(); {
	case !v.IsValid():
	case hasCustomMarshaler(v):
		if marshalerHidesContent(v) {
			l.add(at, "writes only a part of itself")
		}
	case l.checkAndMarkVisited(v, reflect.Value{}):
	case kind == reflect.Pointer, kind == reflect.Interface:
		l.findUnwrittenContent(at, v.Elem())
	case kind == reflect.Struct:
		l.walkStructFields(at, v.Type(), false, func(at string, i int, exported bool) {
			if exported {
				l.findUnwrittenContent(at, v.Field(i))
			} else if !isEmpty(v.Field(i)) {
				l.add(at, "is not exported")
			}
		})
	case hasItems(kind) && v.Type().Elem() != reflect.TypeFor[byte]():
		for _, item := range v.Seq2() {
			l.findUnwrittenContent(at+"[]", item)
		}
	}
}

func hasItems(kind reflect.Kind) bool {
	return kind == reflect.Slice || kind == reflect.Array || kind == reflect.Map
}

func isEmpty(v reflect.Value) bool { return v.IsZero() || hasItems(v.Kind()) && v.Len() == 0 }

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

// walkStructFields calls visit for the fields of a struct that a replay must have. If the struct has its
// own marshal method, those are only the exported ones.
func (l *jsonRoundTripLosses) walkStructFields(at string, t reflect.Type, own bool, visit func(at string, i int, exported bool)) {
	for _, f := range contentFieldsOf(t) {
		switch {
		case f.exported, f.embedded && !own:
			visit(at+"."+f.name, f.index, true)
		case own:
		case f.guarded:
			l.add(at+"."+f.name, "is not exported")
		default:
			visit(at+"."+f.name, f.index, false)
		}
	}
}

// contentField is a field that holds data, and that its author has not excluded.
type contentField struct {
	index              int
	name               string
	exported, embedded bool
	guarded            bool // other goroutines may write it; if it is unexported, it is never read and counts as lost
}

var contentFields sync.Map // from reflect.Type to []contentField

func contentFieldsOf(t reflect.Type) (fields []contentField) {
	if known, ok := contentFields.Load(t); ok {
		return known.([]contentField)
	}
	for i := range t.NumField() {
		switch f := t.Field(i); {
		case f.Tag.Get("json") == "-", f.Name == "_", f.Type.Size() == 0, isSyncPackageType(f.Type):
		case !f.IsExported() && !isEmbeddedStructOrPointer(f) && (isProtobuf(t) || f.Tag.Get("onced") == "nowarn"):
		default:
			fields = append(fields, contentField{
				i, f.Name, f.IsExported(), isEmbeddedStructOrPointer(f), hasLock(t) || derefType(f.Type).PkgPath() == "sync/atomic",
			})
		}
	}
	contentFields.Store(t, fields)
	return fields
}

func hasLock(t reflect.Type) bool {
	for f := range t.Fields() {
		if isSyncPackageType(f.Type) {
			return true
		}
	}
	return false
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

// haveSameJSONContent reports whether some encoding gives a and b the same JSON, apart from the order
// of members and the spelling of numbers and strings.
func haveSameJSONContent(a, b reflect.Value) bool {
	for _, options := range resultEncodings {
		x, errX := json.Marshal(a.Interface(), options)
		y, errY := json.Marshal(b.Interface(), options)
		if errX != nil || errY != nil {
			continue
		}
		var plainX, plainY any
		if bytes.Equal(x, y) || json.Unmarshal(x, &plainX, decoding) == nil && json.Unmarshal(y, &plainY, decoding) == nil &&
			reflect.DeepEqual(plainX, plainY) {
			return true
		}
	}
	return false
}

// marshalerHidesContent reports whether the marshal method of a value ignores its content: a
// secret that is written as stars, or a struct that has the method of an embedded field.
func marshalerHidesContent(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.String:
		b, _ := json.Marshal(v.Interface(), encoding)
		return string(b) != strconv.Quote(v.String()) && maskPattern.Match(b)
	case reflect.Struct:
		for i := range v.NumField() {
			if v.NumField() > 1 && v.Type().Field(i).Anonymous && hasCustomMarshaler(v.Field(i)) && haveSameJSON(v, v.Field(i)) {
				return true
			}
		}
	}
	return false
}

var maskPattern = regexp.MustCompile(`(?i)\*\*|xxx|••|redacted|hidden|masked|secret|^""$`)
