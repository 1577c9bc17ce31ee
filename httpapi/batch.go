package httpapi

import (
	"fmt"
	"net/http"
	"strconv"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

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
