package rollback

import (
	"context"

	"github.com/onced/onced/internal/history"
)

// What the tests of whole nodes, in package cluster, need to steer a Checker.

// FirstWitnessFile returns the path of the first external witness, and whether it has shown all that it can
// about this start.
func (c *Checker) FirstWitnessFile() (path string, finished bool) {
	ext := c.externalWitnesses[0]
	return ext.path, ext.hasFinishedRollbackCheck()
}

// SyncFirstWitnessFile checks the first external witness, and brings it up to date.
func (c *Checker) SyncFirstWitnessFile(ctx context.Context) error {
	return c.syncExternalWitness(ctx, c.externalWitnesses[0], true)
}

// PauseFirstWitnessFile waits until the first external witness is not between a read and its write, and
// keeps it so until resume is called.
func (c *Checker) PauseFirstWitnessFile() (resume func()) {
	ext := c.externalWitnesses[0]
	ext.mu.Lock()
	return ext.mu.Unlock
}

// Uptime returns when the node's cluster has run.
func (c *Checker) Uptime() history.Uptime { return c.uptime.Get() }
