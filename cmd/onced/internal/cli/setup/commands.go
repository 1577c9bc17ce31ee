// Package setup has the commands that prepare a cluster or a gateway: init, install, bootstrap and
// gateway init. The packages clusterdir and hostinstall write their files. install checks a service's
// settings with the flags of package serve.
//
// In install, one goroutine gathers the facts, so that a disk that hangs cannot stop the command. A child
// process reads the settings as the service's user.
package setup

import (
	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
)

// Commands returns the top-level commands of this group.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{initCommand(a), installCommand(a), bootstrapCommand(a)}
}
