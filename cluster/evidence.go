package cluster

import (
	"errors"
	"fmt"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/internal/history"
)

// Whether this node's data is current. The witnesses and the archive post what they have found,
// history.Decide judges it, and this file carries out the decision.

// oldCopy is a history.Loss in the identity.
type oldCopy struct {
	Had uint64 `json:"had"`
	Has uint64 `json:"has"`
}

// decide judges the evidence as it is now. It waits for no source.
func (n *Node) decide(vouched bool) history.Decision {
	self := n.id.get()
	e := history.Evidence{
		NodeID: self.NodeID, Index: self.Progress, Running: n.raft.Load() != nil, OthersAreMajority: self.othersAreMajority(),
		Remembered: history.Loss(self.OldCopy), Archive: n.archiver.evidence(), Family: n.family.evidence.get(), Vouched: vouched,
		Disposable: n.cfg.WitnessDisposable, TrustedIndex: n.cfg.TrustedIndex,
		// The file in the data directory goes back with the data, so it can object, but clears nothing.
		Witnesses: []history.Witness{{State: history.New, Loss: n.witness.loss}},
	}
	for _, p := range n.witness.places {
		e.Witnesses = append(e.Witnesses, p.evidence.get())
	}
	return history.Decide(e)
}

func (id identity) othersAreMajority() bool {
	voters, others := 0, 0
	for _, m := range id.Members {
		if m.Learner {
			continue
		}
		voters++
		if m.ID != id.NodeID {
			others++
		}
	}
	return others > voters/2
}

// refusal returns the error of a decision to refuse, or else nil. It stores what later starts must remember.
func (n *Node) refusal(d history.Decision) error {
	if d.Action != history.Refuse {
		return nil
	}
	var why error = &OldCopyError{n.cfg.NodeID, d.Loss.Had, d.Loss.Has}
	remember := func(id *identity) { id.OldCopy = oldCopy(d.Loss) }
	if len(d.Successors) > 0 {
		why = errors.New(d.Reason + ". " + d.Remedy)
		remember = func(id *identity) { id.Successors = d.Successors }
	}
	if !d.Remember {
		return storage.Refusef("%w", why)
	}
	if err := n.id.update(remember); err != nil {
		why = fmt.Errorf("%w. Its next start may not remember this: %w", why, err)
	}
	return storage.Refusef("%w", why)
}

// haltIfRefused stops a node that is open already, if what source has just posted refuses its data.
// It returns the refusal.
func (n *Node) haltIfRefused(source string) error {
	err := n.refusal(n.decide(false))
	if err == nil {
		return nil
	}
	why := err
	if _, old := errors.AsType[*OldCopyError](err); old {
		why = fmt.Errorf("%s could be read only now, and shows that %w. Start the node again: it then says what to do", source, err)
	}
	n.fsm.stop(&HaltError{ExitCode: ExitRefused, Err: why})
	return err
}
