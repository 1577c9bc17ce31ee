package main

import (
	"cmp"
	_ "embed"
	"fmt"
	"iter"
	"os"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// apiIntroduction is the Markdown before the routes. TestAPIPageCommandsPrintWhatItShows runs its examples
// from the generated page, so copy here what that test's -update has changed there.
//
//go:embed api_introduction.txt
var apiIntroduction string

// yamlNode is a part of the OpenAPI document. It keeps the order of the document. A part
// that is absent reads as empty.
type yamlNode struct{ yaml.Node }

func (n yamlNode) members() iter.Seq2[string, yamlNode] {
	return func(yield func(string, yamlNode) bool) {
		for i := 0; n.Kind == yaml.MappingNode && i < len(n.Content); i += 2 {
			if !yield(n.Content[i].Value, yamlNode{*n.Content[i+1]}) {
				return
			}
		}
	}
}

func (n yamlNode) at(keys ...string) yamlNode {
	if len(keys) == 0 {
		return n
	}
	for key, value := range n.members() {
		if key == keys[0] {
			return value.at(keys[1:]...)
		}
	}
	return yamlNode{}
}

func (n yamlNode) items() (items []yamlNode) {
	for _, item := range n.Content {
		items = append(items, yamlNode{*item})
	}
	return items
}

// values returns a scalar, or those of a list, without null.
func (n yamlNode) values() (values []string) {
	for _, item := range append(n.items(), n) {
		if item.Value != "" && item.Value != "null" {
			values = append(values, item.Value)
		}
	}
	return values
}

func (n yamlNode) description() string { return n.at("description").Value }

// apiWriter writes the page of an OpenAPI document.
type apiWriter struct {
	*page
	root yamlNode
}

func writeHTTP(p *page, file string) error {
	b, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	var document yaml.Node
	if err := yaml.Unmarshal(b, &document); err != nil {
		return err
	}
	if len(document.Content) == 0 {
		return fmt.Errorf("%s is empty", file)
	}

	a := apiWriter{p, yamlNode{*document.Content[0]}}
	p.add(apiIntroduction, "## Routes")
	for route, item := range a.root.at("paths").members() {
		for method, operation := range item.members() {
			if method != "parameters" {
				a.writeRoute(strings.ToUpper(method)+" "+route, operation)
			}
		}
	}

	p.add("## Headers")
	p.table("you send", "meaning")
	for _, parameter := range a.root.at("components", "parameters").members() {
		if parameter.at("in").Value == "header" {
			p.row(formatAsCode(parameter.at("name").Value), parameter.description())
		}
	}
	p.table("you get", "meaning")
	for name, header := range a.root.at("components", "headers").members() {
		p.row(formatAsCode(name), header.description())
	}

	p.add("## Types")
	for name, schema := range a.root.at("components", "schemas").members() {
		p.add("### "+name, schema.description())
		if len(schema.at("properties").Content) == 0 {
			p.add(a.typeOf(schema))
			continue
		}
		p.table("member", "type", "meaning")
		a.writeMembers("", schema)
	}
	return nil
}

// resolveRef returns what n refers to, or n.
func (a apiWriter) resolveRef(n yamlNode) yamlNode {
	if ref, ok := strings.CutPrefix(n.at("$ref").Value, "#/"); ok {
		return a.root.at(strings.Split(ref, "/")...)
	}
	return n
}

func (a apiWriter) writeRoute(title string, operation yamlNode) {
	a.add("### "+title, operation.at("summary").Value+". "+operation.description())
	a.table("part", "type", "meaning")
	for _, item := range operation.at("parameters").items() {
		parameter := a.resolveRef(item)
		in := parameter.at("in").Value
		if in == "header" && item.at("$ref").Value != "" {
			continue // listed once, under Headers
		}
		a.row(in+" "+formatAsCode(parameter.at("name").Value)+requiredSuffix(parameter.at("required").Value == "true"),
			a.typeOf(parameter.at("schema")), parameter.description())
	}
	if body := a.resolveRef(operation.at("requestBody")); len(body.Content) > 0 {
		a.row("body", a.contentOf(body), body.description())
	}
	for status, response := range operation.at("responses").members() {
		if response = a.resolveRef(response); len(response.at("content", "application/problem+json").Content) == 0 {
			a.row("response "+status, a.contentOf(response), response.description())
		}
	}
}

func (a apiWriter) contentOf(body yamlNode) string {
	var kinds []string
	for kind, content := range body.at("content").members() {
		if kind == "application/json" {
			kind = a.typeOf(content.at("schema"))
		}
		kinds = append(kinds, kind)
	}
	return strings.Join(kinds, " or ")
}

// writeMembers writes a row for each member of an object, and of the unnamed objects in it.
func (a apiWriter) writeMembers(prefix string, schema yamlNode) {
	for name, member := range schema.at("properties").members() {
		a.row(formatAsCode(prefix+name)+requiredSuffix(slices.Contains(schema.at("required").values(), name)),
			a.typeOf(member), member.description())
		a.writeMembers(prefix+name+".", member)
		a.writeMembers(prefix+name+"[].", member.at("items"))
		a.writeMembers(prefix+name+".*.", member.at("additionalProperties"))
	}
}

func requiredSuffix(is bool) string {
	if is {
		return " (required)"
	}
	return ""
}

func (a apiWriter) typeOf(schema yamlNode) string {
	if ref := schema.at("$ref").Value; ref != "" {
		return fmt.Sprintf("[%s](#%s)", path.Base(ref), strings.ToLower(path.Base(ref)))
	}
	var choices []string
	for _, choice := range append(schema.at("anyOf").items(), schema.at("oneOf").items()...) {
		choices = append(choices, cmp.Or(a.typeOf(choice), "null"))
	}
	kind := cmp.Or(strings.Join(choices, " or "), formatAsCode(schema.at("enum").values()...),
		formatAsCode(schema.at("const").values()...),
		strings.Join(schema.at("type").values(), " or "))
	for _, inner := range []yamlNode{schema.at("items"), schema.at("additionalProperties")} {
		if len(inner.Content) > 0 {
			kind += " of " + a.typeOf(inner)
		}
	}
	for _, bound := range []string{
		"format", "pattern", "minimum", "maximum", "minLength", "maxLength", "minItems", "maxItems", "default",
	} {
		if v := schema.at(bound).Value; v != "" && (v != "0" || bound == "default") {
			kind += ", " + bound + " " + formatAsCode(v)
		}
	}
	return kind
}
