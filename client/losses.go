package client

import (
	"bytes"
	stdencoding "encoding"
	"fmt"
	"math"
	"reflect"
	"regexp"
	"strconv"
	"strings"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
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
		embeds := f.Anonymous && (f.Type.Kind() == reflect.Struct || f.Type.Kind() == reflect.Pointer)
		switch {
		case f.Tag.Get("json") == "-", f.Name == "_", f.Type.Size() == 0, f.Type.PkgPath() == "sync":
		case f.IsExported(), embeds && !own:
			visit(at+"."+f.Name, i)
		case !own && !strings.HasPrefix(t.Field(0).Type.PkgPath(), "google.golang.org/protobuf/"):
			l.add(at+"."+f.Name, "is not exported")
		}
	}
}

// hidden finds the parts of a request that are not in its JSON, and so not in its digest.
func (l *losses) hidden(at string, v reflect.Value) {
	if !v.IsValid() || l.count > 0 || l.visited(v) {
		return
	}
	if writesItself(v) {
		if masks(v) {
			l.add(at, "writes only a part of itself")
		}
		return
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		l.hidden(at, v.Elem())
	case reflect.Struct:
		l.fields(at, v.Type(), false, func(at string, i int) { l.hidden(at, v.Field(i)) })
	case reflect.Slice, reflect.Array, reflect.Map:
		if v.Type().Elem().Kind() >= reflect.Array { // numbers hide nothing
			for _, item := range v.Seq2() {
				l.hidden(at+"[]", item)
			}
		}
	}
}

// masks reports whether the method by which a value writes itself ignores its content: a
// secret that is written as stars, or a struct that has the method of an embedded field.
func masks(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.String:
		b, _ := json.Marshal(v.Interface(), encoding)
		return string(b) != strconv.Quote(v.String()) && maskText.Match(b)
	case reflect.Struct:
		for i := range v.NumField() {
			if v.NumField() > 1 && v.Type().Field(i).Anonymous && writesItself(v.Field(i)) && sameJSON(v, v.Field(i)) {
				return true
			}
		}
	}
	return false
}

var maskText = regexp.MustCompile(`(?i)\*\*|xxx|••|redacted|hidden|masked|secret|^""$`)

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

// warnHidden warns of a request that could be taken for another one. Its digest stays,
// because what is hidden may well change between two tries.
func (c *Client) warnHidden(request any) {
	if _, raw := request.(jsontext.Value); raw {
		return
	}
	var l losses
	if l.hidden("request", reflect.ValueOf(request)); l.count > 0 {
		c.warnOnce("a part of a request is not compared, so a request that differs only there gets the first one's outcome: export it, write it in MarshalJSON, or tag it `json:\"-\"`",
			"part", fmt.Sprintf("%T: %s", request, l.first))
	}
}
