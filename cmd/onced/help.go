package main

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"
)

const rootHelp = `onced is a replicated store for idempotency keys. For each key exactly one
caller may execute. The others get the recorded result, or are told that there
is none yet.

Start with a local cluster in one process. It prints what to try next:

  onced dev

To see a cluster survive the death of its nodes, run scripts/chaos.sh quick in a
clone. docs/chaos.md explains that test, and docs/README.md lists the manual.`

// helpSections lists each top-level command once. What most people need comes first, so that it
// fits on the first screen.
var helpSections = []struct {
	title    string
	commands []string
}{
	{"Get started", []string{"dev", "gateway", "exec", "status", "console", "key", "ns"}},
	{"Resolve uncertain keys", []string{"uncertain", "resolve", "reconcile"}},
	{"Run a cluster", []string{"init", "install", "server", "bootstrap", "config"}},
	{"Administration", []string{"token", "node", "leader", "upgrade", "encryption", "backup", "recover", "import", "sweep"}},
	{"Monitor and troubleshoot", []string{"check", "events", "audit", "explain", "bench"}},
	{"Additional commands", []string{"version", "completion", "help"}},
	{"Single calls on one key", []string{"reserve", "commit", "fail", "release", "extend", "cancel", "doubt"}},
}

// setRootHelp gives root its help text. The commands below it keep cobra's usage, which they would
// otherwise inherit from root.
func setRootHelp(root *cobra.Command) {
	root.Short, root.Long = "A replicated store for idempotency keys", rootHelp

	printDefaultUsage := root.UsageFunc()
	root.SetUsageFunc(func(cmd *cobra.Command) error {
		if cmd != root {
			return printDefaultUsage(cmd)
		}
		return printRootUsage(root)
	})
}

// printRootUsage prints what cobra would, with the commands in the order of helpSections. cobra's
// own switch for the order is global, and would also change the lists of subcommands.
func printRootUsage(root *cobra.Command) error {
	text := "Usage:\n  onced [flags]\n  onced [command]\n"
	all := root.Commands()
	for _, section := range helpSections {
		text += "\n" + section.title + ":\n"
		for _, name := range section.commands {
			if i := slices.IndexFunc(all, func(c *cobra.Command) bool { return c.Name() == name }); i >= 0 {
				text += fmt.Sprintf("  %-*s %s\n", all[i].NamePadding(), name, all[i].Short)
			}
		}
	}

	_, err := fmt.Fprintf(root.OutOrStderr(), "%s\nFlags:\n%s\nUse \"onced [command] --help\" for more information about a command.\n",
		text, root.LocalFlags().FlagUsages())
	return err
}
