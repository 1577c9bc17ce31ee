package client

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
)

// refuseUnhashedFields returns an error if a part of a request is hidden from its JSON, so that it
// could be taken for another request. The digest cannot just cover that part, because it may well
// change between two tries.
func refuseUnhashedFields(request any) error {
	if isPlainJSON(request) {
		return nil
	}
	var s unhashedFieldFinder
	part := s.find(reflect.ValueOf(request), 0)
	if part == "" {
		return nil
	}
	return newInvalidRequestError(fmt.Sprintf("a part of the %T is not compared, so a request that differs only there "+
		"would get the first one's outcome: request%s. If it does not tell requests apart, tag its field, or a field that "+
		"holds it, `onced:\"nowarn\"`. Otherwise write it in the request's JSON; retries of earlier calls then get a conflict",
		request, part))
}

// maxSearchDepth is beyond the depth of any request's JSON, so only a cycle reaches it.
const maxSearchDepth = 256

// unhashedFieldFinder finds a part of a request that is not in its JSON, and so not in its digest.
type unhashedFieldFinder struct {
	cyclic bool
	owners []reflect.Value // the structs around the current value
}

// find returns the path from v to the first hidden part and why it is hidden, or "". It names
// fields and types, never values.
func (u *unhashedFieldFinder) find(v reflect.Value, depth int) string {
	u.cyclic = u.cyclic || depth > maxSearchDepth
	if !v.IsValid() || u.cyclic {
		return ""
	}
	t := typeJSONOmissionsOf(v.Type())
	switch kind := v.Kind(); {
	case t.hidesNothing, isPlainJSONObject(v):
	case t.marshaler != nil:
		if v.CanInterface() {
			return t.marshaler.find(v)
		}
	case kind == reflect.Pointer, kind == reflect.Interface:
		return u.find(v.Elem(), depth+1)
	case kind == reflect.Struct:
		return u.findInFields(v, t, depth)
	case kind == reflect.Slice, kind == reflect.Array, kind == reflect.Map:
		for key, item := range v.Seq2() {
			if t.keyMarshaler != nil && key.CanInterface() && t.keyMarshaler.find(key) != "" {
				return " has keys that are masked by the method that writes them"
			}
			if part := u.find(item, depth+1); part != "" {
				return "[]" + part
			}
		}
	}
	return ""
}

func (u *unhashedFieldFinder) findInFields(v reflect.Value, t *typeJSONOmissions, depth int) string {
	u.owners = append(u.owners, v)
	defer func() { u.owners = u.owners[:len(u.owners)-1] }()

	for _, f := range t.hidden {
		if !u.isBackReference(v.Field(f.index)) {
			return "." + f.name + " " + f.reason
		}
	}
	for _, f := range t.shadowed {
		if field, err := v.FieldByIndexErr(f.index); err == nil && !isEmpty(field) {
			return f.path + " has the JSON name of another field"
		}
	}
	for _, f := range t.fields {
		if part := u.find(v.Field(f.index), depth+1); part != "" {
			return "." + f.name + part
		}
	}
	return ""
}

// isBackReference reports whether field points to a struct around it, as an item does to its order,
// or is a nil pointer of such a type. The JSON has all that it leads to.
func (u *unhashedFieldFinder) isBackReference(field reflect.Value) bool {
	return field.Kind() == reflect.Pointer && slices.ContainsFunc(u.owners, func(owner reflect.Value) bool {
		switch {
		case owner.Type() != field.Type().Elem():
			return false
		case field.IsNil(), owner.CanAddr() && owner.Addr().UnsafePointer() == field.UnsafePointer():
			return true
		}
		// A struct that was passed by value is a copy of the one that its items point to.
		return owner.CanInterface() && field.CanInterface() &&
			reflect.DeepEqual(owner.Interface(), field.Elem().Interface())
	})
}

// typeJSONOmissions says which parts of a type its JSON may hide. It is computed once for each type.
type typeJSONOmissions struct {
	hidesNothing bool            // no value of the type hides anything
	marshaler    *marshalerCheck // if a method makes its JSON
	keyMarshaler *marshalerCheck // if a method writes the keys of a map
	hidden       []hiddenField
	shadowed     []jsonNamedField
	fields       []possiblyOmittedField
}

// hiddenField is a field that the JSON of its struct never has.
type hiddenField struct {
	index        int
	name, reason string
}

// possiblyOmittedField is a field of a struct that may hide something.
type possiblyOmittedField struct {
	index int
	name  string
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

	omissions := &typeJSONOmissions{}
	switch kind := t.Kind(); {
	case hasCustomMarshaler(reflect.Zero(t)):
		omissions.marshaler = newMarshalerCheck(t)
		omissions.hidesNothing = omissions.marshaler == nil
	case kind == reflect.Struct:
		omissions.inspectStructFields(t, open)
	case kind == reflect.Pointer, kind == reflect.Slice, kind == reflect.Array, kind == reflect.Map:
		if kind == reflect.Map {
			omissions.keyMarshaler = buildTypeJSONOmissions(t.Key(), open).marshaler
		}
		omissions.hidesNothing = buildTypeJSONOmissions(t.Elem(), open).hidesNothing && omissions.keyMarshaler == nil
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
		switch {
		case isNonDataField(f):
		case f.Tag.Get("json") == "-":
			o.hidden = append(o.hidden, hiddenField{i, f.Name, `has the tag json:"-"`})
		case f.IsExported(), isEmbeddedStructOrPointer(f):
			if !buildTypeJSONOmissions(f.Type, open).hidesNothing {
				o.fields = append(o.fields, possiblyOmittedField{index: i, name: f.Name})
			}
		case !isProtobuf(t):
			o.hidden = append(o.hidden, hiddenField{i, f.Name, "is not exported"})
		}
	}
	o.shadowed = findShadowedFields(t)
	o.hidesNothing = len(o.hidden) == 0 && len(o.shadowed) == 0 && len(o.fields) == 0
}

// isNonDataField reports whether a field cannot tell two requests apart, or is tagged so.
func isNonDataField(f reflect.StructField) bool {
	return f.Tag.Get("onced") == "nowarn" || f.Name == "_" || f.Type.Size() == 0 || isSyncPackageType(f.Type) ||
		f.Type.Kind() == reflect.Func || f.Type.Kind() == reflect.Chan || isToolType(derefType(f.Type)) ||
		strings.HasPrefix(f.Name, "XXX_") // of older protobuf messages
}

// isToolType reports whether t is something to work with, such as a logger or a connection.
func isToolType(t reflect.Type) bool {
	if t.Kind() == reflect.Interface && (t.Implements(reflect.TypeFor[context.Context]()) || strings.HasSuffix(t.Name(), "Logger")) {
		return true
	}
	return t.Name() == "Logger" || t == reflect.TypeFor[Client]() || slices.Contains(toolTypeNames, t.String())
}

var toolTypeNames = []string{
	"zap.SugaredLogger", "logrus.Entry", "trace.Tracer", "trace.Span", "gin.Context", "http.Client",
	"sql.DB", "sql.Tx", "sql.Conn", "pgx.Conn", "pgx.Tx", "pgxpool.Pool", "gorm.DB",
}

func isSyncPackageType(t reflect.Type) bool { return derefType(t).PkgPath() == "sync" }

func derefType(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}

// jsonNamedField is a field of a struct, or of one that it embeds.
type jsonNamedField struct {
	index  []int
	path   string
	name   string // in JSON
	tagged bool   // the name is from a tag
}

// findShadowedFields returns the fields that the JSON of a struct lacks because another has their name.
func findShadowedFields(t reflect.Type) (shadowed []jsonNamedField) {
	fields := listJSONNamedFields(t, jsonNamedField{}, map[reflect.Type]bool{})
	for _, f := range fields {
		if slices.ContainsFunc(fields, func(other jsonNamedField) bool {
			return other.name == f.name && other.path != f.path &&
				(len(other.index) < len(f.index) || len(other.index) == len(f.index) && (other.tagged || !f.tagged))
		}) {
			shadowed = append(shadowed, f)
		}
	}
	return shadowed
}

func listJSONNamedFields(t reflect.Type, parent jsonNamedField, open map[reflect.Type]bool) (fields []jsonNamedField) {
	open[t] = true
	defer delete(open, t)
	for f := range t.Fields() {
		tag := f.Tag.Get("json")
		name, inlined := jsonFieldName(f)
		field := jsonNamedField{slices.Concat(parent.index, f.Index), parent.path + "." + f.Name, name, tag != "" && tag[0] != ','}
		switch inner := derefType(f.Type); {
		case tag == "-", isNonDataField(f), inlined && open[inner]:
		case inlined && inner.Kind() == reflect.Struct:
			fields = append(fields, listJSONNamedFields(inner, field, open)...)
		case f.IsExported():
			fields = append(fields, field)
		}
	}
	return fields
}
