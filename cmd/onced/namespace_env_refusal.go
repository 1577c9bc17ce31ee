package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// warnOfIgnoredNamespaceEnv says that a command ignores ONCED_NAMESPACE, which a gateway obeys.
// To obey it would move the keys of existing scripts, whose retries would then run again.
func (a *app) warnOfIgnoredNamespaceEnv(cmd *cobra.Command) {
	wanted := strings.TrimSpace(a.getenv("ONCED_NAMESPACE"))
	flag := cmd.Flags().Lookup("namespace")
	isGatewayFlag := cmd.GroupID == "run" || cmd.Name() == "validate"
	if wanted == "" || flag == nil || flag.Changed || flag.DefValue == wanted || isGatewayFlag {
		return
	}
	if cmd.Flags().Changed("all-of") || cmd.Flags().Changed("from") {
		return // these name their namespaces
	}
	uses := "its keys are in the namespace " + flag.DefValue +
		". Name the namespace with -n; in another one, the same keys run again"
	if flag.DefValue == "" || cmd.Flags().Changed("search") {
		uses = "it looks in all namespaces. Name one with -n"
	}
	fmt.Fprintf(a.stderr, "onced: warning: %s ignores ONCED_NAMESPACE=%s: %s.\n", cmd.CommandPath(), quote(wanted), uses)
}
