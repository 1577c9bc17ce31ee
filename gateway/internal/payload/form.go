package payload

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"io"
	"mime/multipart"
	"net/url"
	"slices"
	"strings"

	"github.com/onced/onced/idem"
)

// formFields has the fields of a form, without its files and empty fields. The JSON pointer
// /order/key finds a field order[key] or order.key, or key in a field order that holds JSON.
type formFields []formField

type formField struct{ name, value string }

// jsonBodyFields are the fields in which GraphQL uploads and webhooks send their JSON body.
var jsonBodyFields = []string{"operations", "payload"}

// ParseQueryParams returns the names and values in a query or form. It is as lenient as services
// are: url.ParseQuery drops fields that they accept.
func ParseQueryParams(query string) (all [][2]string) {
	for pair := range strings.SplitSeq(query, "&") {
		if name, value, _ := strings.Cut(pair, "="); pair != "" {
			all = append(all, [2]string{queryUnescapeOrKeep(name), queryUnescapeOrKeep(value)})
		}
	}
	return all
}

func queryUnescapeOrKeep(s string) string {
	if plain, err := url.QueryUnescape(s); err == nil {
		return plain
	}
	return s
}

func parseURLEncodedForm(body string) formFields {
	fields := formFields{}
	for _, p := range ParseQueryParams(body) {
		if p[1] != "" {
			fields = append(fields, formField{p[0], p[1]})
		}
	}
	return fields
}

func parseMultipartForm(body []byte, boundary string) (formFields, error) {
	fields := formFields{}
	parts := multipart.NewReader(bytes.NewReader(body), boundary)
	for {
		part, err := parts.NextPart()
		if err == io.EOF { // a cut form gives a wrapped EOF
			return fields, nil
		}
		var value []byte
		if err == nil && part.FileName() == "" {
			value, err = io.ReadAll(part)
		}
		if err != nil {
			return nil, errors.New("it is not valid multipart/form-data")
		}
		if len(value) > 0 {
			fields = append(fields, formField{part.FormName(), string(value)})
		}
	}
}

// splitNameIntoJSONPath returns the steps in a field's name. The empty index in calls[][key] becomes 0.
func (f formField) splitNameIntoJSONPath() []string {
	return strings.FieldsFunc(strings.ReplaceAll(f.name, "[]", "[0]"), func(r rune) bool {
		return r == '[' || r == ']' || r == '.'
	})
}

// pathInEmbeddedJSON returns the rest of path if it leads into JSON that the field holds.
func (f formField) pathInEmbeddedJSON(path []string) (rest []string, ok bool) {
	switch {
	case len(path) > 1 && f.name == path[0]:
		rest = path[1:]
	case slices.Contains(jsonBodyFields, f.name):
		rest = path
	}
	return rest, rest != nil && isJSONObjectOrArray([]byte(f.value))
}

// valueAtPointer returns the value that pointer points to, as JSON. Different values are refused,
// because services do not agree on which one counts.
func (fields formFields) valueAtPointer(pointer string) (found jsontext.Value, ok bool, refused *idem.Error) {
	path := SplitJSONPointer(pointer)
	for _, f := range fields {
		var v jsontext.Value
		if len(path) == 1 && f.name == path[0] || slices.Equal(f.splitNameIntoJSONPath(), path) {
			var err error
			if v, err = jsontext.AppendQuote(nil, f.value); err != nil {
				return nil, false, &idem.Error{
					Code:   idem.CodeKeyInvalid,
					Detail: "the form's value for " + pointer + " is not UTF-8",
				}
			}
		} else if rest, inside := f.pathInEmbeddedJSON(path); inside {
			if doc := jsontext.Value(f.value); doc.IsValid() {
				v, _ = LookupJSONPointer(doc, buildJSONPointer(rest))
			} else {
				return nil, false, newUnreadableBodyError(
					errors.New("the JSON in a form field has a name twice, or is not UTF-8"))
			}
		}

		if v == nil {
			continue
		}
		if found != nil && !bytes.Equal(found, v) {
			return nil, false, &idem.Error{
				Code:   idem.CodeKeyInvalid,
				Detail: "the form has different values for " + pointer + ": send one",
			}
		}
		found = v
	}
	return found, found != nil, nil
}

func buildJSONPointer(path []string) (p jsontext.Pointer) {
	for _, token := range path {
		p = p.AppendToken(token)
	}
	return p
}

// hasPathThroughArrays is Request.HasPointerThroughArrays for a form.
func (fields formFields) hasPathThroughArrays(path []string) bool {
	isIndex := func(step string) bool { return strings.Trim(step, "0123456789") == "" }
	return slices.ContainsFunc(fields, func(f formField) bool {
		if rest, inside := f.pathInEmbeddedJSON(path); inside {
			return jsonDocumentHasPath([]byte(f.value), rest)
		}
		return slices.Equal(slices.DeleteFunc(f.splitNameIntoJSONPath(), isIndex), path)
	})
}
