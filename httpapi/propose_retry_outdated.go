package httpapi

import (
	"context"
	"encoding/json/jsontext"
	"slices"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// A call is authorized, and its responses are redacted and encrypted, by this node's state. The
// leader refuses its commands if that state was outdated (fsm.Basis). This node then catches up,
// and decides again.

// catchUpTimeout is how long a call waits for this node to reach the leader's state. Beyond that, a
// retry at another node is faster.
const catchUpTimeout = time.Second

// responseAsSubmitted is a response as its caller sent it, before redaction and encryption. It is
// valid while the body is.
type responseAsSubmitted struct {
	item *keyOperation
	kind string
	json jsontext.Value
}

// assumptionsForLeaderToCheck returns what the call has taken from this node's state so far: the
// version of its credential, and how its namespace redacts and limits responses. The leader checks them.
func (c *call) assumptionsForLeaderToCheck() (b fsm.Basis) {
	if c.credential != nil && c.credential.Version != 0 { // a node's certificate is no stored credential
		b.Credential, b.CredentialVersion = c.credential.Name, c.credential.Version
	}
	if c.policy != nil {
		b.Redaction = fsm.RedactionOf(c.policy.Redact)
		b.AppliedResponseLimit, b.MaxResponseBytes = true, c.policy.MaxResponseBytes
	}
	return b
}

// proposeOnce hands commands to the node, with what the call has assumed so far.
func (c *call) proposeOnce(ctx context.Context, cmds []*fsm.Command, o fsm.ProposeOptions) (*fsm.Decision, error) {
	return c.srv.node.ProposeForCaller(ctx, c.assumptionsForLeaderToCheck(), cmds, o)
}

// proposeAndRetryOutdated has cmds decided by send, which passes its argument to proposeOnce. If
// the leader finds commands outdated, it catches up, prepares them again, and sends those once
// more.
//
// A batch that was applied in part is not sent again. Its response has one index and one time,
// which would be wrong for one of the parts. An import reports neither for its outcomes.
func (c *call) proposeAndRetryOutdated(
	ctx context.Context, cmds []*fsm.Command, send func([]*fsm.Command) (*fsm.Decision, error),
) (*fsm.Decision, error) {
	d, fault := send(cmds)
	if fault != nil {
		return nil, fault
	}

	indexes := positionsOfOutdatedCommands(d)
	if len(indexes) == 0 || len(d.Results) != len(cmds) {
		return d, nil
	}
	whole := len(indexes) == len(cmds) // otherwise an error would hide the results of the others
	if !whole && cmds[0].Op != fsmpb.Op_OP_SETTLE {
		return d, nil
	}

	if !c.waitForAppliedIndex(ctx, d.Index) {
		return d, nil
	}
	refusal := c.reauthenticateIfCredentialChanged()
	switch {
	case refusal != nil && whole:
		return nil, refusal
	case refusal != nil || c.redactAndEncryptResponsesAgain() != nil:
		return d, nil // the caller sends the call again
	}

	if whole {
		return send(cmds)
	}
	return resendOutdatedCommands(d, cmds, indexes, send), nil
}

// resendOutdatedCommands sends the commands at these indexes again, and returns d with their new
// results.
func resendOutdatedCommands(
	d *fsm.Decision, cmds []*fsm.Command, indexes []int, send func([]*fsm.Command) (*fsm.Decision, error),
) *fsm.Decision {
	var renewed []*fsm.Command
	for _, i := range indexes {
		renewed = append(renewed, cmds[i])
	}
	again, fault := send(renewed)
	if fault != nil || len(again.Results) != len(indexes) {
		for _, i := range indexes {
			d.Results[i] = fsm.Result{Code: idem.CodeUnavailable, Unknown: true}
		}
		return d
	}
	for from, to := range indexes {
		d.Results[to] = again.Results[from]
	}
	again.Results = d.Results
	return again
}

// proposeOne is proposeAndRetryOutdated for a single command. If it is sent again, it gets only the
// rest of its wait.
func (c *call) proposeOne(ctx *lazyDeadlineContext, cmd *fsm.Command, wait time.Duration) (*fsm.Decision, error) {
	sent := false
	return c.proposeAndRetryOutdated(ctx, []*fsm.Command{cmd}, func(cmds []*fsm.Command) (*fsm.Decision, error) {
		if sent {
			wait = max(0, time.Until(ctx.at)-c.timeout)
		}
		sent = true
		return c.proposeOnce(ctx, cmds, fsm.ProposeOptions{Wait: wait})
	})
}

// positionsOfOutdatedCommands returns the indexes of the commands that were outdated, and cannot have
// been applied.
func positionsOfOutdatedCommands(d *fsm.Decision) (indexes []int) {
	for i := range d.Results {
		if r := &d.Results[i]; r.Outdated && !r.Unknown {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// waitForAppliedIndex reports whether this node applies the log up to index within catchUpTimeout.
func (c *call) waitForAppliedIndex(ctx context.Context, index uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	_, _, err := c.srv.node.Read(ctx, fsm.ReadOptions{MinIndex: index}, func(*fsm.Machine, fsm.Moment) {})
	return err == nil
}

// reauthenticateIfCredentialChanged checks the caller once more if its credential has changed since it was
// authorized. The call goes on only with the same role and namespaces, because its handler has
// checked those.
func (c *call) reauthenticateIfCredentialChanged() *idem.Error {
	authorized := c.credential
	if authorized == nil || authorized.Version == 0 {
		return nil
	}
	current := c.srv.access.credentials().ByName(authorized.Name)
	if current != nil && current.Version == authorized.Version {
		return nil
	}
	c.credential = nil
	err := c.authenticate()
	if err == nil && !isSameNameRoleAndNamespaces(c.credential, authorized) {
		err = &idem.Error{
			Code: idem.CodeUnavailable, Applied: idem.AppliedNo, RetryAfter: time.Second,
			Detail: "the caller's credential changed during the call: send the call again",
		}
	}
	if err != nil {
		c.credential = authorized
	}
	return err
}

func isSameNameRoleAndNamespaces(a, b *fsm.Credential) bool {
	return a.Name == b.Name && a.Role == b.Role && slices.Equal(a.Namespaces, b.Namespaces)
}

// redactAndEncryptResponsesAgain puts the responses into their commands again, by the present policy and
// encryption key.
func (c *call) redactAndEncryptResponsesAgain() *idem.Error {
	sent := c.responses
	c.responses, c.policy = nil, nil
	for _, r := range sent {
		cmd := r.item.cmd
		if !cmd.HasResponse { // its item was refused as malformed
			continue
		}
		cmd.Response, cmd.Redacted, cmd.ResponseOmitted = nil, nil, false
		cmd.EncryptionKey, cmd.ClearSize = 0, 0
		if err := r.item.redactEncryptAndSetResponse(c, r.kind, r.json); err != nil {
			return err
		}
		r.item.copyOutcomeToImportSettlement()
	}
	return nil
}
