package cli

import (
	"strconv"
	"strings"

	"github.com/spf13/cobra"
)

// refuseIgnoredNamespaceEnv fails if a command would use the namespace default although
// ONCED_NAMESPACE names another. To obey the variable would move the keys of existing scripts,
// whose retries would then run again.
func (a *App) refuseIgnoredNamespaceEnv(cmd *cobra.Command) error {
	wanted := strings.TrimSpace(a.Getenv("ONCED_NAMESPACE"))
	flags := cmd.Flags()
	flag := flags.Lookup("namespace")
	switch {
	case wanted == "", wanted == DefaultNamespace, flag == nil, flag.Changed, flag.DefValue != DefaultNamespace:
		return nil
	case flags.Changed("all-of"), flags.Changed("from"), flags.Changed("search"): // their keys are in any namespace
		return nil
	}
	return UsageErrorf("ONCED_NAMESPACE is %s, but %s takes its namespace only from -n. "+
		"If this command has already run without -n, add -n default: its keys are there, and in any other namespace they would run again. "+
		"Otherwise add -n with the variable's value", strconv.Quote(wanted), cmd.CommandPath())
}
