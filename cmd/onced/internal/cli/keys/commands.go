// Package keys has the commands that work on idempotency keys: the single calls from reserve to doubt,
// exec, key, import, uncertain, resolve and reconcile. They reach a cluster only through its HTTP API.
//
// import sends up to maxConcurrentImportCalls batches at once, and importer.mu guards its counts and
// stderr. exec has the goroutines of package client and of its child process.
package keys

import (
	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
)

// Commands returns the top-level commands of this group.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{
		reserveCommand(a), commitCommand(a), failCommand(a), releaseCommand(a),
		extendCommand(a), cancelCommand(a), doubtCommand(a), execCommand(a),
		keyCommand(a), importCommand(a), uncertainCommand(a), resolveCommand(a),
		reconcileCommand(a),
	}
}
