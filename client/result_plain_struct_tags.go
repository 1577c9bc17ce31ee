package client

import (
	stdencoding "encoding"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// plainTagViews lets JSON see a struct as encoding/json did up to Go 1.26, which has written stored
// results. It knew only plain tags, and ignored the options format and embed. A view is a struct
// type with the same memory layout and plain tags, so it reads and writes the original in place.
type plainTagViews struct {
	needsView func(reflect.StructField) bool
	cache     sync.Map // from a struct type to its view, or to itself if it needs none
}

var (
	// unwritableStructViews covers the structs that encoding/json cannot write as they are.
	unwritableStructViews = &plainTagViews{needsView: isUnwritableField}
	// renamedStructViews also covers the structs whose members it now names differently.
	renamedStructViews = &plainTagViews{needsView: func(f reflect.StructField) bool {
		name, options := splitJSONTag(f)
		return isUnwritableField(f) || slices.Contains(options, "embed") || !plainJSONName.MatchString(name)
	}}

	plainJSONName = regexp.MustCompile(`^[\pL\p{Nd}!#$%&()*+\-./:;<=>?@\[\]^_{|}~ ]*$`)
)

// isUnwritableField reports whether f has the option format, which encoding/json refuses, or is an
// embedded json.Number, whose method hides the other fields.
func isUnwritableField(f reflect.StructField) bool {
	_, options := splitJSONTag(f)
	return f.Anonymous && derefType(f.Type) == reflect.TypeFor[jsonv1.Number]() ||
		slices.ContainsFunc(options, func(option string) bool { return strings.HasPrefix(option, "format:") })
}

func splitJSONTag(f reflect.StructField) (name string, options []string) {
	parts := strings.Split(f.Tag.Get("json"), ",")
	return parts[0], parts[1:]
}

func (views *plainTagViews) marshal(enc *jsontext.Encoder, p any) error {
	switch p.(type) {
	case json.Marshaler, stdencoding.TextMarshaler:
	default:
		if view := views.pointAt(p); view != nil {
			return json.MarshalEncode(enc, view)
		}
	}
	return errors.ErrUnsupported
}

func (views *plainTagViews) unmarshal(dec *jsontext.Decoder, p any) error {
	switch p.(type) {
	case json.Unmarshaler, stdencoding.TextUnmarshaler:
	default:
		if view := views.pointAt(p); view != nil {
			return json.UnmarshalDecode(dec, view)
		}
	}
	return errors.ErrUnsupported
}

// pointAt returns the pointer p as a pointer to its view, or nil if it needs none.
func (views *plainTagViews) pointAt(p any) any {
	t := reflect.TypeOf(p).Elem()
	if t.Kind() != reflect.Struct {
		return nil
	}
	view, known := views.cache.Load(t)
	if !known {
		view = t
		if plain, needed := views.build(t, nil); needed {
			view = plain
			views.cache.Store(plain, plain)
		}
		views.cache.Store(t, view)
	}
	if view == t {
		return nil
	}
	return reflect.NewAt(view.(reflect.Type), reflect.ValueOf(p).UnsafePointer()).Interface()
}

// build returns the view of the struct t, which is embedded in the structs of outer.
func (views *plainTagViews) build(t reflect.Type, outer []reflect.Type) (view reflect.Type, needed bool) {
	outer = append(outer, t)
	var fields []reflect.StructField
	for f := range t.Fields() {
		name, options := splitJSONTag(f)
		if !plainJSONName.MatchString(name) {
			name = ""
		}
		options = slices.DeleteFunc(options, func(option string) bool {
			return option != "omitempty" && option != "omitzero" && option != "string"
		})
		tag := strings.Join(append([]string{name}, options...), ",")
		needed = needed || views.needsView(f)

		// reflect.StructOf cannot embed every type, so the option embed stands for that.
		inner := derefType(f.Type)
		embedsStruct := f.Anonymous && inner.Kind() == reflect.Struct
		switch {
		case !f.IsExported() && !embedsStruct, embedsStruct && name == "" && slices.Contains(outer, inner):
			tag = "-"
		case embedsStruct && name == "":
			plain, neededInside := views.build(inner, outer)
			if f.Type.Kind() == reflect.Pointer {
				plain = reflect.PointerTo(plain)
			}
			f.Type, tag, needed = plain, ",embed", needed || neededInside
		}
		if !f.IsExported() {
			f.Name = fmt.Sprint("Unexported_", len(fields))
		}
		// The second key keeps a view from being identical to a type of the program.
		fields = append(fields, reflect.StructField{
			Name: f.Name, Type: f.Type, Tag: reflect.StructTag(fmt.Sprintf(`json:%q onced:"view"`, tag)),
		})
	}
	return reflect.StructOf(fields), needed
}
