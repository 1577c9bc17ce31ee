// Package watch has the commands that show how a cluster is doing: status, check, events, audit, console,
// explain and bench. They reach a cluster only through its HTTP API. Only bench writes to the cluster
// by itself, and console passes on what its user does.
//
// Timers end an event stream that is idle or has no leader. console has the goroutines of an HTTP
// server. bench has those of its load, and one that draws the progress bar.
package watch

import (
	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
)

// Commands returns the top-level commands of this group.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{
		statusCommand(a), checkCommand(a), eventsCommand(a), auditCommand(a),
		consoleCommand(a), explainCommand(a), benchCommand(a),
	}
}
