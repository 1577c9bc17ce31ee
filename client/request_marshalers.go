package client

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
)

// marshalerCheck finds what the method that writes a type's JSON leaves out or masks. A finding
// refuses the call, so each rule asks for evidence: a method that only reformats its value must pass.
type marshalerCheck struct {
	fields    []*probedField
	embedded  []int  // the embedded fields whose method the struct may have, if fields cannot be probed
	holdsText bool   // a value may hold a secret text
	blank     []byte // the JSON of the zero value, if that looks like a mask
}

// probedField is a field that the method of its struct may leave out.
type probedField struct {
	index   int
	written atomic.Bool // the method was seen to write it
}

// newMarshalerCheck returns nil if there is nothing to check in the values of t.
func newMarshalerCheck(t reflect.Type) *marshalerCheck {
	isStruct := t.Kind() == reflect.Struct
	if t == reflect.TypeFor[jsontext.Value]() || t.PkgPath() == "encoding/json" || isStruct && hasLock(t) {
		return nil // raw JSON hides nothing, and a struct with a lock must not be read or copied
	}
	m := &marshalerCheck{holdsText: mayHoldText(t, map[reflect.Type]bool{})}
	if isStruct {
		m.listFields(t)
	}

	zero := marshalOrNil(reflect.Zero(t))
	if isBlankJSON(zero) && m.holdsText && (!isStruct || t.NumField() == 1) ||
		!isBlankJSON(zero) && bytes.HasPrefix(zero, []byte(`"`)) && maskPattern.Match(zero) {
		m.blank = zero
	}
	if !m.holdsText && m.blank == nil && m.fields == nil && m.embedded == nil {
		return nil
	}
	return m
}

// listFields probes no field of a struct with private state, because such a one must not be copied.
func (m *marshalerCheck) listFields(t reflect.Type) {
	private := false
	for f := range t.Fields() {
		private = private || !f.IsExported()
		if !isNonDataField(f) {
			m.fields = append(m.fields, &probedField{index: f.Index[0]})
		}
		if f.Anonymous && f.IsExported() && hasCustomMarshaler(reflect.Zero(derefType(f.Type))) {
			m.embedded = append(m.embedded, f.Index[0])
		}
	}
	if private {
		m.fields = nil
	} else {
		m.embedded = nil
	}
}

// find returns the path from v to a part that its method hides, and how it is hidden, or "".
func (m *marshalerCheck) find(v reflect.Value) string {
	if isEmpty(v) {
		return ""
	}
	if part := m.findLeftOut(v); part != "" {
		return part + " is left out by the method that writes its struct"
	}
	if part, masked := m.findMasked(v); masked {
		return part + " is masked by the method that writes it"
	}
	return ""
}

// findLeftOut checks a field only until one of its values was seen in the JSON.
func (m *marshalerCheck) findLeftOut(v reflect.Value) string {
	for _, f := range m.fields {
		if f.written.Load() || lacksContent(v.Field(f.index)) {
			continue
		}
		whole := marshalOrNil(v)
		if v.NumField() > 1 && isBlankJSON(whole) { // a nullable value that is not valid
			return ""
		}
		if !marshalerUsesField(v, f.index, whole) && !isOverruledByAnotherField(v, f.index) {
			return "." + v.Type().Field(f.index).Name
		}
		f.written.Store(true)
	}

	for _, i := range m.embedded {
		for f, field := range v.Fields() {
			if f.Index[0] != i && !isNonDataField(f) && field.Kind() != reflect.Bool && !lacksContent(field) && haveSameJSON(v, v.Field(i)) {
				return "." + f.Name
			}
		}
	}
	return ""
}

// isOverruledByAnotherField reports whether a field is written once another is cleared, as the day of a
// date is that also has a flag for infinity.
func isOverruledByAnotherField(v reflect.Value, index int) bool {
	other := reflect.New(v.Type()).Elem()
	for i := range v.NumField() {
		other.Set(v)
		if other.Field(i).SetZero(); i != index && marshalerUsesField(other, index, marshalOrNil(other)) {
			return true
		}
	}
	return false
}

func lacksContent(v reflect.Value) bool {
	return isEmpty(v) || v.Kind() == reflect.Pointer && v.Elem().IsZero()
}

// marshalerUsesField reports whether the JSON of a struct differs from whole when a field is cleared
// or altered. Clearing alone would miss a field that has the method's default.
func marshalerUsesField(v reflect.Value, index int, whole []byte) bool {
	other := reflect.New(v.Type()).Elem()
	other.Set(v)
	was, field := v.Field(index), other.Field(index)
	if field.SetZero(); !bytes.Equal(marshalOrNil(other), whole) {
		return true
	}

	if was.Kind() == reflect.Pointer {
		field.Set(reflect.New(was.Type().Elem()))
		was, field = was.Elem(), field.Elem()
	}
	switch {
	case was.Kind() == reflect.String:
		field.SetString(was.String() + "1")
	case was.CanInt():
		field.SetInt(was.Int() + 1)
	case was.CanUint():
		field.SetUint(was.Uint() + 1)
	case was.CanFloat():
		field.SetFloat(was.Float() + 1)
	}
	return !bytes.Equal(marshalOrNil(other), whole)
}

var (
	// certainMaskPattern matches a JSON string that no encoding of content yields.
	certainMaskPattern = regexp.MustCompile(`\*\*\*|••|^x{4,}$|^\W?redacted\W?$|^[\[<(](hidden|masked|secret|filtered)[\]>)]$`)
	maskHints          = []string{"**", "••", "xxx", "redacted", "hidden", "masked", "secret", "filtered"}
)

// findMasked reports whether the JSON of v has a mask in place of its content, and in which field.
func (m *marshalerCheck) findMasked(v reflect.Value) (part string, masked bool) {
	if !m.holdsText && m.blank == nil {
		return "", false
	}
	b := marshalOrNil(v)
	constant, lower := b != nil && bytes.Equal(b, m.blank), strings.ToLower(string(b))
	if !constant && !slices.ContainsFunc(maskHints, func(hint string) bool { return strings.Contains(lower, hint) }) {
		return "", false
	}

	var own heldTexts
	own.collect(v, "", 0)
	written := listJSONStrings(b)
	var shown strings.Builder // without masks, in which a short secret could be found
	for _, s := range written {
		if !constant {
			shown.WriteString(certainMaskPattern.ReplaceAllString(s, "") + "\n")
		}
	}
	missing := slices.IndexFunc(own.texts, func(t heldText) bool {
		return !strings.Contains(shown.String(), t.text) && !slices.Contains(written, t.text)
	})
	switch {
	case own.hasNamedField: // the mask may be that field's
		return "", false
	case missing < 0:
		return "", constant && own.texts == nil && !isBlankJSON(b)
	case constant, v.Kind() == reflect.String && ignoresSomeCharacter(v, b):
		return own.texts[missing].path, true
	}
	return own.texts[missing].path, slices.ContainsFunc(written, func(s string) bool {
		mask := certainMaskPattern.FindString(s)
		return mask != "" && !slices.ContainsFunc(own.texts, func(t heldText) bool { return strings.Contains(t.text, mask) })
	})
}

// ignoresSomeCharacter reports whether a string has the JSON b with another first or middle character too.
func ignoresSomeCharacter(v reflect.Value, b []byte) bool {
	return slices.ContainsFunc([]int{0, v.Len() / 2}, func(i int) bool {
		text := []byte(v.String())
		text[i] ^= 1
		return bytes.Equal(marshalOrNil(reflect.ValueOf(string(text)).Convert(v.Type())), b)
	})
}

// heldTexts are the strings and bytes in a value, private ones too, in lower case.
type heldTexts struct {
	texts         []heldText
	hasNamedField bool // a field is tagged onced:"nowarn"
}

type heldText struct{ path, text string }

// maxTextDepth ends the search for texts, which may meet cycles.
const maxTextDepth = 8

func (h *heldTexts) collect(v reflect.Value, path string, depth int) {
	switch kind := v.Kind(); {
	case !v.IsValid(), depth > maxTextDepth, isOpaqueType(v.Type()):
	case kind == reflect.String:
		h.add(path, v.String())
	case kind == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8:
		h.add(path, string(v.Bytes()))
	case kind == reflect.Pointer, kind == reflect.Interface:
		h.collect(v.Elem(), path, depth+1)
	case kind == reflect.Struct:
		for f, field := range v.Fields() {
			h.hasNamedField = h.hasNamedField || f.Tag.Get("onced") == "nowarn"
			if !isNonDataField(f) {
				h.collect(field, path+"."+f.Name, depth+1)
			}
		}
	case hasItems(kind):
		for _, item := range v.Seq2() {
			h.collect(item, path+"[]", depth+1)
		}
	}
}

func (h *heldTexts) add(path, text string) {
	if text = strings.ToLower(strings.TrimSpace(text)); text != "" {
		h.texts = append(h.texts, heldText{path, text})
	}
}

func mayHoldText(t reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[t] || isOpaqueType(t) {
		return false
	}
	seen[t] = true
	switch kind := t.Kind(); {
	case kind == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		return true
	case kind == reflect.Pointer, hasItems(kind):
		return mayHoldText(t.Elem(), seen)
	case kind == reflect.Struct:
		for f := range t.Fields() {
			if !isNonDataField(f) && mayHoldText(f.Type, seen) {
				return true
			}
		}
	}
	return t.Kind() == reflect.String || t.Kind() == reflect.Interface
}

// isOpaqueType reports whether the texts in t are no content, as the name of a time zone is, or may be
// written by other goroutines.
func isOpaqueType(t reflect.Type) bool {
	return t.PkgPath() == "time" || t.PkgPath() == "sync/atomic" || t.Kind() == reflect.Struct && hasLock(t)
}

// listJSONStrings returns the strings in b that are no member names, in lower case.
func listJSONStrings(b []byte) (texts []string) {
	for dec := jsontext.NewDecoder(bytes.NewReader(b)); ; {
		token, err := dec.ReadToken()
		if err != nil {
			return texts
		}
		if kind, n := dec.StackIndex(dec.StackDepth()); token.Kind() == '"' && (kind != '{' || n%2 == 0) {
			texts = append(texts, strings.ToLower(token.String()))
		}
	}
}

func isBlankJSON(b []byte) bool { return string(b) == "null" || string(b) == `""` }

// marshalOrNil returns nil if the method fails or panics, as it may for a value that no program makes.
func marshalOrNil(v reflect.Value) []byte {
	defer func() { _ = recover() }()
	b, err := json.Marshal(v.Interface(), encoding)
	if err != nil {
		return nil
	}
	return b
}
