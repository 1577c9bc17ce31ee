package client

import (
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/subsets"
)

// zeroRequestFields is the JSON of a request, and the fields of its structs that have their zero value.
// An earlier version of the program may have lacked those. Entries of maps always count.
type zeroRequestFields struct {
	tree   any // objects and arrays as far as they were searched, and jsontext.Value below
	size   int
	fields []*zeroRequestField
	added  []string // the only fields that count; nil: all
}

// zeroRequestField is one field of one type, with the objects in which it is zero.
type zeroRequestField struct {
	owner   reflect.Type
	name    string
	zero    any
	objects []map[string]any
}

func findZeroRequestFields(request any, encoded jsontext.Value, added []string) *zeroRequestFields {
	z := &zeroRequestFields{added: added}
	if added == nil || len(added) > 0 {
		z.tree, z.size = z.collectInValue(reflect.ValueOf(request), encoded), len(encoded)
	}
	return z
}

// findOmissionsMatchingDigest returns the names of the zero fields without which the digest of the
// request's JSON matches, or nil.
func (z *zeroRequestFields) findOmissionsMatchingDigest(matches func(jsonDigest string) bool) (names []string) {
	for set := range subsets.Of(len(z.fields), z.size) {
		if !matches(z.requestDigestWithoutFields(set)) {
			continue
		}
		for _, i := range set {
			names = append(names, z.fields[i].name)
		}
		slices.Sort(names)
		return slices.Compact(names)
	}
	return nil
}

func (z *zeroRequestFields) requestDigestWithoutFields(set []int) string {
	for _, i := range set {
		for _, object := range z.fields[i].objects {
			delete(object, z.fields[i].name)
		}
	}
	encoded, _ := json.Marshal(z.tree, encoding) // it was JSON before
	for _, i := range set {
		z.fields[i].restoreInJSON()
	}
	digest, _ := idem.Digest(encoded)
	return digest
}

func (f *zeroRequestField) restoreInJSON() {
	for _, object := range f.objects {
		object[f.name] = f.zero
	}
}

// collectInValue returns the JSON tree of v, whose encoding is encoded, and adds its zero fields to
// z.
func (z *zeroRequestFields) collectInValue(v reflect.Value, encoded jsontext.Value) any {
	if !v.IsValid() || hasCustomMarshaler(v) {
		return encoded
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		return z.collectInValue(v.Elem(), encoded)
	case reflect.Slice, reflect.Array:
		var items []jsontext.Value
		if json.Unmarshal(encoded, &items) != nil || len(items) != v.Len() || len(items) == 0 {
			return encoded
		}
		array := make([]any, len(items))
		for i, item := range items {
			array[i] = z.collectInValue(v.Index(i), item)
		}
		return array
	case reflect.Map, reflect.Struct:
		return z.collectInObject(v, encoded)
	}
	return encoded
}

func (z *zeroRequestFields) collectInObject(v reflect.Value, encoded jsontext.Value) any {
	var members map[string]jsontext.Value
	if json.Unmarshal(encoded, &members) != nil || len(members) == 0 {
		return encoded
	}

	object := make(map[string]any, len(members))
	for name, member := range members {
		object[name] = member
	}

	sources := listFieldsOrMapEntries(v)
	uses := map[string]int{}
	for _, s := range sources {
		uses[s.name]++
	}

	for _, s := range sources {
		member, written := members[s.name]
		if !written || uses[s.name] > 1 { // one embedded field hides another
			continue
		}
		object[s.name] = z.collectInValue(s.value, member)
		if s.owner != nil && s.value.IsZero() && z.mayBeAddedByDeploy(s) {
			z.addField(s, object)
		}
	}
	return object
}

func (z *zeroRequestFields) mayBeAddedByDeploy(s jsonMemberSource) bool {
	return z.added == nil || slices.Contains(z.added, s.name) || slices.Contains(z.added, s.field)
}

func (z *zeroRequestFields) addField(s jsonMemberSource, object map[string]any) {
	i := slices.IndexFunc(z.fields, func(f *zeroRequestField) bool { return f.owner == s.owner && f.name == s.name })
	if i < 0 {
		i = len(z.fields)
		z.fields = append(z.fields, &zeroRequestField{owner: s.owner, name: s.name, zero: object[s.name]})
	}
	z.fields[i].objects = append(z.fields[i].objects, object)
}

// jsonMemberSource is the value that a member of a JSON object comes from.
type jsonMemberSource struct {
	owner reflect.Type // the struct; nil for the entry of a map
	name  string       // in JSON
	field string       // the name in Go
	value reflect.Value
}

// listFieldsOrMapEntries lists the entries of a map, or the fields of a struct and of those that it embeds.
func listFieldsOrMapEntries(v reflect.Value) (sources []jsonMemberSource) {
	if v.Kind() == reflect.Map {
		for key, entry := range v.Seq2() {
			sources = append(sources, jsonMemberSource{name: fmt.Sprint(key), value: entry})
		}
		return sources
	}
	for i := range v.NumField() {
		f := v.Type().Field(i)
		name, inlined := jsonFieldName(f)
		inner := reflect.Indirect(v.Field(i))
		switch {
		case f.Tag.Get("json") == "-":
		case inlined && (inner.Kind() == reflect.Struct || inner.Kind() == reflect.Map):
			sources = append(sources, listFieldsOrMapEntries(inner)...)
		case f.IsExported():
			sources = append(sources, jsonMemberSource{v.Type(), name, f.Name, v.Field(i)})
		}
	}
	return sources
}

// jsonFieldName returns the name of a field in JSON. inlined means that its own fields take its place.
func jsonFieldName(f reflect.StructField) (name string, inlined bool) {
	name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
	inlined = f.Anonymous && name == "" || slices.Contains(strings.Split(options, ","), "inline")
	return cmp.Or(strings.Trim(name, "'"), f.Name), inlined
}
