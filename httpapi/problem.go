package httpapi

import (
	"errors"
	"fmt"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/errcode"
)

// ProblemTypeBase is the common beginning of every problem type; the code follows it.
const ProblemTypeBase = "https://onced.dev/problems/"

// maxRetryAfter limits Retry-After for a key that another attempt holds: most attempts
// end long before their lease. record.leaseExpiresAt has the end of the lease.
const maxRetryAfter = 5 * time.Second

// problem is an idem.Problem that encodes itself. Its record contains only what a
// caller without the token may know.
type problem struct {
	standing      *errcode.NodeResponse
	detail        string
	code          idem.Code
	safeNewKey    bool
	applied       idem.Applied
	key           string
	operation     string
	attemptID     string
	verdict       string
	record        problemRecord
	retryAfterMs  int64
	correlationID string
}

// problemRecord is the part of the record that a refusal shows, if rec is not nil. The
// outcome is shown only with already_settled, because that caller was about to settle
// the key.
type problemRecord struct {
	rec     *fsm.Record
	status  string
	outcome bool
	holder  bool // show who holds the key
}

func (p *problem) write(e *encoder) {
	e.raw("{")
	e.name(`"type":"` + ProblemTypeBase)
	e.raw(string(p.code))
	e.raw(`"`)
	e.text(`"title":`, p.standing.Title)
	e.number(`"status":`, uint64(p.standing.Status))
	e.textIf(`"detail":`, p.detail)
	e.text(`"code":`, string(p.code))
	e.boolean(`"retryable":`, p.code.Retryable())
	e.boolean(`"safeNewKey":`, p.safeNewKey)
	e.textIf(`"applied":`, string(p.applied))
	e.textIf(`"key":`, p.key)
	e.textIf(`"operation":`, p.operation)
	e.textIf(`"attemptId":`, p.attemptID)
	e.textIf(`"verdict":`, p.verdict)
	if p.record.rec != nil {
		e.name(`"record":`)
		p.record.write(e)
	}
	if p.retryAfterMs != 0 {
		e.number(`"retryAfterMs":`, uint64(p.retryAfterMs))
	}
	e.text(`"correlationId":`, p.correlationID)
	e.raw("}")
}

func (p *problemRecord) write(e *encoder) {
	r := p.rec
	e.raw("{")
	e.text(`"status":`, p.status)
	e.number(`"attempt":`, uint64(r.Attempt))
	e.number(`"version":`, r.Version)
	e.time(`"createdAt":`, r.CreatedAt)
	e.timeIf(`"leaseExpiresAt":`, leaseEnd(r))
	if r.Status == fsm.Pending && p.holder {
		e.textIf(`"holder":`, r.Holder)
	}
	e.timeIf(`"expiresAt":`, r.ExpiresAt)
	if p.outcome {
		e.timeIf(`"settledAt":`, r.SettledAt)
		// Only until the ttl ends, whether or not a sweep has run since.
		if p.status != statusExpired {
			writeOutcome(e, r)
		}
		e.textIf(`"errorCode":`, r.ErrorCode)
	}
	e.raw("}")
}

// asError returns err as an *idem.Error. Any other error is an internal fault: its
// cause is logged and not sent to the caller.
func (c *call) asError(err error) *idem.Error {
	var known *idem.Error
	if errors.As(err, &known) && known != nil {
		return known
	}
	return c.fault("node: %v", err)
}

// fault logs an internal fault and returns an error that does not reveal it.
func (c *call) fault(format string, args ...any) *idem.Error {
	c.srv.log.Error("internal fault", "correlation_id", c.correlation, "operation", c.operation,
		"cause", fmt.Sprintf(format, args...))
	return &idem.Error{Code: idem.CodeInternal}
}

// refuse answers a call that failed outside an operation.
func (c *call) refuse(err *idem.Error) *reply {
	return c.refuseItem(&item{key: c.key, correlation: c.correlation}, err)
}

// refuseItem answers an operation for which there is no decision.
func (c *call) refuseItem(it *item, err *idem.Error) *reply {
	correlation := it.correlation
	if correlation == "" {
		correlation = c.correlation
	}
	p := &problem{detail: err.Detail, applied: err.Applied, key: it.key, correlationID: correlation}
	if it.cmd != nil {
		p.operation = it.cmd.Operation
		// This node generated the attemptId. Every answer contains it, so that the
		// caller can repeat the call with it.
		p.attemptID = it.made
	}
	return newProblem(p, err.Code, err.RetryAfter)
}

// newProblem completes p from the table of codes.
func newProblem(p *problem, code idem.Code, retryAfter time.Duration) *reply {
	code, st := problemTypeOf(code)
	p.standing, p.code, p.safeNewKey = st, code, code.SafeNewKey()
	if p.detail == "" {
		p.detail = st.Detail
	}
	if code == idem.CodeInternal {
		p.detail = st.Detail // never reveal internals
	}
	if code == idem.CodeUnavailable && p.applied == "" {
		p.applied = idem.AppliedUnknown // it may have been applied unless we know otherwise
	}
	if code == idem.CodeOverloaded {
		p.applied = idem.AppliedNo
	}
	if st.RetryAfter > 0 {
		if retryAfter <= 0 {
			retryAfter = st.RetryAfter
		}
		p.retryAfterMs = max(1, (retryAfter + time.Millisecond - 1).Milliseconds())
	} else {
		retryAfter = 0
	}
	return &reply{
		status: st.Status, outcome: string(code), body: p, problem: true,
		key: p.key, retryAfter: retryAfter,
	}
}

// refused answers an operation that the state machine refused.
func (c *call) refused(it *item, d *fsm.Decision, res *fsm.Result) *reply {
	p := &problem{detail: refusalDetail(res, it.cmd.GetNamespace()), key: it.key, operation: it.cmd.GetOperation(), attemptID: it.made, correlationID: it.correlation}
	if res.Code == idem.CodeUnavailable {
		p.applied = idem.AppliedNo
		if res.Unknown {
			p.applied = idem.AppliedUnknown
		}
	}
	if r := res.Record; r != nil {
		p.key = r.Key
		status, verdict := viewStatus(r, d.Moment())
		if res.Code == idem.CodeKeyExpired {
			p.verdict = verdict
		}
		// A conflict reveals nothing of the other request (B53).
		if res.Code != idem.CodeKeyConflict && res.Code != idem.CodeOtherCredentials {
			p.record = problemRecord{rec: r, status: status, outcome: res.Code == idem.CodeAlreadySettled, holder: c.by.Role >= fsm.RoleOperator}
		}
	}
	rep := newProblem(p, res.Code, min(res.RetryAfter, maxRetryAfter))
	p.safeNewKey = p.safeNewKey && neverRan(res)
	rep.index, rep.at = d.Index, d.Time
	return rep
}

func refusalDetail(res *fsm.Result, namespace string) string {
	missing := res.Code == idem.CodeNamespaceNotFound || res.Code == idem.CodeNamespaceRetired
	if missing && namespace != "" {
		return missingNamespace(res.Code, namespace).Detail
	}
	if res.Code == idem.CodeCancelled && !neverRan(res) {
		return "the key was cancelled after an attempt had given its claim back; it never starts again"
	}
	return res.Detail
}

// neverRan reports whether a refusal proves that the key has started nothing and never
// will. A key that was created ahead of log time may start later, or may have run under
// another policy. A key that was cancelled after a claim was released may have run all
// the same.
func neverRan(res *fsm.Result) bool {
	return res.Code == idem.CodeCancelled && res.Record != nil && res.Record.Attempt == 0
}
