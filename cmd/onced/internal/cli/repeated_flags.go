package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/onced/onced/internal/cmdline"
)

// RepeatedFlagsWarning is the annotation of a command that Load adds to its warnings.
const RepeatedFlagsWarning = "onced_repeated_flags_warning"

// warnOfOrRefuseRepeatedFlags runs before every command. The stderr of a node or a gateway is its
// log, which may be JSON, so these log the warning with those about their settings.
func (a *App) warnOfOrRefuseRepeatedFlags(cmd *cobra.Command) error {
	warning, err := cmdline.CheckRepeatedFlags(cmd, a.Args)
	switch {
	case warning == "":
	case cmd.Name() == "server" || cmd.Name() == "gateway":
		cmd.Annotations = map[string]string{RepeatedFlagsWarning: warning}
	default:
		fmt.Fprintln(a.Stderr, "onced: warning:", warning)
	}
	return err
}
