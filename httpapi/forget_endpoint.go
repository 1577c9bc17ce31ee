package httpapi

import (
	"cmp"
	"fmt"
	"net/http"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

const (
	forgetStepReads = 1000   // records that one log entry reads
	forgetPageReads = 10_000 // records that one dry run reads
	// forgetPageTime ends a dry run early on a slow node, whose caller would otherwise time out on each try.
	forgetPageTime = time.Second
	// maxForgetLead allows tomorrow's date in any time zone. A later one is a typing error, which would forget everything.
	maxForgetLead = 48 * time.Hour
)

type forgetBody struct {
	auditFields
	Before *string `json:"before"`
	Key    *string `json:"key"`
	Cursor *string `json:"cursor"`
	Limit  *uint32 `json:"limit"`
	DryRun bool    `json:"dryRun"`
}

// ForgetStep is the response to POST /v1/namespaces/{ns}/forget.
type ForgetStep struct {
	Keys       int    `json:"keys"`              // that were removed, or in a dry run would be
	Retained   int    `json:"retained,omitzero"` // settled early enough, but within their retention
	Before     string `json:"before,omitzero"`   // of a dry run: the earliest before that still selects these keys
	NextCursor string `json:"nextCursor,omitzero"`
}

// serveForget forgets one key, or takes one step through the keys of a namespace.
func (c *call) serveForget() *reply {
	var body forgetBody
	if err := c.decodeBody(&body, false); err != nil {
		return c.errorReply(err)
	}
	cmd := &fsm.Command{
		Op: fsmpb.Op_OP_FORGET, Namespace: c.namespace, Credential: c.callerCredentialName(),
		AttemptId: c.srv.newID(), CorrelationId: c.correlationID,
	}
	if err := body.copyToForgetCommand(cmd); err != nil {
		return c.errorReply(err)
	}

	preview := c.previewForgetOfPage
	if cmd.Key != "" {
		preview = c.previewForgetOfKey
	}
	step, index, at, err := preview(cmd, body.DryRun)
	if err != nil {
		return c.errorReply(err)
	}
	if body.DryRun || step.Keys == 0 {
		return &reply{status: http.StatusOK, outcome: "ok", body: &step, index: index, at: at}
	}

	res, rep := c.proposeAdminCommand(cmd)
	if rep != nil {
		return rep
	}
	rep = res.toReply()
	rep.body = &ForgetStep{Keys: res.result.Removed, Retained: step.Retained, NextCursor: res.result.NextKey}
	return rep
}

// copyToForgetCommand checks the body. It sets the Limit of cmd to the most keys that may be removed.
func (b *forgetBody) copyToForgetCommand(cmd *fsm.Command) *idem.Error {
	if !b.DryRun || b.Reason != nil {
		if err := b.copyToCommand(cmd); err != nil {
			return err
		}
	}
	switch {
	case (b.Key == nil) == (b.Before == nil):
		return invalidRequestError("give either before or key")
	case b.Key != nil && (b.Cursor != nil || b.Limit != nil):
		return invalidRequestError("cursor and limit belong to before, not to key")
	case b.Key != nil:
		cmd.Key = *b.Key
		return idem.CheckKey(cmd.Key)
	}

	before, err := time.Parse(time.RFC3339, *b.Before)
	if cmd.BeforeUs = before.UnixMicro(); err != nil || cmd.BeforeUs <= 0 {
		return invalidRequestError("before must be a time after 1970 with its zone, such as 2026-11-30T00:00:00Z")
	}
	if b.Cursor != nil {
		if cmd.FromKey = *b.Cursor; cmd.FromKey == "" || !isValidKeyPrefix(cmd.FromKey) {
			return invalidRequestError("cursor must be the nextCursor of an earlier step")
		}
	}
	cmd.Limit = forgetPageReads
	if b.Limit != nil {
		if *b.Limit < 1 || *b.Limit > forgetStepReads {
			return invalidRequestError(fmt.Sprintf("limit must be a whole number from 1 to %d", forgetStepReads))
		}
		cmd.Limit = *b.Limit
	}
	return nil
}

// previewForgetOfPage counts the keys of one step, and limits cmd to the records that it has read for that.
func (c *call) previewForgetOfPage(cmd *fsm.Command, dryRun bool) (step ForgetStep, index uint64, at fsm.Time, err *idem.Error) {
	page := fsm.ForgetPage{From: cmd.FromKey, MaxReads: forgetStepReads, MaxKeys: int(cmd.Limit)}
	var refusal *idem.Error
	index, at, err = c.runListingOnStateView(fsm.ReadOptions{Strong: true}, func(v *fsm.View, now fsm.Moment) {
		var ns *fsm.Namespace
		if ns, refusal = c.namespaceToForgetIn(v, v.Level()); refusal != nil {
			return
		}
		before := fsm.Time(cmd.BeforeUs)
		if before > now.Time.Add(maxForgetLead) {
			refusal = invalidRequestError(fmt.Sprintf("before is in the future, which would select all keys: "+
				"give a time up to %s, the cluster's present time", formatTimestamp(now.Time)))
			return
		}

		page.Rest = c.newScanCPUThrottle()
		var newest fsm.Time
		for began, read := time.Now(), 0; ; {
			p := v.PreviewForget(ns, before, now.Time, page)
			step.Keys, step.Retained, step.NextCursor = step.Keys+p.Keys, step.Retained+p.Retained, p.Next
			read, newest = read+p.Read, max(newest, p.Newest)
			page.From, page.MaxKeys = p.Next, page.MaxKeys-p.Keys
			if !dryRun || p.Next == "" || page.MaxKeys == 0 || read >= forgetPageReads || time.Since(began) > forgetPageTime {
				cmd.Limit = uint32(read)
				break
			}
		}
		if step.Keys > 0 {
			step.Before = (newest + 1).Std().UTC().Format(time.RFC3339Nano)
		}
	})
	return step, index, at, cmp.Or(err, refusal)
}

// previewForgetOfKey counts the key of cmd if it exists, and refuses one that cannot be forgotten yet.
func (c *call) previewForgetOfKey(cmd *fsm.Command, _ bool) (step ForgetStep, index uint64, at fsm.Time, err *idem.Error) {
	var refusal *idem.Error
	c.srv.node.ReadAhead(func(m *fsm.Machine) []fsm.ColdRead { return m.ColdReadsOfRecord(c.namespace, cmd.Key) })
	index, at, err = c.readStateMachine(fsm.ReadOptions{Strong: true}, func(m *fsm.Machine, now fsm.Moment) {
		var ns *fsm.Namespace
		if ns, refusal = c.namespaceToForgetIn(m, m.Level()); refusal != nil {
			return
		}
		switch r, found := m.Record(c.namespace, cmd.Key); {
		case !found:
		case ns.CanForget(r, 0, now.Time):
			step.Keys = 1
		case r.Status == fsm.Pending:
			refusal = invalidRequestError("key has no outcome yet, so it cannot be forgotten: its holder settles it, or an operator resolves it")
		case r.Status == fsm.Released:
			refusal = invalidRequestError("key is released, so it can already run again, and a sweep removes it")
		default:
			refusal = invalidRequestError("key is within its retention, and can be forgotten from " +
				formatTimestamp(ns.RetainedUntil(r, m.Level())) + " on: to erase its response now, redact it")
		}
	})
	return step, index, at, cmp.Or(err, refusal)
}

// namespaceToForgetIn checks the feature level too, so that nobody is asked to confirm what will be refused.
func (c *call) namespaceToForgetIn(m namespaceAndStatusReader, level uint32) (*fsm.Namespace, *idem.Error) {
	ns, missing := lookUpNamespace(m, c.namespace)
	if missing == nil && level < fsm.KeepByDefaultLevel {
		return nil, &idem.Error{
			Code: idem.CodeUpgradeNeeded, Applied: idem.AppliedNo,
			Detail: fmt.Sprintf("forget needs feature level %d, and the cluster is at %d: "+
				"upgrade all nodes, and run onced upgrade finish", fsm.KeepByDefaultLevel, level),
		}
	}
	return ns, missing
}
