package httpapi

import (
	"bytes"
	"encoding/json/jsontext"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

type batchBody struct {
	Operations idem.List[jsontext.Value] `json:"operations"`
}

// batchResult is the response to one item, the same that the item would get if it were sent alone.
type batchResult struct {
	status int
	body   any
}

type batchResponse struct{ results []batchResult }

// maxBatchResponseBytes limits the stored responses in one batchResponse. A thousand duplicates
// could replay 256 MiB. Everything else takes less than 4 KiB per item, so the whole stays under 16
// MiB.
const maxBatchResponseBytes = 12 << 20

// reserveResponseMemory takes memory from the budget for the stored responses in the batch, up to
// what a batch may return. It limits e to that many bytes of them, grows its buffer, and returns
// the number of bytes taken.
func (r *batchResponse) reserveResponseMemory(e *jsonEncoder, budget *memoryBudget, namespace string) (taken int) {
	size := 0
	for i := range r.results {
		size += maxEncodedOutcomeSize(r.results[i].body)
	}
	if e.batchedCalls {
		size = min(size, maxBatchedCallResponseBytes)
	}
	taken = budget.acquireUpTo(namespace, min(size, maxBatchResponseBytes))
	e.bounded, e.outcomeBytesLeft = true, taken
	e.b = slices.Grow(e.b, taken+len(r.results)<<10)
	return taken
}

// maxEncodedOutcomeSize returns an upper bound of what writeStoredResponseFields writes for a body.
func maxEncodedOutcomeSize(body any) int {
	shown := recordInResponseBody(body)
	if shown == nil || *shown == nil || !(*shown).Settled() {
		return 0
	}
	r := *shown
	size := int(r.ResponseSize) + 64 // the members' names
	for _, pointer := range r.Redacted {
		size += 6*len(pointer) + 3 // every character escaped
	}
	return size
}

func (r *batchResponse) writeJSON(e *jsonEncoder) {
	e.writeRaw(`{"results":[`)
	for i := range r.results {
		if i > 0 {
			e.writeRaw(",")
		}
		e.writeRaw("{")
		e.uintField(`"status":`, uint64(r.results[i].status))
		if body, ok := r.results[i].body.(*keyOperationResponse); ok && e.batchedCalls {
			e.boolFieldIfTrue(`"replayed":`, replayedHeaderValue(body.res) == "true")
		}
		e.beginField(`"body":`)
		e.writeBody(r.results[i].body)
		e.writeRaw("}")
	}
	e.writeRaw("]}")
}

// serveBatch proposes a list of independent operations as one log entry. A malformed
// list is refused as a whole. A malformed item gets its own 400, and the others are
// still decided. If there is no decision, each item that was proposed gets that error.
func (c *call) serveBatch() *reply {
	b, err := c.readBody(false)
	defer b.returnToPool()
	if err != nil {
		return c.errorReply(err)
	}

	for _, name := range []string{"Idempotency-Key", "If-Match"} {
		if len(c.r.Header[name]) > 0 {
			return c.errorReply(invalidRequestError(name + " header is not allowed with a batch: each item names its own"))
		}
	}
	if err := c.parseIndependentBatchMode(); err != nil {
		return c.errorReply(err)
	}

	if err := b.parseBatchItems(); err != nil {
		return c.errorReply(err)
	}
	if len(b.items) == 0 {
		return c.errorReply(invalidRequestError(fmt.Sprintf("operations has 0 items, 1 to %d are allowed", MaxBatchOperations)))
	}
	if !c.hasMemoryForBatchResponse(b.items) {
		return c.errorReply(errTooManySlowReaders)
	}

	c.spareCommands = make([]fsm.Command, len(b.items))
	items := make([]keyOperation, len(b.items))
	results := make([]batchResult, len(b.items))
	cmds := make([]*fsm.Command, 0, len(b.items))
	proposed := make([]int, 0, len(b.items))

	for i := range b.items {
		items[i].correlationID = c.correlationID
		if c.batchingMode != "" {
			items[i].correlationID = c.srv.newID()
		}
		if err := items[i].decodeBatchItem(c, &b.items[i]); err != nil {
			itemErr := *err
			if itemErr.Detail == "" {
				_, problemType := problemTypeOfCode(err.Code)
				itemErr.Detail = problemType.Detail
			}
			if c.batchingMode == "" {
				itemErr.Detail = "operations[" + strconv.Itoa(i) + "]: " + itemErr.Detail
			}
			results[i] = c.countAndConvertBatchReply(&items[i], c.operationErrorReply(&items[i], &itemErr))
			continue
		}
		cmds = append(cmds, items[i].cmd)
		proposed = append(proposed, i)
	}

	rep := &reply{status: http.StatusOK, outcome: "batch", body: &batchResponse{results}}
	if len(cmds) == 0 {
		return rep
	}

	if d, replays := c.findLocalReplaysInBatch(cmds); len(replays) > 0 {
		for _, i := range proposed {
			results[i] = resendBatched
		}
		for n, at := range replays {
			i := proposed[at]
			results[i] = c.countAndConvertBatchReply(&items[i], c.replyForResult(&items[i], d, &d.Results[n]))
		}
		rep.index, rep.at = d.Index, d.Time
		return rep
	}

	if callerConnFrom(c.r.Context()).hasDisconnected() {
		for _, cmd := range cmds {
			if fsm.Tokenless(cmd) {
				cmd.NotAfterUs = 1 // has passed long ago
			}
		}
	}

	d, fault := c.proposeBatch(cmds)
	var refused *idem.Error
	if fault != nil {
		refused = c.toAPIError(fault)
	} else if len(d.Results) != len(cmds) {
		refused = c.logInternalError("node gave %d results to %d commands", len(d.Results), len(cmds))
	}
	if refused != nil && refused.Code == idem.CodeUnauthorized { // the token was revoked meanwhile
		return c.errorReply(refused)
	}

	for n, i := range proposed {
		switch {
		case refused != nil && refused.Code == idem.CodeUpgradeNeeded && c.batchingMode != "", // one of the calls needs it
			refused == nil && d.Results[n].Outdated && !d.Results[n].Unknown && c.batchingMode != "",
			refused == nil && d.Results[n].Code == idem.CodeInFlight && items[i].wait > 0:
			results[i] = resendAlone
		case refused != nil:
			results[i] = c.countAndConvertBatchReply(&items[i], c.operationErrorReply(&items[i], refused))
		default:
			results[i] = c.countAndConvertBatchReply(&items[i], c.replyForResult(&items[i], d, &d.Results[n]))
		}
	}

	if refused == nil {
		rep.index, rep.at = d.Index, d.Time
	}
	return rep
}

// parseBatchItems finds the items of a batch. If everything is plain it needs one pass; otherwise
// the strict decoder reads the list, or refuses it.
func (b *requestBody) parseBatchItems() *idem.Error {
	var ok bool
	if b.items, b.members, ok = idem.PlainList(b.items[:0], b.members[:0], b.data, "operations"); ok {
		return nil
	}
	var list batchBody
	if err := idem.Unmarshal(b.data, &list); err != nil {
		return err
	}
	b.items, b.members = b.items[:0], b.members[:0]
	for _, data := range list.Operations {
		it := idem.Item{Data: data}
		first := len(b.members)
		if b.members, ok = idem.PlainMembers(b.members, data); ok {
			it.Members = b.members[first:len(b.members):len(b.members)]
		} else {
			b.members = b.members[:first]
		}
		b.items = append(b.items, it)
	}
	return nil
}

// decodeBatchItem reads one item of a batch: first its op, then the members of that operation.
func (o *keyOperation) decodeBatchItem(c *call, from *idem.Item) *idem.Error {
	in := undecodedOperation{data: from.Data, batch: true, members: from.Members, plain: from.Members != nil}
	op, err := in.opName()
	if err != nil {
		return err
	}
	decode, ok := operationDecoders[op]
	if !ok {
		return invalidRequestError("op must be reserve, commit, fail, release, extend, doubt, abandon, cancel, resolve or redact")
	}
	o.op = op
	if err := c.requireRole(roleRequiredFor(op), c.namespace); err != nil {
		return err
	}
	return decode(c, &in, o)
}

// opName returns the op of an item.
func (o *undecodedOperation) opName() (string, *idem.Error) {
	for i := range o.members {
		if string(o.members[i].Name) == "op" {
			op, _, err := decodeStringField("op", o.members[i].Value)
			return op, err
		}
	}
	return scanOpName(o.data)
}

// scanOpName finds the op of an item without decoding the rest.
func scanOpName(data jsontext.Value) (string, *idem.Error) {
	if data.Kind() != '{' {
		return "", invalidRequestError("an item must be an object")
	}

	dec := jsontext.NewDecoder(bytes.NewReader(data))
	_, _ = dec.ReadToken()
	for dec.PeekKind() == '"' {
		name, err := dec.ReadToken()
		if err != nil {
			break
		}
		if name.String() != "op" {
			if err := dec.SkipValue(); err != nil {
				break
			}
			continue
		}

		v, err := dec.ReadValue()
		if err != nil {
			break
		}
		op, _, bad := decodeStringField("op", v)
		return op, bad
	}
	return "", invalidRequestError("op is missing")
}

// countAndConvertBatchReply counts an item in the metrics, and returns the status and the body of its reply.
func (c *call) countAndConvertBatchReply(it *keyOperation, rep *reply) batchResult {
	switch {
	case it.op == "":
	case c.batchingMode != "":
		c.recordMetricsAndLog(it.op, rep.status, rep.outcome, it.key, it.correlationID)
	default:
		c.srv.metrics.countResponse(it.op, rep.outcome, c.namespace)
	}
	return batchResult{rep.status, rep.body}
}
