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

// A call is admitted, and its responses are redacted, by this node's state. The leader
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

// propose has cmds decided by send, which must propose them with ctx. If the leader finds
// them outdated, it renews them and calls send once more.
func (c *call) propose(ctx *deadline, cmds []*fsm.Command, send func() (*fsm.Decision, error)) (*fsm.Decision, error) {
	d, fault := send()
	if fault != nil || !refusedAsOutdated(d) || !c.catchUp(ctx, d.Index) {
		return d, fault
	}
	if err := c.identifyAgain(); err != nil {
		return nil, err
	}
	isImport := cmds[0].Op == fsmpb.Op_OP_SETTLE // it has copies of its responses
	if isImport || c.retakeResponses() != nil {
		return d, nil // the caller sends the call again
	}
	ctx.basis = c.basis()
	return send()
}

// proposeOne is propose for a single command.
func (c *call) proposeOne(ctx *deadline, cmd *fsm.Command, wait time.Duration) (*fsm.Decision, error) {
	cmds := []*fsm.Command{cmd}
	return c.propose(ctx, cmds, func() (*fsm.Decision, error) { return c.srv.node.Propose(ctx, cmds, wait) })
}

// refusedAsOutdated reports whether all commands were outdated, and none can have been applied.
func refusedAsOutdated(d *fsm.Decision) bool {
	return len(d.Results) > 0 && !slices.ContainsFunc(d.Results, func(r fsm.Result) bool { return !r.Outdated || r.Unknown })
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

// retakeResponses puts the responses into their commands again, by the present policy.
func (c *call) retakeResponses() *idem.Error {
	sent := c.responses
	c.responses, c.redact = nil, nil
	for _, r := range sent {
		cmd := r.item.cmd
		if !cmd.HasResponse { // its item was refused as malformed
			continue
		}
		cmd.Response, cmd.Redacted, cmd.ResponseOmitted = nil, nil, false
		if err := r.item.takeResponse(c, r.kind, r.json); err != nil {
			return err
		}
	}
	return nil
}
