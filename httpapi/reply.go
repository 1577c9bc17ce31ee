package httpapi

import (
	"net/http"
	"sync"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// reply is an answer before it is written.
type reply struct {
	status  int
	outcome string // outcome or error code
	body    any    // JSON unless it is text; nil: none
	problem bool   // body is application/problem+json

	key        string // Idempotency-Key
	replayed   string // Idempotent-Replayed: true, false or ""
	expires    fsm.Time
	etag       uint64 // 0: none
	index      uint64
	at         fsm.Time
	retryAfter time.Duration
	allow      string

	waits int // bytes of body that are already counted as unwritten
}

// text is a body that goes out as plain text.
type text string

// answer turns the result of one operation into its answer.
func (c *call) answer(it *item, d *fsm.Decision, res *fsm.Result) *reply {
	res = c.repeatOf(it, res)
	if res.Code != "" {
		c.knows(res.Code)
		if it.cmd.GetOp() == fsmpb.Op_OP_RESERVE {
			c.srv.metrics.noteBlocked(res.Record, d.Moment())
		}
		return c.refused(it, d, res)
	}
	c.srv.metrics.namespaces.learn(c.namespace)
	ok, known := outcomes[res.Outcome]
	if res.Outcome == fsm.OutcomeUnclaimed {
		return &reply{status: ok.status, outcome: ok.name, body: unclaimed{}, key: it.key, index: d.Index, at: d.Time}
	}
	if !known || res.Record == nil {
		return c.refuseItem(it, c.fault("outcome %v without a table row or a record", res.Outcome))
	}
	r := res.Record
	if isEncrypted(r) {
		plain, err := c.srv.cipher.decrypt(r)
		switch {
		case err == nil:
			r = plain
		case res.Outcome == fsm.OutcomeReplayed: // a write has been applied, and must not fail
			return c.refuseReplay(it, d, r, err)
		}
	}
	body := &answer{outcome: ok.name, res: res, view: viewOf(r, d.Moment(), it.holds())}
	if res.Outcome == fsm.OutcomeReplayed {
		// A caller that gets a replay is not the holder, so it sees no attemptId, not
		// even the one that was generated for it.
		body.view.secret = false
	}
	rep := &reply{
		status: ok.status, outcome: ok.name, body: body, key: r.Key,
		replayed: replayed(res), index: d.Index, at: d.Time,
	}
	if r.Settled() {
		rep.expires = r.ExpiresAt
	}
	return rep
}

// replayed returns "true" if an earlier call had already done what this one asks for.
func replayed(res *fsm.Result) string {
	switch {
	case res.Outcome == fsm.OutcomeReplayed:
		return "true"
	case res.Outcome == fsm.OutcomeReserved || res.Changed:
		return "false"
	}
	return "true"
}

// holds reports whether the caller is the holder, who may see the attempt's secrets. An
// operation with a token that was applied has proved it. resolve has a token too, but
// is not called by the holder.
func (it *item) holds() bool {
	switch it.cmd.Op {
	case fsmpb.Op_OP_RESERVE, fsmpb.Op_OP_COMMIT, fsmpb.Op_OP_FAIL, fsmpb.Op_OP_RELEASE, fsmpb.Op_OP_EXTEND, fsmpb.Op_OP_DOUBT:
		return true
	}
	return false
}

// knows updates the namespaces that are used as metric labels: any other refusal proves
// that the namespace exists.
func (c *call) knows(code idem.Code) {
	switch code {
	case idem.CodeNamespaceNotFound, idem.CodeNamespaceRetired:
		c.srv.metrics.forget(c.namespace)
	case idem.CodeUnavailable:
	default:
		c.srv.metrics.namespaces.learn(c.namespace)
	}
}

// answer is the body of every 2xx answer about a key, an idem.Answer.
type answer struct {
	outcome string
	res     *fsm.Result
	view    recordView
}

func (a *answer) write(e *encoder) {
	r := a.res.Record
	e.raw("{")
	e.text(`"outcome":`, a.outcome)
	switch a.res.Outcome {
	case fsm.OutcomeReserved:
		e.token(`"token":`, r.Token)
		e.textIf(`"attemptId":`, r.AttemptID)
		if r.Attempt != 0 {
			e.number(`"attempt":`, uint64(r.Attempt))
		}
		e.boolean(`"resumed":`, a.res.Resumed)
		a.writeLease(e)
		if p := r.Previous; p != nil {
			e.name(`"previousAttempt":`)
			writePrevious(e, p)
		}
	case fsm.OutcomeExtended:
		a.writeLease(e)
	}
	e.name(`"record":`)
	a.view.write(e)
	if a.res.Outcome == fsm.OutcomeReserved {
		writeEffect(e, r.Effect, true)
		e.flag(`"exclusive":`, r.Exclusive())
	}
	e.raw("}")
}

func (a *answer) writeLease(e *encoder) {
	e.text(`"leaseRemaining":`, idem.FormatDuration(a.res.LeaseRemaining))
	e.number(`"leaseRemainingMs":`, uint64(max(0, a.res.LeaseRemaining.Milliseconds())))
}

func writePrevious(e *encoder, p *fsm.PreviousAttempt) {
	e.raw("{")
	e.number(`"attempt":`, uint64(p.Attempt))
	e.text(`"ended":`, p.Ended)
	e.time(`"claimedAt":`, p.ClaimedAt)
	e.time(`"leaseExpiresAt":`, p.LeaseExpiresAt)
	e.textIf(`"correlationId":`, p.CorrelationID)
	e.raw("}")
}

// send writes rep: the headers, then the body in one write, or in parts if it is large.
func (c *call) send(rep *reply) {
	e := encoderPool.Get().(*encoder)
	waits := rep.waits // bytes of this answer that are counted as unwritten
	defer func() {
		c.responseBudget().give(c.namespace, waits)
		if cap(e.b) <= largestRoom {
			*e = encoder{b: e.b[:0]}
			encoderPool.Put(e)
		}
	}()
	if b, ok := rep.body.(*batchAnswer); ok {
		e.joined = c.joined != ""
		waits = b.fit(e, c.responseBudget(), c.namespace)
		c.readResponses(rep, b, waits)
	}
	rep, contentType := c.encode(e, rep)
	if more := len(e.b) - waits; len(e.b) >= largeAnswer {
		waits += more
		withinShare := c.responseBudget().add(c.namespace, more)
		if !withinShare && rep.repeatable(c.r) {
			*e = encoder{b: e.b[:0]}
			rep, contentType = c.encode(e, c.refuse(overloadedByReaders))
		}
		rep.body, c.slab = nil, nil // free their memory while the answer is sent
	}
	h := c.w.Header()
	c.headers(h)
	length := -1
	if contentType != nil {
		h["Content-Type"] = contentType
		length = len(e.b)
	}
	c.lines.reply(h, rep, length)
	c.status, c.outcome, c.sent = rep.status, rep.outcome, true
	c.w.WriteHeader(rep.status)
	switch {
	case contentType == nil:
	case length >= largeAnswer:
		c.writeLarge(e.b)
	default:
		_, _ = c.w.Write(e.b) // a caller that has disconnected will repeat its call
	}
}

// encode writes the body of rep to e. If that fails, it writes the answer that replaces
// rep.
func (c *call) encode(e *encoder, rep *reply) (as *reply, contentType []string) {
	e.cipher = c.srv.cipher
	switch body := rep.body.(type) {
	case nil:
		return rep, nil
	case text:
		contentType = typeText
		e.raw(string(body))
	case jsontext.Value:
		contentType = typeJSON
		e.b = append(e.b, body...)
	default:
		contentType = typeJSON
		if rep.problem {
			contentType = typeProblem
		}
		if e.body(rep.body); e.err != nil {
			rep = c.refuse(c.fault("encoding the answer: %v", e.err))
			contentType = typeProblem
			*e = encoder{b: e.b[:0]}
			e.body(rep.body)
		}
	}
	if n := len(e.b); n > 0 && e.b[n-1] != '\n' {
		e.b = append(e.b, '\n') // so that a shell prompt starts on a new line
	}
	return rep, contentType
}

// repeatable reports whether the call changed nothing, so that it can be refused now
// and repeated.
func (rep *reply) repeatable(r *http.Request) bool {
	return r.Method == http.MethodGet || rep.outcome == outcomes[fsm.OutcomeReplayed].name
}

// encoderPool holds the buffers that answers are encoded in, except large ones.
var encoderPool = sync.Pool{New: func() any { return new(encoder) }}

const largestRoom = 256 << 10
