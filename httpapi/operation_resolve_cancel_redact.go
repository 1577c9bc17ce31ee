package httpapi

import (
	"encoding/json/jsontext"
	"fmt"
	"strings"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// Operations on keys without a claim: cancel, resolve and redact.

type cancelBody struct {
	commonOperationFields
	Reason *string `json:"reason"`
}

type cancelBatchItem struct {
	opNameField
	cancelBody
}

func decodeCancel(c *call, in *undecodedOperation, it *keyOperation) *idem.Error {
	var b cancelBatchItem
	if err := unmarshalOperation(in, &b, &b.cancelBody); err != nil {
		return err
	}
	if err := it.initCommand(c, in, fsmpb.Op_OP_CANCEL, &b.commonOperationFields, true); err != nil {
		return err
	}
	c.setCommandDeadline(it.cmd)
	var err *idem.Error
	it.cmd.Reason, err = requireAuditText("reason", b.Reason, idem.CheckReason)
	return err
}

type resolveBody struct {
	holderOperationFields
	Verdict     *string        `json:"verdict"`
	Response    jsontext.Value `json:"response"`
	ErrorCode   *string        `json:"errorCode"`
	Reason      *string        `json:"reason"`
	Actor       *string        `json:"actor"`
	Sure        bool           `json:"sure"` // not_applied is certain, although the lease has not ended
	AllAttempts bool           `json:"allAttempts"`
	Unbound     bool           `json:"unbound"`    // with not_applied: the next claim may be for another request
	Replayable  bool           `json:"replayable"` // refuse a response that would be left out or redacted
}

type resolveBatchItem struct {
	opNameField
	resolveBody
}

func decodeResolve(c *call, in *undecodedOperation, it *keyOperation) *idem.Error {
	var b resolveBatchItem
	if err := unmarshalOperation(in, &b, &b.resolveBody); err != nil {
		return err
	}
	if err := it.initHolderCommand(c, in, fsmpb.Op_OP_RESOLVE, &b.holderOperationFields); err != nil {
		return err
	}

	var err *idem.Error
	if it.cmd.Reason, err = requireAuditText("reason", b.Reason, idem.CheckReason); err != nil {
		return err
	}
	if it.cmd.Actor, err = requireAuditText("actor", b.Actor, idem.CheckActor); err != nil {
		return err
	}

	if it.cmd.Sure = b.Sure; b.Sure && (b.Verdict == nil || *b.Verdict != "not_applied") {
		return invalidRequestError("sure is allowed only with verdict not_applied")
	}
	if it.cmd.Unbound = b.Unbound; b.Unbound && (b.Verdict == nil || *b.Verdict != "not_applied") {
		return invalidRequestError("unbound is allowed only with verdict not_applied")
	}
	it.cmd.AllAttempts = b.AllAttempts

	verdict := ""
	if b.Verdict != nil {
		verdict = *b.Verdict
	}
	switch verdict {
	case "committed":
		it.cmd.Verdict = fsmpb.Verdict_VERDICT_COMMITTED
		if b.ErrorCode != nil {
			return invalidRequestError("errorCode is not allowed with verdict committed")
		}
		return it.setVerdictResponse(c, kindCommitted, &b.resolveBody)

	case "failed":
		it.cmd.Verdict = fsmpb.Verdict_VERDICT_FAILED
		if b.ErrorCode != nil {
			if err := idem.CheckErrorCode(*b.ErrorCode); err != nil {
				return err
			}
			it.cmd.ErrorCode = *b.ErrorCode
		}
		return it.setVerdictResponse(c, kindFailed, &b.resolveBody)

	case "not_applied":
		it.cmd.Verdict = fsmpb.Verdict_VERDICT_NOT_APPLIED
		if !isAbsentOrNull(b.Response) || b.ErrorCode != nil {
			return invalidRequestError("response and errorCode are not allowed with verdict not_applied: there was no outcome")
		}
		return nil
	}
	return invalidRequestError("verdict must be committed, failed or not_applied")
}

// setVerdictResponse puts the response of a verdict into the command. A program must record its outcome even
// without the response, but a person can write another one, and asks for a refusal with replayable.
func (o *keyOperation) setVerdictResponse(c *call, kind string, b *resolveBody) *idem.Error {
	if err := o.redactEncryptAndSetResponse(c, kind, b.Response); err != nil || !b.Replayable {
		return err
	}
	if o.cmd.ResponseOmitted {
		return invalidRequestError(fmt.Sprintf(
			"response is larger than the %d bytes that the namespace keeps: shorten it, or give none", c.policy.MaxResponseBytes))
	}
	if len(o.cmd.Redacted) > 0 {
		return invalidRequestError(fmt.Sprintf("response has what looks like a secret at %.200q, which the namespace redacts, "+
			"so a gateway, middleware or client library would not replay it: leave that value out", o.cmd.Redacted))
	}
	return nil
}

type redactBody struct {
	commonOperationFields
	auditFields
}

type redactBatchItem struct {
	opNameField
	redactBody
}

func decodeRedact(c *call, in *undecodedOperation, it *keyOperation) *idem.Error {
	var b redactBatchItem
	if err := unmarshalOperation(in, &b, &b.redactBody); err != nil {
		return err
	}
	if err := it.initCommand(c, in, fsmpb.Op_OP_REDACT, &b.commonOperationFields, true); err != nil {
		return err
	}
	return b.auditFields.copyToCommand(it.cmd)
}

// auditFields are the members of an admin's call that go into the audit trail.
type auditFields struct {
	Reason *string `json:"reason"`
	Actor  *string `json:"actor"`
}

func (a *auditFields) copyToCommand(cmd *fsm.Command) (err *idem.Error) {
	if cmd.Reason, err = requireAuditText("reason", a.Reason, idem.CheckReason); err != nil || a.Actor == nil {
		return err
	}
	cmd.Actor, err = requireAuditText("actor", a.Actor, idem.CheckActor)
	return err
}

// requireAuditText checks a text that people will read in the audit trail.
func requireAuditText(name string, s *string, check func(string) *idem.Error) (string, *idem.Error) {
	if s == nil || strings.TrimSpace(*s) == "" {
		return "", invalidRequestError(name + " is missing: the audit trail needs it")
	}
	if err := check(*s); err != nil {
		return "", err
	}
	return *s, nil
}
