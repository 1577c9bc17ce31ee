// Package serve has the commands that run until they are stopped: server, gateway and dev. It also has
// config, which shows and checks their settings. The commands read flags and set up the log, and leave
// the running to the packages server and gatewayserver, whose goroutines they have.
//
// dev starts and stops its nodes in parallel.
package serve

import (
	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
)

// Commands returns the top-level commands of this group. belowGateway are the subcommands of gateway
// that another group defines.
func Commands(a *cli.App, belowGateway ...*cobra.Command) []*cobra.Command {
	gateway := GatewayCommand(a)
	gateway.AddCommand(belowGateway...)
	return []*cobra.Command{ServerCommand(a), gateway, devCommand(a), configCommand(a)}
}
