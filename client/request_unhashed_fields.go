package client

import (
	"bytes"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
)

// warnOfUnhashedFields warns if a part of a request is hidden from its JSON, so that it could be
// taken for another request. The digest still leaves that part out, because it may well change
// between two tries.
func (c *Client) warnOfUnhashedFields(request any) {
	if _, raw := request.(jsontext.Value); raw {
		return
	}
	var s unhashedFieldFinder
	if part := s.find(reflect.ValueOf(request), 0); part != "" {
		c.warnOnce("a part of a request is not compared, so a request that differs only there gets the first one's outcome: "+
			"write it in the request's JSON, or tag its field `onced:\"nowarn\"` if it does not tell requests apart",
			"part", fmt.Sprintf("%T: request%s", request, part))
	}
}

// maxSearchDepth is beyond the depth of any request's JSON, so only a cycle reaches it.
const maxSearchDepth = 256

// unhashedFieldFinder finds a part of a request that is not in its JSON, and so not in its digest.
type unhashedFieldFinder struct{ cyclic bool }

// find returns the path from v to the first hidden part and why it is hidden, or "". It names
// fields and types, never values.
func (u *unhashedFieldFinder) find(v reflect.Value, depth int) string {
	u.cyclic = u.cyclic || depth > maxSearchDepth
	if !v.IsValid() || u.cyclic {
		return ""
	}
	t := typeJSONOmissionsOf(v.Type())
	switch kind := v.Kind(); {
	case t.hidesNothing:
	case t.hasMarshaler && v.CanInterface():
		return t.findOmittedByMarshaler(v)
	case kind == reflect.Pointer, kind == reflect.Interface:
		return u.find(v.Elem(), depth+1)
	case kind == reflect.Struct:
		return u.findInFields(v, t, depth)
	case kind == reflect.Slice, kind == reflect.Array, kind == reflect.Map:
		for _, item := range v.Seq2() {
			if part := u.find(item, depth+1); part != "" {
				return "[]" + part
			}
		}
	}
	return ""
}

func (u *unhashedFieldFinder) findInFields(v reflect.Value, t *typeJSONOmissions, depth int) string {
	if t.hidden != "" {
		return t.hidden
	}
	for _, f := range t.fields {
		if part := u.find(v.Field(f.index), depth+1); part != "" {
			return "." + f.name + part
		}
	}
	return ""
}

// typeJSONOmissions says which parts of a type its JSON may hide. It is computed once for each type.
type typeJSONOmissions struct {
	hidesNothing bool   // no value of the type hides anything
	hasMarshaler bool   // a method makes its JSON
	hidden       string // the first field that the JSON of a struct never has, and why
	fields       []*possiblyOmittedField
}

// possiblyOmittedField is a field of a struct that may hide something.
type possiblyOmittedField struct {
	index   int
	name    string
	written atomic.Bool // the struct's method was seen to write it
}

var typeJSONInfos sync.Map // from reflect.Type to *typeJSONOmissions

func typeJSONOmissionsOf(t reflect.Type) *typeJSONOmissions { return buildTypeJSONOmissions(t, nil) }

// buildTypeJSONOmissions returns the cached typeJSONOmissions of t, or computes it. open has the types that
// enclose t.
func buildTypeJSONOmissions(t reflect.Type, open map[reflect.Type]bool) *typeJSONOmissions {
	if known, ok := typeJSONInfos.Load(t); ok {
		return known.(*typeJSONOmissions)
	}
	if open[t] { // the type contains itself, so its values are searched
		return &typeJSONOmissions{}
	}

	if open == nil {
		open = map[reflect.Type]bool{}
	}
	open[t] = true

	omissions := &typeJSONOmissions{hasMarshaler: hasCustomMarshaler(reflect.Zero(t))}
	switch kind := t.Kind(); {
	case omissions.hasMarshaler && kind == reflect.Struct:
		omissions.fields = fieldsMarshalerMayOmit(t)
		omissions.hidesNothing = len(omissions.fields) == 0 && !hasEmbeddedField(t)
	case omissions.hasMarshaler:
		omissions.hidesNothing = kind != reflect.String
	case kind == reflect.Struct:
		omissions.inspectStructFields(t, open)
	case kind == reflect.Pointer, kind == reflect.Slice, kind == reflect.Array, kind == reflect.Map:
		omissions.hidesNothing = buildTypeJSONOmissions(t.Elem(), open).hidesNothing
	default:
		omissions.hidesNothing = kind != reflect.Interface
	}

	typeJSONInfos.Store(t, omissions)
	return omissions
}

// inspectStructFields fills in o for a struct that has no method for its JSON.
func (o *typeJSONOmissions) inspectStructFields(t reflect.Type, open map[reflect.Type]bool) {
	for i := range t.NumField() {
		f := t.Field(i)
		omitted := f.Tag.Get("json") == "-"
		switch {
		case isNonDataField(f), omitted && !f.IsExported(): // there the tag can only mean that it does not count
		case omitted:
			o.hidden = "." + f.Name + ` has the tag json:"-"`
			return
		case f.IsExported(), isEmbeddedStructOrPointer(f):
			if !buildTypeJSONOmissions(f.Type, open).hidesNothing {
				o.fields = append(o.fields, &possiblyOmittedField{index: i, name: f.Name})
			}
		case !isProtobuf(t):
			o.hidden = "." + f.Name + " is not exported"
			return
		}
	}
	if name := findDuplicateJSONName(t, map[string]bool{}, map[reflect.Type]bool{}); name != "" {
		o.hidden = "." + name + " has the JSON name of another field"
	}
	o.hidesNothing = o.hidden == "" && len(o.fields) == 0
}

// isNonDataField reports whether a field cannot tell two requests apart, or is tagged so.
func isNonDataField(f reflect.StructField) bool {
	return f.Tag.Get("onced") == "nowarn" || f.Name == "_" || f.Type.Size() == 0 || isSyncPackageType(f.Type) ||
		f.Type.Kind() == reflect.Func || f.Type.Kind() == reflect.Chan || f.Type == reflect.TypeFor[context.Context]() ||
		strings.HasPrefix(f.Name, "XXX_") // of older protobuf messages
}

func isSyncPackageType(t reflect.Type) bool { return derefType(t).PkgPath() == "sync" }

func derefType(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}

func hasEmbeddedField(t reflect.Type) bool {
	for f := range t.Fields() {
		if f.Anonymous {
			return true
		}
	}
	return false
}

// findDuplicateJSONName returns a field of a struct, or of those that it embeds, whose JSON name is taken.
// JSON has at most one of the two.
func findDuplicateJSONName(t reflect.Type, taken map[string]bool, open map[reflect.Type]bool) string {
	open[t] = true
	defer delete(open, t)
	for f := range t.Fields() {
		name, inlined := jsonFieldName(f)
		inner := derefType(f.Type)
		switch {
		case f.Tag.Get("json") == "-", isNonDataField(f), inlined && open[inner]:
		case inlined && inner.Kind() == reflect.Struct:
			if shared := findDuplicateJSONName(inner, taken, open); shared != "" {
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

// fieldsMarshalerMayOmit returns the fields that a struct's own method may leave out. It returns none if
// the struct has private state or a lock, because such a one must not be copied.
func fieldsMarshalerMayOmit(t reflect.Type) (fields []*possiblyOmittedField) {
	for i := range t.NumField() {
		switch f := t.Field(i); {
		case !f.IsExported(), isSyncPackageType(f.Type):
			return nil
		case !isNonDataField(f):
			fields = append(fields, &possiblyOmittedField{index: i, name: f.Name})
		}
	}
	return fields
}

// findOmittedByMarshaler returns what the marshal method of v leaves out, or "". A field is checked
// only until one of its values was seen in the JSON.
func (o *typeJSONOmissions) findOmittedByMarshaler(v reflect.Value) string {
	if marshalerHidesContent(v) {
		return " writes only a part of itself"
	}
	for _, f := range o.fields {
		if f.written.Load() || v.Field(f.index).IsZero() {
			continue
		}
		if !marshalerWritesField(v, f.index) {
			return "." + f.name + " is left out or masked by the method that writes its struct"
		}
		f.written.Store(true)
	}
	return ""
}

// marshalerWritesField reports whether the JSON of a struct changes when a field is cleared, and shows no
// stars in place of its text.
func marshalerWritesField(v reflect.Value, index int) (written bool) {
	defer func() { written = recover() != nil || written }() // a method that needs the field uses it
	without := reflect.New(v.Type()).Elem()
	without.Set(v)
	without.Field(index).SetZero()
	return !haveSameJSON(v, without) && !isFieldStarredInJSON(v, v.Field(index))
}

// isFieldStarredInJSON reports whether the JSON of a struct lacks the text of a field, and has
// stars that are not from its other texts.
func isFieldStarredInJSON(v, field reflect.Value) bool {
	if field.Kind() != reflect.String {
		return false
	}
	for _, other := range v.Fields() {
		if other.Kind() == reflect.String && starsPattern.MatchString(other.String()) {
			return false
		}
	}
	whole, _ := json.Marshal(v.Interface(), encoding)
	return starsPattern.Match(whole) && !bytes.Contains(whole, []byte(field.String()))
}

var starsPattern = regexp.MustCompile(`\*\*|••`)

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
