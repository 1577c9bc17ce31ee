package main

import (
	"cmp"
	"errors"
	"fmt"
	"go/ast"
	"reflect"
	"slices"
	"strings"
)

// writeSettings explains a key of the gateway's file by the comment of its field, or
// else by the help of the flag of the same name.
func writeSettings(p *page, commands []command, code source) error {
	p.add("# Settings",
		"A flag (`--node-id`) is also a variable (`ONCED_NODE_ID`) and a key of the TOML file that `--config` names\n"+
			"(`node-id = \"n1\"`). The flag wins over the variable, and the variable over the file. Each namespace also has a\n"+
			"[policy](../SEMANTICS.md#8-policy-and-presets).",
		"## Server")
	p.table("key", "meaning")
	for _, f := range flagsOf(commands, "server") {
		if f.name != "config" {
			p.row(literal(f.name), plain(f.usage))
		}
	}

	p.add("## Gateway", "The keys of a route stand in `[[routes]]`, or above the routes as the default for all. A list is an array in the\n"+
		"file, and comma-separated in a flag. [Gateways](../gateways.md) explains how to use them.")
	flags := flagsOf(commands, "gateway")
	p.table("key", "of a route", "flag", "meaning")
	keys := 0
	for _, declared := range find[*ast.TypeSpec](code["cmd/onced/internal/gatewayserver"]...) {
		for _, field := range find[*ast.Field](declared) {
			if field.Tag == nil {
				continue
			}
			key, _, _ := strings.Cut(reflect.StructTag(text(field.Tag)).Get("toml"), ",")
			if key == "" || key == "-" || key == "routes" {
				continue
			}
			meaning := cmp.Or(field.Doc.Text(), field.Comment.Text())
			i := slices.IndexFunc(flags, func(f flag) bool { return f.name == key })
			if i >= 0 {
				meaning = cmp.Or(meaning, flags[i].usage)
			}
			if meaning == "" {
				return fmt.Errorf("the gateway's key %s has no flag: explain it in a comment at its field of %s", key, declared.Name)
			}
			p.row(literal(key), yesNo(declared.Name.Name == "routeFile"), yesNo(i >= 0), plain(meaning))
			keys++
		}
	}
	if keys == 0 {
		return errors.New("cmd/onced/internal/gatewayserver declares no keys")
	}
	return nil
}

func yesNo(yes bool) string {
	if yes {
		return "yes"
	}
	return "no"
}
