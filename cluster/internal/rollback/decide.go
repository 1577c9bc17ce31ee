package rollback

import (
	"errors"
	"fmt"

	"github.com/onced/onced/cluster/internal/identity"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/internal/history"
)

// The Checker passes the posted evidence to history.Decide, and carries out the decision.

// DecideFromEvidence judges the evidence as it is now. It waits for no source. vouched says that a leader has
// committed an entry without this node, and accepts its data.
func (c *Checker) DecideFromEvidence(vouched bool) history.Decision {
	self := c.id.Get()
	e := history.Evidence{
		NodeID: self.NodeID, Index: self.Progress, Running: c.host.RaftStarted(),
		OthersAreMajority: otherVotersAreMajority(self),
		Remembered:        history.Loss(self.OldCopy), Archive: c.archive.evidence.Get(),
		Family: c.family.evidence.Get(), Vouched: vouched,
		Disposable: c.cfg.WitnessDisposable, TrustedIndex: c.cfg.TrustedIndex,
		// The file in the data directory goes back with the data, so it can object, but clears nothing.
		Witnesses: []history.Witness{{State: history.New, Loss: c.localWitnessLoss}},
	}
	for _, ext := range c.externalWitnesses {
		e.Witnesses = append(e.Witnesses, ext.evidence.Get())
	}
	return history.Decide(e)
}

func otherVotersAreMajority(id identity.Identity) bool {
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

// rememberAndReturnRefusal returns the error of a decision to refuse, or else nil. It stores what later starts must remember.
func (c *Checker) rememberAndReturnRefusal(d history.Decision) error {
	if d.Action != history.Refuse {
		return nil
	}
	var why error = &OldCopyError{c.cfg.NodeID, d.Loss.Had, d.Loss.Has}
	remember := func(id *identity.Identity) { id.OldCopy = identity.LogLoss(d.Loss) }
	if len(d.Successors) > 0 {
		why = errors.New(d.Reason + ". " + d.Remedy)
		remember = func(id *identity.Identity) { id.Successors = d.Successors }
	}
	if !d.Remember {
		return storage.Refusef("%w", why)
	}
	if err := c.id.Update(remember); err != nil {
		why = fmt.Errorf("%w. Its next start may not remember this: %w", why, err)
	}
	return storage.Refusef("%w", why)
}

// haltIfEvidenceShowsRollback stops a node that is open already, if what source has just posted refuses its data.
// It returns the refusal.
func (c *Checker) haltIfEvidenceShowsRollback(source string) error {
	err := c.rememberAndReturnRefusal(c.DecideFromEvidence(false))
	if err == nil {
		return nil
	}
	why := err
	if _, old := errors.AsType[*OldCopyError](err); old {
		why = fmt.Errorf("%s could be read only now, and shows that %w. "+
			"Start the node again: it then says what to do", source, err)
	}
	c.host.HaltWith(&storage.HaltError{ExitCode: storage.ExitRefused, Err: why})
	return err
}
