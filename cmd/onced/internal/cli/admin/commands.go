// Package admin has the commands that change a cluster's namespaces, API tokens and members, or maintain it: ns,
// token, node, leader, upgrade, encryption and sweep. They call the HTTP API. Beyond that, node add
// writes to the cluster's folder, and node readdress to the data directory of a stopped node.
//
// node add fetches the nodes' certificates in parallel. There are no other goroutines, and no locks.
package admin

import (
	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
)

// Commands returns the top-level commands of this group.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{
		nsCommand(a), tokenCommand(a), nodeCommand(a), leaderCommand(a),
		upgradeCommand(a), encryptionCommand(a), sweepCommand(a),
	}
}
