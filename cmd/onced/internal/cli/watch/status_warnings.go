package watch

import (
	"fmt"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/idem"
)

// printClusterWarnings prints each warning with its cause and its remedy.
func printClusterWarnings(a *cli.App, warnings []idem.Warning) {
	for _, g := range idem.GroupWarnings(warnings, func(w idem.Warning) string { return w.Kind + w.Detail + w.Remedy }) {
		fmt.Fprintf(a.Stdout, "\nWarning: %s on %s: %s\n  To do: %s.\n", g.Summary, g.Node, g.Detail, g.Remedy)
	}
}
