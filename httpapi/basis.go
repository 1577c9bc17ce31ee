package httpapi

import (
	"context"
	"slices"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// A call is admitted, and its responses are redacted and encrypted, by this node's state. The leader
// refuses its commands if that state was outdated (fsm.Basis). This node then catches up,
// and decides again.

// catchUpTime is how long a call waits for this node to reach the leader's state. Another
// node serves it sooner than that.
const catchUpTime = time.Second

// currentNode is a Node that knows whether its own state is fit to be shown.
type currentNode interface{ Current() bool }

// stateIsCurrent reports whether a read may be answered without asking the leader.
func (s *Server) stateIsCurrent() bool {
	n, knows := s.node.(currentNode)
	return !knows || n.Current()
}

// sentResponse is a response as its caller sent it. It is valid while the body is.
type sentResponse struct {
	item *item
	kind string
	json jsontext.Value
}

// basis returns what the call has relied on so far.
func (c *call) basis() (b fsm.Basis) {
	if c.by != nil && c.by.Version != 0 { // a node's certificate is no stored credential
		b.Credential, b.CredentialVersion = c.by.Name, c.by.Version
	}
	if c.redact != nil {
		b.Redaction = fsm.RedactionOf(*c.redact)
	}
	return b
}

// propose has cmds decided by send, which must propose its argument with ctx. It renews the
// commands that the leader finds outdated, and sends those once more.
//
// A batch that was applied in part is not sent again. Its response has one index and one time,
// which would be wrong for one of the parts. An import reports neither for its outcomes.
func (c *call) propose(ctx *deadline, cmds []*fsm.Command, send func([]*fsm.Command) (*fsm.Decision, error)) (*fsm.Decision, error) {
	d, fault := send(cmds)
	if fault != nil {
		return nil, fault
	}
	places := refusedAsOutdated(d)
	if len(places) == 0 || len(d.Results) != len(cmds) {
		return d, nil
	}
	whole := len(places) == len(cmds) // otherwise an error would hide the results of the others
	if !whole && cmds[0].Op != fsmpb.Op_OP_SETTLE {
		return d, nil
	}
	if !c.catchUp(ctx, d.Index) {
		return d, nil
	}
	refusal := c.identifyAgain()
	switch {
	case refusal != nil && whole:
		return nil, refusal
	case refusal != nil || c.retakeResponses() != nil:
		return d, nil // the caller sends the call again
	}
	ctx.basis = c.basis()
	if whole {
		return send(cmds)
	}
	return resend(d, cmds, places, send), nil
}

// resend returns d with new results for the commands at some places.
func resend(d *fsm.Decision, cmds []*fsm.Command, places []int, send func([]*fsm.Command) (*fsm.Decision, error)) *fsm.Decision {
	var renewed []*fsm.Command
	for _, i := range places {
		renewed = append(renewed, cmds[i])
	}
	again, fault := send(renewed)
	if fault != nil || len(again.Results) != len(places) {
		for _, i := range places {
			d.Results[i] = fsm.Result{Code: idem.CodeUnavailable, Unknown: true}
		}
		return d
	}
	for from, to := range places {
		d.Results[to] = again.Results[from]
	}
	again.Results = d.Results
	return again
}

// proposeOne is propose for a single command. A renewed one gets only the rest of its wait.
func (c *call) proposeOne(ctx *deadline, cmd *fsm.Command, wait time.Duration) (*fsm.Decision, error) {
	sent := false
	return c.propose(ctx, []*fsm.Command{cmd}, func(cmds []*fsm.Command) (*fsm.Decision, error) {
		if sent {
			wait = max(0, time.Until(ctx.at)-c.timeout)
		}
		sent = true
		return c.srv.node.Propose(ctx, cmds, wait)
	})
}

// refusedAsOutdated returns the places of the commands that were outdated, and cannot have
// been applied.
func refusedAsOutdated(d *fsm.Decision) (places []int) {
	for i := range d.Results {
		if r := &d.Results[i]; r.Outdated && !r.Unknown {
			places = append(places, i)
		}
	}
	return places
}

// catchUp reports whether this node reaches index soon.
func (c *call) catchUp(ctx context.Context, index uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, catchUpTime)
	defer cancel()
	_, _, err := c.srv.node.Read(ctx, fsm.ReadOptions{MinIndex: index}, func(*fsm.Machine, fsm.Moment) {})
	return err == nil
}

// identifyAgain checks the caller once more if its credential has changed since it was
// admitted. The call goes on only with the same role and namespaces, because its handler
// has checked those.
func (c *call) identifyAgain() *idem.Error {
	admitted := c.by
	if admitted == nil || admitted.Version == 0 {
		return nil
	}
	current := c.srv.access.credentials().ByName(admitted.Name)
	if current != nil && current.Version == admitted.Version {
		return nil
	}
	c.by = nil
	err := c.identify()
	if err == nil && !sameAccess(c.by, admitted) {
		err = &idem.Error{
			Code: idem.CodeUnavailable, Applied: idem.AppliedNo, RetryAfter: time.Second,
			Detail: "the caller's credential changed during the call: send the call again",
		}
	}
	if err != nil {
		c.by = admitted
	}
	return err
}

func sameAccess(a, b *fsm.Credential) bool {
	return a.Name == b.Name && a.Role == b.Role && slices.Equal(a.Namespaces, b.Namespaces)
}

// retakeResponses puts the responses into their commands again, by the present policy and
// encryption key.
func (c *call) retakeResponses() *idem.Error {
	sent := c.responses
	c.responses, c.redact = nil, nil
	for _, r := range sent {
		cmd := r.item.cmd
		if !cmd.HasResponse { // its item was refused as malformed
			continue
		}
		cmd.Response, cmd.Redacted, cmd.ResponseOmitted = nil, nil, false
		cmd.EncryptionKey, cmd.ClearSize = 0, 0
		if err := r.item.takeResponse(c, r.kind, r.json); err != nil {
			return err
		}
		r.item.copyImported()
	}
	return nil
}
