// Package backup has the commands backup and recover. They save, inspect, verify and compare backups and
// archives, and make a new cluster from one of them or from a surviving node. backup restore and recover
// write to the data directory of a stopped node.
//
// One goroutine streams a data directory as a backup, and a timer ends a stalled download.
package backup

import (
	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
)

// Commands returns the top-level commands of this group.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{backupCommand(a), recoverCommand(a)}
}
