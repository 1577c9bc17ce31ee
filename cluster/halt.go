package cluster

import (
	"errors"

	"github.com/onced/onced/cluster/internal/rollback"
	"github.com/onced/onced/cluster/storage"
)

// Exit codes of a node that stops by itself.
const (
	ExitHalted  = storage.ExitHalted
	ExitStalled = storage.ExitStalled
	ExitRefused = storage.ExitRefused
)

// HaltError says, in one sentence, why a node must not start or continue, and has
// the exit code of the process.
type HaltError = storage.HaltError

// OldCopyError is why a node refuses data that ends before what it had confirmed.
type OldCopyError = rollback.OldCopyError

// unwrapHaltError returns the *HaltError that err wraps, or else err itself.
func unwrapHaltError(err error) error {
	var h *HaltError
	if errors.As(err, &h) {
		return h
	}
	return err
}

// haltOnCorruption is called with the error when a stored entry is not what was written. It
// does not return: raft must not go on with such an entry.
func (n *Node) haltOnCorruption(err error) {
	var h *HaltError
	if !errors.As(err, &h) {
		h = storage.Haltf("%w", err)
	}
	n.fsm.HaltOnce(h)
	select {}
}

// halt stops the node for good.
func (n *Node) halt(e *HaltError) {
	n.haltOnce.Do(func() {
		n.haltCause.Store(e)
		close(n.halted)
		n.fsm.MarkHalted()
		n.log.Error("halted", "error", e.Err, "exit", e.ExitCode)
		go n.cfg.OnHalt(e)
	})
}

func (n *Node) isHalted() bool { return isClosed(n.halted) }
