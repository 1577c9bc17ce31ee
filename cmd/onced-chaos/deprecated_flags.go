package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/onced/onced/internal/cmdline"
)

// addDeprecatedFlags lets run or damage take the flags that it had under onced chaos. They
// are hidden from the help, and print a note. o is nil for damage.
func addDeprecatedFlags(cmd *cobra.Command, o *runOptions) {
	addFlag := func(name, note string, to *string) {
		cmd.Flags().Func(name, "", func(value string) error {
			fmt.Fprintf(cmd.ErrOrStderr(), "note: --%s %s\n", name, note)
			*to = value
			return nil
		})
		cmd.Flag(name).Hidden = true
	}
	addFlag("log-store", "has no effect: a node always keeps its log in a write-ahead log", new(string))
	if o != nil {
		addFlag("into", "is now --update-doc", &o.updateDoc)
		cmdline.MarkAlias(cmd, "into", "update-doc")
		addFlag("commit", "can be left out: the commit is read from the onced program", &o.commit)
	}
}
