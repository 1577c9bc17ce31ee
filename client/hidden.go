package client

import (
	"bytes"
	"context"
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
)

// warnHidden warns of a request that could be taken for another one. Its digest stays,
// because what is hidden may well change between two tries.
func (c *Client) warnHidden(request any) {
	if _, raw := request.(jsontext.Value); raw {
		return
	}
	var s hiddenSearch
	if part := s.find(reflect.ValueOf(request), 0); part != "" {
		c.warnOnce("a part of a request is not compared, so a request that differs only there gets the first one's outcome: "+
			"write it in the request's JSON, or tag its field `onced:\"nowarn\"` if it does not tell requests apart",
			"part", fmt.Sprintf("%T: request%s", request, part))
	}
}

// deepestSearch is beyond the depth of any request's JSON, so only a cycle reaches it.
const deepestSearch = 256

// hiddenSearch finds a part of a request that is not in its JSON, and so not in its digest.
type hiddenSearch struct{ cyclic bool }

// find returns the path from v to the first hidden part and why it is hidden, or "". It names
// places and types, never values.
func (s *hiddenSearch) find(v reflect.Value, depth int) string {
	s.cyclic = s.cyclic || depth > deepestSearch
	if !v.IsValid() || s.cyclic {
		return ""
	}
	t := layoutOf(v.Type())
	switch kind := v.Kind(); {
	case t.plain:
	case t.writesItself && v.CanInterface():
		return t.unwritten(v)
	case kind == reflect.Pointer, kind == reflect.Interface:
		return s.find(v.Elem(), depth+1)
	case kind == reflect.Struct:
		return s.findInFields(v, t, depth)
	case kind == reflect.Slice, kind == reflect.Array, kind == reflect.Map:
		for _, item := range v.Seq2() {
			if part := s.find(item, depth+1); part != "" {
				return "[]" + part
			}
		}
	}
	return ""
}

func (s *hiddenSearch) findInFields(v reflect.Value, t *layout, depth int) string {
	if t.hidden != "" {
		return t.hidden
	}
	for _, f := range t.fields {
		if part := s.find(v.Field(f.index), depth+1); part != "" {
			return "." + f.name + part
		}
	}
	return ""
}

// layout is what reflection tells about a type. It is worked out once.
type layout struct {
	plain        bool   // no value of the type hides anything
	writesItself bool   // a method makes its JSON
	hidden       string // the first field that the JSON of a struct never has, and why
	fields       []*layoutField
}

// layoutField is a field of a struct that may hide something.
type layoutField struct {
	index   int
	name    string
	written atomic.Bool // the struct's method was seen to write it
}

var layouts sync.Map // from reflect.Type to *layout

func layoutOf(t reflect.Type) *layout { return layoutWithin(t, nil) }

// layoutWithin returns the layout of a type that is met inside the open ones.
func layoutWithin(t reflect.Type, open map[reflect.Type]bool) *layout {
	if known, ok := layouts.Load(t); ok {
		return known.(*layout)
	}
	if open[t] { // the type contains itself, so its values are searched
		return &layout{}
	}
	if open == nil {
		open = map[reflect.Type]bool{}
	}
	open[t] = true
	l := &layout{writesItself: writesItself(reflect.Zero(t))}
	switch kind := t.Kind(); {
	case l.writesItself && kind == reflect.Struct:
		l.fields = fieldsToClear(t)
		l.plain = len(l.fields) == 0 && !embeds(t)
	case l.writesItself:
		l.plain = kind != reflect.String
	case kind == reflect.Struct:
		l.readFields(t, open)
	case kind == reflect.Pointer, kind == reflect.Slice, kind == reflect.Array, kind == reflect.Map:
		l.plain = layoutWithin(t.Elem(), open).plain
	default:
		l.plain = kind != reflect.Interface
	}
	layouts.Store(t, l)
	return l
}

// readFields fills in the layout of a struct that has no method for its JSON.
func (l *layout) readFields(t reflect.Type, open map[reflect.Type]bool) {
	for i := range t.NumField() {
		f := t.Field(i)
		omitted := f.Tag.Get("json") == "-"
		switch {
		case holdsNoData(f), omitted && !f.IsExported(): // there the tag can only mean that it does not count
		case omitted:
			l.hidden = "." + f.Name + ` has the tag json:"-"`
			return
		case f.IsExported(), isEmbedded(f):
			if !layoutWithin(f.Type, open).plain {
				l.fields = append(l.fields, &layoutField{index: i, name: f.Name})
			}
		case !isProtobuf(t):
			l.hidden = "." + f.Name + " is not exported"
			return
		}
	}
	if name := sharedName(t, map[string]bool{}, map[reflect.Type]bool{}); name != "" {
		l.hidden = "." + name + " has the JSON name of another field"
	}
	l.plain = l.hidden == "" && len(l.fields) == 0
}

// holdsNoData reports whether a field cannot tell two requests apart, or is tagged so.
func holdsNoData(f reflect.StructField) bool {
	return f.Tag.Get("onced") == "nowarn" || f.Name == "_" || f.Type.Size() == 0 || isLock(f.Type) ||
		f.Type.Kind() == reflect.Func || f.Type.Kind() == reflect.Chan || f.Type == reflect.TypeFor[context.Context]() ||
		strings.HasPrefix(f.Name, "XXX_") // of older protobuf messages
}

func isLock(t reflect.Type) bool { return pointedTo(t).PkgPath() == "sync" }

func pointedTo(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}

func embeds(t reflect.Type) bool {
	for f := range t.Fields() {
		if f.Anonymous {
			return true
		}
	}
	return false
}

// sharedName returns a field of a struct, or of those that it embeds, whose JSON name is taken.
// JSON has at most one of the two.
func sharedName(t reflect.Type, taken map[string]bool, open map[reflect.Type]bool) string {
	open[t] = true
	defer delete(open, t)
	for f := range t.Fields() {
		name, inlined := jsonName(f)
		inner := pointedTo(f.Type)
		switch {
		case f.Tag.Get("json") == "-", holdsNoData(f), inlined && open[inner]:
		case inlined && inner.Kind() == reflect.Struct:
			if shared := sharedName(inner, taken, open); shared != "" {
				return f.Name + "." + shared
			}
		case !f.IsExported():
		case taken[name]:
			return f.Name
		default:
			taken[name] = true
		}
	}
	return ""
}

// fieldsToClear returns the fields that a struct's own method may leave out. It returns none if
// the struct has private state or a lock, because such a one must not be copied.
func fieldsToClear(t reflect.Type) (fields []*layoutField) {
	for i := range t.NumField() {
		switch f := t.Field(i); {
		case !f.IsExported(), isLock(f.Type):
			return nil
		case !holdsNoData(f):
			fields = append(fields, &layoutField{index: i, name: f.Name})
		}
	}
	return fields
}

// unwritten returns what the method by which v writes itself leaves out, or "". Each field is
// tried until it has had a value that was written.
func (l *layout) unwritten(v reflect.Value) string {
	if masks(v) {
		return " writes only a part of itself"
	}
	for _, f := range l.fields {
		if f.written.Load() || v.Field(f.index).IsZero() {
			continue
		}
		if !writesField(v, f.index) {
			return "." + f.name + " is left out or masked by the method that writes its struct"
		}
		f.written.Store(true)
	}
	return ""
}

// writesField reports whether the JSON of a struct changes when a field is cleared, and shows no
// stars in place of its text.
func writesField(v reflect.Value, index int) (written bool) {
	defer func() { written = recover() != nil || written }() // a method that needs the field uses it
	without := reflect.New(v.Type()).Elem()
	without.Set(v)
	without.Field(index).SetZero()
	return !sameJSON(v, without) && !starsFor(v, v.Field(index))
}

// starsFor reports whether the JSON of a struct lacks the text of a field, and has stars that are
// not from its other texts.
func starsFor(v, field reflect.Value) bool {
	if field.Kind() != reflect.String {
		return false
	}
	for _, other := range v.Fields() {
		if other.Kind() == reflect.String && stars.MatchString(other.String()) {
			return false
		}
	}
	whole, _ := json.Marshal(v.Interface(), encoding)
	return stars.Match(whole) && !bytes.Contains(whole, []byte(field.String()))
}

var stars = regexp.MustCompile(`\*\*|••`)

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
