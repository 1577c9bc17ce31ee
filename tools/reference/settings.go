package main

import (
	"errors"
	"fmt"
	"go/ast"
	"slices"
)

// writeSettings explains a key of the gateway's file by the help of its flag, or else by
// the usage in its row.
func writeSettings(p *page, commands []command, code sourceFiles) error {
	p.add("# Settings",
		"A flag (`--node-id`) is also a variable (`ONCED_NODE_ID`) and a key of the TOML file that `--config` names\n"+
			"(`node-id = \"n1\"`). The flag wins over the variable, and the variable over the file. Each namespace also has a\n"+
			"[policy](semantics.md#8-policy-and-presets).",
		"## Server")
	p.table("key", "meaning")
	for _, f := range flagsOf(commands, "server") {
		if f.name != "config" {
			p.row(formatAsCode(f.name), escapeMarkdown(f.usage))
		}
	}

	p.add("## Gateway", "The keys of a route stand in `[[routes]]`, or above the routes as the default for all. "+
		"A list is an array in the\n"+
		"file, and comma-separated in a flag. [Gateways](../gateway/start.md) explains how to use them.")
	flags := flagsOf(commands, "gateway")
	p.table("key", "of a route", "flag", "meaning")
	rows := optionRows(code["cmd/onced/internal/gatewayserver"])
	if len(rows) == 0 {
		return errors.New("cmd/onced/internal/gatewayserver has no table of options")
	}
	for _, row := range rows {
		key := stringValue(row["key"])
		if row["usage"] == nil {
			return fmt.Errorf("the gateway's option %s has no usage", key)
		}
		meaning := stringValue(row["usage"])
		i := slices.IndexFunc(flags, func(f flag) bool { return f.name == key })
		if i >= 0 {
			meaning = flags[i].usage // it has the default too
		}
		p.row(formatAsCode(key), yesNo(row["route"] != nil), yesNo(i >= 0), escapeMarkdown(meaning))
	}
	return nil
}

// optionRows returns the fields of each row of the variable options.
func optionRows(files []*ast.File) (rows []map[string]ast.Expr) {
	for _, declared := range findNodes[*ast.ValueSpec](files...) {
		if declared.Names[0].Name != "options" {
			continue
		}
		for _, element := range findNodes[*ast.CompositeLit](declared)[0].Elts {
			row := map[string]ast.Expr{}
			for _, field := range findNodes[*ast.KeyValueExpr](element) {
				row[unqualifiedName(field.Key)] = field.Value
			}
			rows = append(rows, row)
		}
	}
	return rows
}

func yesNo(yes bool) string {
	if yes {
		return "yes"
	}
	return "no"
}
