package httpapi

import (
	"fmt"
	"math"
	"path"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"
)

// openAPIObject is a part of the document as users get it. Package openapitest reads a stricter one.
type openAPIObject map[string]any

func (o openAPIObject) hasType(name string) bool {
	types, _ := o["type"].([]any)
	return o["type"] == name || slices.Contains(types, any(name))
}

// walkPublishedOpenAPI visits each object of each operation, in the file and in the served document.
// It follows references, so at is the whole way from the operation.
func walkPublishedOpenAPI(t *testing.T, visit func(at string, o openAPIObject)) {
	served := startTestServer(t).request("GET", "/openapi.json", "").wantStatus(200).raw
	for name, source := range map[string][]byte{"openapi.yaml": openAPISource, "openapi.json": []byte(served)} {
		var doc struct {
			Paths      any
			Components map[string]map[string]any
		}
		if err := yaml.Unmarshal(source, &doc); err != nil || doc.Paths == nil {
			t.Fatalf("%s has no paths: %v", name, err)
		}

		var walk func(at string, part any)
		walk = func(at string, part any) {
			switch part := part.(type) {
			case []any:
				for i, item := range part {
					walk(fmt.Sprint(at, " ", i), item)
				}
			case map[string]any:
				visit(at, part)
				if ref, ok := part["$ref"].(string); ok {
					walk(at+" "+path.Base(ref), doc.Components[path.Base(path.Dir(ref))][path.Base(ref)])
				}
				for key, member := range part {
					walk(at+" "+key, member)
				}
			}
		}
		walk(name, doc.Paths)
	}
}

// OpenAPI Generator's Java client throws at an unknown field, also if additionalProperties is absent.
func TestOpenAPIAllowsLaterFieldsOnlyInResponses(t *testing.T) {
	t.Parallel()
	walkPublishedOpenAPI(t, func(at string, o openAPIObject) {
		others, inResponse := o["additionalProperties"], strings.Contains(at, " responses ")
		switch {
		case inResponse && (others == false || others == nil && o["properties"] != nil):
			t.Errorf("%s: want additionalProperties: true, because a release may add a field", at)
		case !inResponse && others == true:
			t.Errorf("%s: allows unknown fields, which a node refuses", at)
		}
	})
}

// Generators read an integer without a format as 32 bits, and some drop the others in silence.
func TestOpenAPIHasInt64OnEveryIntegerThatCanBeLarge(t *testing.T) {
	t.Parallel()
	alwaysSmall := []string{"status", "voters", "reachable", "needed", "canLose", "level", "active", "possible", "stepSeconds"}
	walkPublishedOpenAPI(t, func(at string, o openAPIObject) {
		name := at[strings.LastIndex(at, " ")+1:]
		maximum, bounded := o["maximum"].(int)
		small := bounded && maximum <= math.MaxInt32 || slices.Contains(alwaysSmall, name)
		if o.hasType("integer") && !small && o["format"] != "int64" {
			t.Errorf("%s: want format: int64, or a maximum that fits 32 bits", at)
		}
	})
}

// Several generators make an empty class of a member with two types, which no caller can then set.
func TestOpenAPIGivesNoMemberTwoTypes(t *testing.T) {
	t.Parallel()
	walkPublishedOpenAPI(t, func(at string, o openAPIObject) {
		if types, _ := o["type"].([]any); len(types) > 2 || len(types) == 2 && !o.hasType("null") {
			t.Errorf("%s: types = %v, want one besides null", at, types)
		}
	})
}
