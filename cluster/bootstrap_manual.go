package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/idem"
)

// ManualBootstrap keeps empty nodes from founding a cluster by themselves. Settings
// outlive disks, so after the loss of all disks they would found an empty cluster under
// the old name, and every key would run again.
//
// The permission to found is one call of Node.Bootstrap, and is never stored. It is
// needed on one node only: the others follow a started member that knows their instance.
type ManualBootstrap struct {
	check    func(context.Context) error
	requests chan chan<- bootstrapResult
	asked    bool // a round of the first start has run; only that goroutine uses it
}

// NewManualBootstrap returns the value for Config.Manual of one node. Each call of Bootstrap, on any
// member, runs check on this node, and founds nothing if that returns an error.
func NewManualBootstrap(check func(context.Context) error) *ManualBootstrap {
	return &ManualBootstrap{check: check, requests: make(chan chan<- bootstrapResult)}
}

type bootstrapResult struct {
	founded bool
	err     error
}

// manualBootstrapPause is the time between rounds while nobody asks. The wait may last for days.
const manualBootstrapPause = 500 * time.Millisecond

const awaitingBootstrap = "this node has no data, and waits for an operator. " +
	"If the cluster had data, restore it: onced backup restore. " +
	"To start a new cluster that knows no key: onced bootstrap"

// waitForBootstrapCall waits briefly for a call of Bootstrap. It returns where to send the result,
// or nil. The first round does not wait, so that a start is refused at once.
func (m *ManualBootstrap) waitForBootstrapCall(ctx context.Context) chan<- bootstrapResult {
	if m == nil {
		return nil
	}
	if !m.asked {
		m.asked = true
		return nil
	}
	pause := time.NewTimer(manualBootstrapPause)
	defer pause.Stop()
	select {
	case reply := <-m.requests:
		return reply
	case <-pause.C:
	case <-ctx.Done():
	}
	return nil
}

// Bootstrap founds the cluster, if every member responds that it has no data. founded
// is false if the cluster exists already; nothing is changed then. Errors are
// *idem.Error.
func (n *Node) Bootstrap(ctx context.Context) (founded bool, err error) {
	for !n.id.Get().Initialised {
		if n.cfg.JoinToken != "" {
			return false, &idem.Error{
				Code: idem.CodeNodeConflict,
				Detail: n.cfg.NodeID + " has a join token, so it can only join a running cluster. " +
					"A new cluster needs new settings from onced init",
			}
		}
		if n.cfg.Manual == nil {
			return false, n.newNotBootstrappedError()
		}
		reply := make(chan bootstrapResult, 1)
		select {
		case n.cfg.Manual.requests <- reply:
			r := <-reply
			return r.founded, r.err
		case <-time.After(manualBootstrapPause): // it may have followed another member meanwhile
		case <-ctx.Done():
			return false, n.newNotBootstrappedError()
		}
	}
	return false, nil
}

// foundingCheckTimeout is shorter than a command waits for a node, so that the operator gets the reason.
const foundingCheckTimeout = 4 * time.Second

func (h *handshakeHandler) ownFounding() *peerpb.Founding {
	keys := h.cfg.Keyring.InFile()
	if len(keys) == 0 {
		return &peerpb.Founding{}
	}
	return &peerpb.Founding{EncryptionKey: uint64(keys[len(keys)-1])}
}

// objectionToFounding returns why this empty node does not let founder found the cluster, or "".
func (h *handshakeHandler) objectionToFounding(ctx context.Context, founder string, f *peerpb.Founding) string {
	// Any member may become the first leader, whose key file decides whether responses are encrypted.
	if f.EncryptionKey != h.ownFounding().EncryptionKey {
		return fmt.Sprintf("%s and %s do not have the same last encryption key: "+
			"give every node the same key file, and the setting encryption-key-file", founder, h.cfg.NodeID)
	}
	if h.cfg.Manual == nil {
		return ""
	}

	ctx, cancel := context.WithTimeout(ctx, foundingCheckTimeout)
	defer cancel()
	if err := h.cfg.Manual.check(ctx); err != nil {
		return err.Error()
	}
	return ""
}

// FirstToken returns Config.FirstToken.
func (n *Node) FirstToken() []byte { return n.cfg.FirstToken }

func (n *Node) newNotBootstrappedError() error {
	why, _ := n.startupWait.Load().(string)
	return &idem.Error{Code: idem.CodeUnavailable, Applied: idem.AppliedNo, Detail: why}
}
