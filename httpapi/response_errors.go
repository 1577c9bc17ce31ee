package httpapi

import (
	"errors"
	"fmt"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/errcode"
)

// ProblemTypeBase is the common beginning of every problem type; the code follows it.
const ProblemTypeBase = "https://onced.dev/problems/"

// maxRetryAfter limits Retry-After for a key that another attempt holds: most attempts
// end long before their lease. record.leaseExpiresAt has the end of the lease.
const maxRetryAfter = 5 * time.Second

// problemResponse is an idem.Problem that encodes itself. Its record contains only what a
// caller without the token may know.
type problemResponse struct {
	problemType   *errcode.NodeResponse
	detail        string
	code          idem.Code
	safeNewKey    bool
	applied       idem.Applied
	key           string
	operation     string
	attemptID     string
	verdict       string
	record        recordInProblemResponse
	retryAfterMs  int64
	correlationID string

	verdictRecordedAt fsm.Time
}

// recordInProblemResponse is the part of the record that a refusal shows, if rec is not nil. The
// outcome is shown only with already_settled, because that caller was about to settle
// the key.
type recordInProblemResponse struct {
	rec     *fsm.Record
	status  string
	outcome bool
	holder  bool // show who holds the key
}

func (p *problemResponse) writeJSON(e *jsonEncoder) {
	e.writeRaw("{")
	e.beginField(`"type":"` + ProblemTypeBase)
	e.writeRaw(string(p.code))
	e.writeRaw(`"`)
	e.stringField(`"title":`, p.problemType.Title)
	e.uintField(`"status":`, uint64(p.problemType.Status))
	e.stringFieldIfSet(`"detail":`, p.detail)

	e.stringField(`"code":`, string(p.code))
	e.boolField(`"retryable":`, p.code.Retryable())
	e.boolField(`"safeNewKey":`, p.safeNewKey)
	e.stringFieldIfSet(`"applied":`, string(p.applied))
	e.stringFieldIfSet(`"key":`, p.key)
	e.stringFieldIfSet(`"operation":`, p.operation)
	e.stringFieldIfSet(`"attemptId":`, p.attemptID)
	e.stringFieldIfSet(`"verdict":`, p.verdict)
	e.timeFieldIfSet(`"verdictRecordedAt":`, p.verdictRecordedAt)

	if p.record.rec != nil {
		e.beginField(`"record":`)
		p.record.writeJSON(e)
	}
	if p.retryAfterMs != 0 {
		e.uintField(`"retryAfterMs":`, uint64(p.retryAfterMs))
	}
	e.stringField(`"correlationId":`, p.correlationID)
	e.writeRaw("}")
}

func (p *recordInProblemResponse) writeJSON(e *jsonEncoder) {
	r := p.rec
	e.writeRaw("{")
	e.stringField(`"status":`, p.status)
	e.uintField(`"attempt":`, uint64(r.Attempt))
	e.uintField(`"version":`, r.Version)
	e.timeField(`"createdAt":`, r.CreatedAt)
	e.timeFieldIfSet(`"leaseExpiresAt":`, pendingLeaseEnd(r))
	if r.Status == fsm.Pending && p.holder {
		e.stringFieldIfSet(`"holder":`, r.Holder)
	}
	e.timeFieldIfSet(`"expiresAt":`, r.ExpiresAt)
	if p.outcome {
		e.timeFieldIfSet(`"settledAt":`, r.SettledAt)
		// Only until the ttl ends, whether or not a sweep has run since.
		if p.status != statusExpired {
			writeStoredResponseFields(e, r)
		}
		e.stringFieldIfSet(`"errorCode":`, r.ErrorCode)
	}
	e.writeRaw("}")
}

// toAPIError returns err as an *idem.Error. Any other error is an internal fault: its
// cause is logged and not sent to the caller.
func (c *call) toAPIError(err error) *idem.Error {
	var known *idem.Error
	if errors.As(err, &known) && known != nil {
		return known
	}
	return c.logInternalError("node: %v", err)
}

// logInternalError logs an internal fault and returns an error that does not reveal it.
func (c *call) logInternalError(format string, args ...any) *idem.Error {
	c.srv.log.Error("internal fault", "correlation_id", c.correlationID, "operation", c.operation,
		"cause", fmt.Sprintf(format, args...))
	return &idem.Error{Code: idem.CodeInternal}
}

// errorReply returns the reply for a call that failed outside an operation.
func (c *call) errorReply(err *idem.Error) *reply {
	return c.operationErrorReply(&keyOperation{key: c.key, correlationID: c.correlationID}, err)
}

// operationErrorReply returns the reply for an operation for which there is no decision.
func (c *call) operationErrorReply(it *keyOperation, err *idem.Error) *reply {
	correlation := it.correlationID
	if correlation == "" {
		correlation = c.correlationID
	}
	p := &problemResponse{detail: err.Detail, applied: err.Applied, key: it.key, correlationID: correlation}
	if it.cmd != nil {
		p.operation = it.cmd.Operation
		// This node generated the attemptId. Every response contains it, so that the caller can
		// repeat the call with it.
		p.attemptID = it.generatedAttemptID
	}
	return newProblemReply(p, err.Code, err.RetryAfter)
}

// newProblemReply completes p from the table of codes.
func newProblemReply(p *problemResponse, code idem.Code, retryAfter time.Duration) *reply {
	code, problemType := problemTypeOfCode(code)
	p.problemType, p.code, p.safeNewKey = problemType, code, code.SafeNewKey()
	if p.detail == "" {
		p.detail = problemType.Detail
	}
	if code == idem.CodeInternal {
		p.detail = problemType.Detail // never reveal internals
	}

	if code == idem.CodeUnavailable && p.applied == "" {
		p.applied = idem.AppliedUnknown // it may have been applied unless we know otherwise
	}
	if code == idem.CodeOverloaded {
		p.applied = idem.AppliedNo
	}

	if problemType.RetryAfter > 0 {
		if retryAfter <= 0 {
			retryAfter = problemType.RetryAfter
		}
		p.retryAfterMs = max(1, (retryAfter + time.Millisecond - 1).Milliseconds())
	} else {
		retryAfter = 0
	}

	return &reply{
		status: problemType.Status, outcome: string(code), body: p, isProblem: true,
		key: p.key, retryAfter: retryAfter,
	}
}

// stateMachineRefusalReply returns the reply for an operation that the state machine refused.
func (c *call) stateMachineRefusalReply(it *keyOperation, d *fsm.Decision, res *fsm.Result) *reply {
	p := &problemResponse{
		detail:        refusalDetail(res, it.cmd.GetNamespace()),
		key:           it.key,
		operation:     it.cmd.GetOperation(),
		attemptID:     it.generatedAttemptID,
		correlationID: it.correlationID,
	}
	if res.Code == idem.CodeUnavailable {
		p.applied = idem.AppliedNo
		if res.Unknown {
			p.applied = idem.AppliedUnknown
		}
	}

	if r := res.Record; r != nil {
		p.key = r.Key
		status, verdict := recordStatusAt(r, d.Moment())
		if res.Code == idem.CodeKeyExpired {
			p.verdict = verdict
		}
		// A conflict reveals nothing of the other request (B53).
		if res.Code != idem.CodeKeyConflict && res.Code != idem.CodeOtherCredentials {
			p.record = recordInProblemResponse{
				rec:     r,
				status:  status,
				outcome: res.Code == idem.CodeAlreadySettled,
				holder:  c.credential.Role >= fsm.RoleOperator,
			}
		}
	}

	if it.cmd.GetOp() == fsmpb.Op_OP_RESOLVE {
		c.explainRepeatedVerdict(p, it.cmd, d, res)
	}

	rep := newProblemReply(p, res.Code, min(res.RetryAfter, maxRetryAfter))
	p.safeNewKey = p.safeNewKey && provesKeyNeverRan(res)
	rep.index, rep.at = d.Index, d.Time
	return rep
}

func refusalDetail(res *fsm.Result, namespace string) string {
	missing := res.Code == idem.CodeNamespaceNotFound || res.Code == idem.CodeNamespaceRetired
	if missing && namespace != "" {
		return missingNamespaceError(res.Code, namespace).Detail
	}
	if res.Code == idem.CodeCancelled && !provesKeyNeverRan(res) {
		return "the key was cancelled after an attempt had given its claim back; it never starts again"
	}
	return res.Detail
}

// provesKeyNeverRan reports whether a refusal proves that the key has started nothing and never
// will. A key that was created ahead of log time may start later, or may have run under
// another policy. A key that was cancelled after a claim was released may have run all
// the same.
func provesKeyNeverRan(res *fsm.Result) bool {
	return res.Code == idem.CodeCancelled && res.Record != nil && res.Record.Attempt == 0
}
