package main

import (
	"cmp"
	"fmt"
	"iter"
	"os"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// node is a part of the OpenAPI document. It keeps the order of the document. A part
// that is absent reads as empty.
type node struct{ yaml.Node }

func (n node) members() iter.Seq2[string, node] {
	return func(yield func(string, node) bool) {
		for i := 0; n.Kind == yaml.MappingNode && i < len(n.Content); i += 2 {
			if !yield(n.Content[i].Value, node{*n.Content[i+1]}) {
				return
			}
		}
	}
}

func (n node) at(keys ...string) node {
	if len(keys) == 0 {
		return n
	}
	for key, value := range n.members() {
		if key == keys[0] {
			return value.at(keys[1:]...)
		}
	}
	return node{}
}

func (n node) items() (items []node) {
	for _, item := range n.Content {
		items = append(items, node{*item})
	}
	return items
}

// values returns a scalar, or those of a list, without null.
func (n node) values() (values []string) {
	for _, item := range append(n.items(), n) {
		if item.Value != "" && item.Value != "null" {
			values = append(values, item.Value)
		}
	}
	return values
}

func (n node) description() string { return n.at("description").Value }

// api writes the page of an OpenAPI document.
type api struct {
	*page
	root node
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

	a := api{p, node{*document.Content[0]}}
	p.add("# Routes and members", "From [openapi.yaml](../../httpapi/openapi.yaml). [HTTP API](api.md) has examples, and\n"+
		"[Credentials](../security/access.md#credentials) the role that a call needs. A refusal is a [Problem](#problem).", "## Routes")
	for route, item := range a.root.at("paths").members() {
		for method, operation := range item.members() {
			if method != "parameters" {
				a.route(strings.ToUpper(method)+" "+route, operation)
			}
		}
	}

	p.add("## Headers")
	p.table("you send", "meaning")
	for _, parameter := range a.root.at("components", "parameters").members() {
		if parameter.at("in").Value == "header" {
			p.row(literal(parameter.at("name").Value), parameter.description())
		}
	}
	p.table("you get", "meaning")
	for name, header := range a.root.at("components", "headers").members() {
		p.row(literal(name), header.description())
	}

	p.add("## Types")
	for name, schema := range a.root.at("components", "schemas").members() {
		p.add("### "+name, schema.description())
		if len(schema.at("properties").Content) == 0 {
			p.add(a.typeOf(schema))
			continue
		}
		p.table("member", "type", "meaning")
		a.members("", schema)
	}
	return nil
}

// follow returns what n refers to, or n.
func (a api) follow(n node) node {
	if ref, ok := strings.CutPrefix(n.at("$ref").Value, "#/"); ok {
		return a.root.at(strings.Split(ref, "/")...)
	}
	return n
}

func (a api) route(title string, operation node) {
	a.add("### "+title, operation.at("summary").Value+". "+operation.description())
	a.table("part", "type", "meaning")
	for _, item := range operation.at("parameters").items() {
		parameter := a.follow(item)
		in := parameter.at("in").Value
		if in == "header" && item.at("$ref").Value != "" {
			continue // listed once, under Headers
		}
		a.row(in+" "+literal(parameter.at("name").Value)+required(parameter.at("required").Value == "true"),
			a.typeOf(parameter.at("schema")), parameter.description())
	}
	if body := a.follow(operation.at("requestBody")); len(body.Content) > 0 {
		a.row("body", a.contentOf(body), body.description())
	}
	for status, response := range operation.at("responses").members() {
		if response = a.follow(response); len(response.at("content", "application/problem+json").Content) == 0 {
			a.row("response "+status, a.contentOf(response), response.description())
		}
	}
}

func (a api) contentOf(body node) string {
	var kinds []string
	for kind, content := range body.at("content").members() {
		if kind == "application/json" {
			kind = a.typeOf(content.at("schema"))
		}
		kinds = append(kinds, kind)
	}
	return strings.Join(kinds, " or ")
}

// members writes a row for each member of an object, and of the unnamed objects in it.
func (a api) members(prefix string, schema node) {
	for name, member := range schema.at("properties").members() {
		a.row(literal(prefix+name)+required(slices.Contains(schema.at("required").values(), name)), a.typeOf(member), member.description())
		a.members(prefix+name+".", member)
		a.members(prefix+name+"[].", member.at("items"))
		a.members(prefix+name+".*.", member.at("additionalProperties"))
	}
}

func required(is bool) string {
	if is {
		return " (required)"
	}
	return ""
}

func (a api) typeOf(schema node) string {
	if ref := schema.at("$ref").Value; ref != "" {
		return fmt.Sprintf("[%s](#%s)", path.Base(ref), strings.ToLower(path.Base(ref)))
	}
	var choices []string
	for _, choice := range append(schema.at("anyOf").items(), schema.at("oneOf").items()...) {
		choices = append(choices, cmp.Or(a.typeOf(choice), "null"))
	}
	kind := cmp.Or(strings.Join(choices, " or "), literal(schema.at("enum").values()...), literal(schema.at("const").values()...),
		strings.Join(schema.at("type").values(), " or "))
	for _, inner := range []node{schema.at("items"), schema.at("additionalProperties")} {
		if len(inner.Content) > 0 {
			kind += " of " + a.typeOf(inner)
		}
	}
	for _, bound := range []string{"format", "pattern", "minimum", "maximum", "minLength", "maxLength", "minItems", "maxItems", "default"} {
		if v := schema.at(bound).Value; v != "" && (v != "0" || bound == "default") {
			kind += ", " + bound + " " + literal(v)
		}
	}
	return kind
}
