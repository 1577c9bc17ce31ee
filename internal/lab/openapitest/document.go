package openapitest

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v4"
)

// This file reads as much of OpenAPI 3.1 as onced uses, and leaves the schemas to a library.
// kin-openapi would do both, but its line in go.mod would raise its version for everyone who
// imports the client, and break their generated code.

// Document is an OpenAPI document with its references resolved.
type Document struct {
	Operations map[Route]*Operation
	Schemas    map[string]*Schema // the named ones
}

// Route is a method in capitals, and the template of a path.
type Route struct{ Method, Path string }

// Operation describes the calls of a route.
type Operation struct {
	ID         string               `json:"operationId"`
	Parameters []*Parameter         `json:"parameters"` // with those of its path
	Body       *Body                `json:"requestBody"`
	Responses  map[string]*Response `json:"responses"` // by status, or "default"
}

// Parameter describes a value in the path, in the query, or in a header of either direction.
type Parameter struct {
	Ref        string         `json:"$ref"`
	Name       string         `json:"name"`
	In         string         `json:"in"`
	Required   bool           `json:"required"`
	AllowEmpty bool           `json:"allowEmptyValue"`
	Schema     *Schema        `json:"schema"`
	Example    jsontext.Value `json:"example"`
}

// Body describes the body of a request.
type Body struct {
	Required bool    `json:"required"`
	Content  Content `json:"content"`
}

// Response describes one response of an operation.
type Response struct {
	Ref     string                `json:"$ref"`
	Headers map[string]*Parameter `json:"headers"`
	Content Content               `json:"content"`
}

// Content has the forms of a body, by media type.
type Content map[string]struct {
	Schema  *Schema        `json:"schema"`
	Example jsontext.Value `json:"example"`
}

// Schema is a compiled JSON Schema.
type Schema struct{ *jsonschema.Schema }

// Read parses a document, YAML or JSON. It takes "additionalProperties: true" for false: that
// allows the fields of later releases, while this release must describe all that it sends.
func Read(source []byte) (*Document, error) {
	var tree any
	if err := yaml.Unmarshal(source, &tree); err != nil {
		return nil, err
	}
	text, err := json.Marshal(tree)
	if err != nil {
		return nil, err
	}
	text = bytes.ReplaceAll(text, []byte(`"additionalProperties":true`), []byte(`"additionalProperties":false`))

	compiling, err := schemaCompilerOption(text)
	if err != nil {
		return nil, err
	}
	var raw struct {
		Paths      map[string]map[string]jsontext.Value `json:"paths"`
		Components components                           `json:"components"`
	}
	if err := json.Unmarshal(text, &raw, compiling); err != nil {
		return nil, err
	}

	doc := &Document{Operations: map[Route]*Operation{}, Schemas: raw.Components.Schemas}
	for template, item := range raw.Paths {
		var shared []*Parameter
		if list, ok := item["parameters"]; ok {
			err = json.Unmarshal(list, &shared, compiling)
			delete(item, "parameters")
		}
		for method, value := range item {
			op := &Operation{}
			err = errors.Join(err, json.Unmarshal(value, op, compiling))
			op.Parameters = slices.Concat(shared, op.Parameters)
			err = errors.Join(err, raw.Components.resolve(op))
			doc.Operations[Route{strings.ToUpper(method), template}] = op
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", template, err)
		}
	}
	return doc, nil
}

// schemaCompilerOption returns the option that compiles each Schema of a document while it is
// decoded.
func schemaCompilerOption(document []byte) (json.Options, error) {
	const base = "file:///openapi/"
	compiler := jsonschema.NewCompiler()
	compiler.AssertFormat()
	add := func(name string, text []byte) error {
		value, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
		if err != nil {
			return err
		}
		return compiler.AddResource(base+name, value)
	}
	count := 0
	compile := func(text []byte, s *Schema) (err error) {
		count++
		name := strconv.Itoa(count)
		if err := add(name, bytes.ReplaceAll(text, []byte(`"#/components/`), []byte(`"document#/components/`))); err != nil {
			return err
		}
		s.Schema, err = compiler.Compile(base + name)
		return err
	}
	return json.WithUnmarshalers(json.UnmarshalFunc(compile)), add("document", document)
}

type components struct {
	Parameters map[string]*Parameter `json:"parameters"`
	Headers    map[string]*Parameter `json:"headers"`
	Responses  map[string]*Response  `json:"responses"`
	Schemas    map[string]*Schema    `json:"schemas"`
}

// resolve replaces each reference in op by its target.
func (c components) resolve(op *Operation) (err error) {
	for i, p := range op.Parameters {
		if op.Parameters[i], err = resolveRef(p, p.Ref, c.Parameters); err != nil {
			return err
		}
	}
	for status, r := range op.Responses {
		if r, err = resolveRef(r, r.Ref, c.Responses); err != nil {
			return err
		}
		op.Responses[status] = r
		for name, h := range r.Headers {
			if r.Headers[name], err = resolveRef(h, h.Ref, c.Headers); err != nil {
				return err
			}
		}
	}
	return nil
}

func resolveRef[T any](object *T, ref string, named map[string]*T) (*T, error) {
	if ref == "" {
		return object, nil
	}
	if target := named[path.Base(ref)]; target != nil {
		return target, nil
	}
	return nil, fmt.Errorf("there is no %s", ref)
}

// CheckExamples returns the examples that do not fit their schemas.
func (d *Document) CheckExamples() error {
	var faults []error
	for route, op := range d.Operations {
		check := func(s *Schema, example jsontext.Value) {
			if err := s.checkJSON(example); example != nil && err != nil {
				faults = append(faults, fmt.Errorf("%s: %w", route, err))
			}
		}

		parameters := slices.Clone(op.Parameters)
		var bodies []Content
		if op.Body != nil {
			bodies = append(bodies, op.Body.Content)
		}
		for _, r := range op.Responses {
			parameters = slices.AppendSeq(parameters, maps.Values(r.Headers))
			bodies = append(bodies, r.Content)
		}

		for _, p := range parameters {
			check(p.Schema, p.Example)
		}
		for _, content := range bodies {
			for _, form := range content {
				check(form.Schema, form.Example)
			}
		}
	}
	return errors.Join(faults...)
}
