package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/onced/onced/idem"
)

// withWarnings adds the warnings to the first line of a headline.
func withWarnings(headline string, warnings []idem.Warning) string {
	if len(warnings) == 0 {
		return headline
	}
	var named []string
	for _, g := range groupWarnings(warnings, func(w idem.Warning) string { return w.Kind }) {
		named = append(named, g.Summary+" on "+g.Node)
	}
	names := strings.Join(named, "; ")
	if rest, healthy := strings.CutPrefix(headline, "Healthy. "); healthy {
		return "Working, with warnings: " + names + ". " + rest
	}
	if strings.Contains(headline, "\n") {
		state, rest, _ := strings.Cut(headline, ". ")
		return state + ". Warnings: " + names + ".\n" + rest
	}
	return headline + " Warnings: " + names + "."
}

// groupWarnings joins the warnings that have the same key. Node lists the nodes of each.
func groupWarnings(warnings []idem.Warning, key func(idem.Warning) string) []idem.Warning {
	var groups []idem.Warning
	for _, w := range warnings {
		i := slices.IndexFunc(groups, func(g idem.Warning) bool { return key(g) == key(w) })
		if i < 0 {
			groups = append(groups, w)
		} else if !slices.Contains(strings.Split(groups[i].Node, ", "), w.Node) {
			groups[i].Node += ", " + w.Node
		}
	}
	return groups
}

// printWarnings prints each warning with its cause and its remedy.
func (a *app) printWarnings(warnings []idem.Warning) {
	for _, g := range groupWarnings(warnings, func(w idem.Warning) string { return w.Kind + w.Detail + w.Remedy }) {
		fmt.Fprintf(a.stdout, "\nWarning: %s on %s: %s\n  To do: %s.\n", g.Summary, g.Node, g.Detail, g.Remedy)
	}
}
