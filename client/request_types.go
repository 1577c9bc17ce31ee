package client

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// A field of an interface type can hold a Refund or a Capture, whose JSON may be the same. So the
// digest also covers the type of what such a place holds. What this file writes is a stored format.

// digestWithTypes returns the digest of a request from that of its JSON, and from its requestTypes.
func digestWithTypes(jsonDigest, types string) string {
	if types == "" {
		return jsonDigest
	}
	sum := sha256.Sum256([]byte("onced go types 1\n" + jsonDigest + "\n" + types))
	return "sha256-" + hex.EncodeToString(sum[:])
}

// requestTypes returns a line such as `."Steps"[0] shop.Refund` for each place in a request whose
// type counts, or "" if there is none.
func requestTypes(request any) string {
	if isPlainJSON(request) {
		return ""
	}
	var c typeCollector
	c.collect(reflect.ValueOf(request), false, 0)
	slices.Sort(c.lines)
	return strings.Join(c.lines, "\n")
}

// isPlainJSON reports whether v is made only of the usual types of decoded JSON, which need no search.
func isPlainJSON(v any) bool {
	switch v := v.(type) {
	case nil, bool, string, int, int64, float64:
		return true
	case []any:
		return !slices.ContainsFunc(v, func(item any) bool { return !isPlainJSON(item) })
	case map[string]any:
		for _, entry := range v {
			if !isPlainJSON(entry) {
				return false
			}
		}
		return true
	}
	return false
}

func isPlainJSONObject(v reflect.Value) bool {
	return v.Kind() == reflect.Map && v.CanInterface() && isPlainJSON(v.Interface())
}

type typeCollector struct {
	lines  []string
	cyclic bool
}

// collect adds the lines of v, with paths that begin at v. isItem: v is in a slice, an array or a map.
func (c *typeCollector) collect(v reflect.Value, isItem bool, depth int) {
	c.cyclic = c.cyclic || depth > maxSearchDepth
	if !v.IsValid() || c.cyclic || isPlainJSONObject(v) || !mayHoldInterface(v.Type()) {
		return
	}
	switch v.Kind() {
	case reflect.Interface:
		if name := comparedTypeName(v, isItem); name != "" {
			c.lines = append(c.lines, " "+name)
		}
		c.collect(v.Elem(), false, depth+1)
	case reflect.Pointer:
		c.collect(v.Elem(), false, depth+1)
	case reflect.Struct:
		for _, f := range typedFieldsOf(v.Type()) {
			c.collectBelow(func() string { return f.step }, v.Field(f.index), false, depth)
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			c.collectBelow(func() string { return "[" + strconv.Itoa(i) + "]" }, v.Index(i), true, depth)
		}
	case reflect.Map:
		for entry := v.MapRange(); entry.Next(); {
			c.collectBelow(func() string {
				return "[" + string(marshalOrNil(entry.Key())) + "]"
			}, entry.Value(), true, depth)
		}
	}
}

// collectBelow collects in v, and puts the step that leads to v before the paths of the new lines.
func (c *typeCollector) collectBelow(step func() string, v reflect.Value, isItem bool, depth int) {
	known := len(c.lines)
	c.collect(v, isItem, depth+1)
	for i := known; i < len(c.lines); i++ {
		c.lines[i] = step() + c.lines[i]
	}
}

// importPathPattern matches the directories that reflect writes before the package of a type argument.
var importPathPattern = regexp.MustCompile(`[\w.~%-]+/`)

// comparedTypeName returns the name of the type that the interface v holds, or "" if it does not count.
// An any counts only for a struct without its own JSON, and never in a []any or a map[string]any: those
// are plain data, whose digest the clients in other languages share.
func comparedTypeName(v reflect.Value, isItem bool) string {
	if v.IsNil() {
		return ""
	}
	t := derefType(v.Elem().Type())
	if t.Name() == "" || v.Type().NumMethod() == 0 && (isItem || t.Kind() != reflect.Struct || hasCustomMarshaler(reflect.Zero(t))) {
		return ""
	}
	name := t.String()
	if strings.Contains(name, "/") {
		name = importPathPattern.ReplaceAllString(name, "")
	}
	return name
}

// typedField is a field of a struct that may hold an interface.
type typedField struct {
	index int
	step  string // its part of a path; "" if its own fields take its place in JSON
}

var (
	typedFields      sync.Map // from reflect.Type to []typedField
	interfaceHolders sync.Map // from reflect.Type to bool
)

func typedFieldsOf(t reflect.Type) (fields []typedField) {
	if known, ok := typedFields.Load(t); ok {
		return known.([]typedField)
	}
	for f := range t.Fields() {
		if !mayTypesCountIn(f) || !mayHoldInterface(f.Type) {
			continue
		}
		field := typedField{index: f.Index[0]}
		if name, inlined := jsonFieldName(f); !inlined {
			field.step = "." + strconv.Quote(name)
		}
		fields = append(fields, field)
	}
	typedFields.Store(t, fields)
	return fields
}

// mayTypesCountIn is false for a oneof of protobuf, because its JSON names the alternative.
func mayTypesCountIn(f reflect.StructField) bool {
	return (f.IsExported() || isEmbeddedStructOrPointer(f)) && f.Tag.Get("json") != "-" &&
		f.Tag.Get("onced") != "nowarn" && f.Tag.Get("protobuf_oneof") == "" && f.Type != reflect.TypeFor[context.Context]()
}

// mayHoldInterface reports whether an interface can have a part in the JSON of a value of type t.
func mayHoldInterface(t reflect.Type) bool {
	known, ok := interfaceHolders.Load(t)
	if !ok {
		known = reachesInterface(t, map[reflect.Type]bool{})
		interfaceHolders.Store(t, known)
	}
	return known.(bool)
}

func reachesInterface(t reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[t] || hasCustomMarshaler(reflect.Zero(t)) {
		return false
	}
	seen[t] = true
	switch kind := t.Kind(); {
	case kind == reflect.Pointer, hasItems(kind):
		return reachesInterface(t.Elem(), seen)
	case kind == reflect.Struct:
		for f := range t.Fields() {
			if mayTypesCountIn(f) && reachesInterface(f.Type, seen) {
				return true
			}
		}
	}
	return t.Kind() == reflect.Interface
}
