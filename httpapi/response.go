package httpapi

import (
	"encoding/json/jsontext"
	"net/http"
	"sync"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// reply is an HTTP response before it is encoded and sent.
type reply struct {
	status    int
	outcome   string // outcome or error code
	body      any    // JSON unless it is a plainTextBody; nil: none
	isProblem bool   // body is application/problem+json

	key        string // Idempotency-Key
	replayed   string // Idempotent-Replayed: true, false or ""
	expires    fsm.Time
	etag       uint64 // 0: none
	index      uint64
	at         fsm.Time
	retryAfter time.Duration
	allow      string

	reservedBytes int // bytes of body that are already taken from the response budget
}

// plainTextBody is a body that goes out as plain text.
type plainTextBody string

// replyForResult turns the result of one operation into its reply.
func (c *call) replyForResult(it *keyOperation, d *fsm.Decision, res *fsm.Result) *reply {
	res = c.acceptRepeatedOutcomeAfterRotation(it, res)
	if res.Code != "" {
		c.trackNamespaceExistenceFromError(res.Code)
		if it.cmd.GetOp() == fsmpb.Op_OP_RESERVE {
			c.srv.metrics.trackBlockingUncertainKey(res.Record, d.Moment())
		}
		return c.stateMachineRefusalReply(it, d, res)
	}

	c.srv.metrics.namespaces.add(c.namespace)
	success, known := statusByOutcome[res.Outcome]
	if res.Outcome == fsm.OutcomeUnclaimed {
		return &reply{
			status: success.status, outcome: success.name, body: abandonNoClaimResponse{},
			key: it.key, index: d.Index, at: d.Time,
		}
	}
	if !known || res.Record == nil {
		return c.operationErrorReply(it, c.logInternalError("outcome %v without a table row or a record", res.Outcome))
	}

	res = it.echoZeroAttemptID(res)
	r := res.Record
	if hasEncryptedResponse(r) {
		plain, err := c.srv.decrypter.decrypt(r)
		switch {
		case err == nil:
			r = plain
		case res.Outcome == fsm.OutcomeReplayed: // a write has been applied, and must not fail
			return c.refuseUndecryptableReplay(it, d, r, err)
		}
	}

	body := &keyOperationResponse{
		outcome: success.name, res: res, view: newRecordView(r, d.Moment(), it.isClaimHolderOp()),
	}
	if res.Outcome == fsm.OutcomeReplayed {
		// A caller that gets a replay is not the holder, so it sees no attemptId, not
		// even the one that was generated for it.
		body.view.showSecrets = false
	}

	rep := &reply{
		status: success.status, outcome: success.name, body: body, key: r.Key,
		replayed: replayedHeaderValue(res), index: d.Index, at: d.Time,
	}
	if r.Settled() {
		rep.expires = r.ExpiresAt
	}
	return rep
}

// replayedHeaderValue returns "true" if an earlier call had already done what this one asks for.
func replayedHeaderValue(res *fsm.Result) string {
	switch {
	case res.Outcome == fsm.OutcomeReplayed:
		return "true"
	case res.Outcome == fsm.OutcomeReserved || res.Changed:
		return "false"
	}
	return "true"
}

// isClaimHolderOp reports whether the caller is the holder, who may see the attempt's secrets. An
// operation with a token that was applied has proved it. resolve has a token too, but
// is not called by the holder.
func (o *keyOperation) isClaimHolderOp() bool {
	switch o.cmd.Op {
	case fsmpb.Op_OP_RESERVE, fsmpb.Op_OP_COMMIT, fsmpb.Op_OP_FAIL, fsmpb.Op_OP_RELEASE, fsmpb.Op_OP_EXTEND, fsmpb.Op_OP_DOUBT:
		return true
	}
	return false
}

// trackNamespaceExistenceFromError updates the namespaces that are used as metric labels. Every
// refusal proves that the namespace exists, except unavailable and those that say it does not.
func (c *call) trackNamespaceExistenceFromError(code idem.Code) {
	switch code {
	case idem.CodeNamespaceNotFound, idem.CodeNamespaceRetired:
		c.srv.metrics.forgetNamespace(c.namespace)
	case idem.CodeUnavailable:
	default:
		c.srv.metrics.namespaces.add(c.namespace)
	}
}

// keyOperationResponse is the body of every 2xx response about a key, an idem.Answer.
type keyOperationResponse struct {
	outcome string
	res     *fsm.Result
	view    callerRecordView
}

func (resp *keyOperationResponse) writeJSON(e *jsonEncoder) {
	r := resp.res.Record
	e.writeRaw("{")
	e.stringField(`"outcome":`, resp.outcome)

	switch resp.res.Outcome {
	case fsm.OutcomeReserved:
		e.fencingTokenField(`"token":`, r.Token)
		e.stringFieldIfSet(`"attemptId":`, r.AttemptID)
		if r.Attempt != 0 {
			e.uintField(`"attempt":`, uint64(r.Attempt))
		}
		e.boolField(`"resumed":`, resp.res.Resumed)
		resp.writeLease(e)
		if p := r.Previous; p != nil {
			e.beginField(`"previousAttempt":`)
			writePreviousAttempt(e, p)
		}
	case fsm.OutcomeExtended:
		resp.writeLease(e)
	}

	e.beginField(`"record":`)
	resp.view.writeJSON(e)
	if resp.res.Outcome == fsm.OutcomeReserved {
		writeRedriveFields(e, r.Effect, true)
		e.boolFieldIfTrue(`"exclusive":`, r.Exclusive())
	}
	e.writeRaw("}")
}

func (resp *keyOperationResponse) writeLease(e *jsonEncoder) {
	e.stringField(`"leaseRemaining":`, idem.FormatDuration(resp.res.LeaseRemaining))
	e.uintField(`"leaseRemainingMs":`, uint64(max(0, resp.res.LeaseRemaining.Milliseconds())))
}

func writePreviousAttempt(e *jsonEncoder, p *fsm.PreviousAttempt) {
	e.writeRaw("{")
	e.uintField(`"attempt":`, uint64(p.Attempt))
	e.stringField(`"ended":`, p.Ended)
	e.timeField(`"claimedAt":`, p.ClaimedAt)
	e.timeField(`"leaseExpiresAt":`, p.LeaseExpiresAt)
	e.stringFieldIfSet(`"correlationId":`, p.CorrelationID)
	e.writeRaw("}")
}

// sendReply writes rep: the headers, then the body in one write, or in parts if it is large.
func (c *call) sendReply(rep *reply) {
	e := encoderPool.Get().(*jsonEncoder)
	reserved := rep.reservedBytes // bytes of this response that are taken from the response budget
	defer func() {
		c.memoryBudgetForResponse().release(c.namespace, reserved)
		if cap(e.b) <= maxPooledEncoderBytes {
			*e = jsonEncoder{b: e.b[:0]}
			encoderPool.Put(e)
		}
	}()

	if b, ok := rep.body.(*batchResponse); ok {
		e.batchedCalls = c.batchingMode != ""
		reserved = b.reserveResponseMemory(e, c.memoryBudgetForResponse(), c.namespace)
		c.loadOmittedResponses(rep, b, reserved)
	}
	rep, contentType := c.encodeReplyBody(e, rep)

	if more := len(e.b) - reserved; len(e.b) >= largeResponseThreshold {
		reserved += more
		withinShare := c.memoryBudgetForResponse().forceAcquire(c.namespace, more)
		if !withinShare && rep.isSafeToRetry(c.r) {
			*e = jsonEncoder{b: e.b[:0]}
			rep, contentType = c.encodeReplyBody(e, c.errorReply(errTooManySlowReaders))
		}
		rep.body, c.spareCommands = nil, nil // free their memory while the response is sent
	}

	h := c.w.Header()
	c.setCommonHeaders(h)
	length := -1
	if contentType != nil {
		h["Content-Type"] = contentType
		length = len(e.b)
	}
	c.headerValues.setReplyHeaders(h, rep, length)

	c.status, c.outcome, c.sent = rep.status, rep.outcome, true
	c.w.WriteHeader(rep.status)
	switch {
	case contentType == nil:
	case length >= largeResponseThreshold:
		c.writeLargeResponse(e.b)
	default:
		_, _ = c.w.Write(e.b) // a caller that has disconnected will repeat its call
	}
}

// encodeReplyBody writes the body of rep to e. If that fails, it writes an internal error, and
// returns that in place of rep.
func (c *call) encodeReplyBody(e *jsonEncoder, rep *reply) (as *reply, contentType []string) {
	e.decrypter, e.showsResponses = c.srv.decrypter, c.maySeeStoredResponses()
	switch body := rep.body.(type) {
	case nil:
		return rep, nil
	case plainTextBody:
		contentType = contentTypeText
		e.writeRaw(string(body))
	case jsontext.Value:
		contentType = contentTypeJSON
		e.b = append(e.b, body...)
	default:
		contentType = contentTypeJSON
		if rep.isProblem {
			contentType = contentTypeProblem
		}
		if e.writeBody(rep.body); e.err != nil {
			rep = c.errorReply(c.logInternalError("encoding the answer: %v", e.err))
			contentType = contentTypeProblem
			*e = jsonEncoder{b: e.b[:0]}
			e.writeBody(rep.body)
		}
	}

	if n := len(e.b); n > 0 && e.b[n-1] != '\n' {
		e.b = append(e.b, '\n') // so that a shell prompt starts on a new line
	}
	return rep, contentType
}

// isSafeToRetry reports whether the call changed nothing, so that it can be refused now
// and repeated.
func (rep *reply) isSafeToRetry(r *http.Request) bool {
	return r.Method == http.MethodGet || rep.outcome == statusByOutcome[fsm.OutcomeReplayed].name
}

// encoderPool holds the buffers that responses are encoded in, except large ones.
var encoderPool = sync.Pool{New: func() any { return new(jsonEncoder) }}

const maxPooledEncoderBytes = 256 << 10
