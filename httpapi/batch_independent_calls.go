package httpapi

import (
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// A batch with the query parameter joined holds independent calls, whose callers know nothing of
// each other. Each gets its response, and is counted and logged, as if it had come alone. A call
// that would delay or fail the others gets a batchItemResendInstruction, and nothing of it is applied. These
// are the values of the parameter.
const (
	batchingReplaysFirst = "replays-first"
	batchingAll          = "all"
)

// maxBatchedCallResponseBytes limits the stored responses that a batch of independent calls
// returns, so that small ones do not wait for large ones.
const maxBatchedCallResponseBytes = 1 << 20

// batchItemResendInstruction is the body for a batched call that was not applied. It says whether to send it
// again in a batch or alone.
type batchItemResendInstruction string

func (b batchItemResendInstruction) writeJSON(e *jsonEncoder) {
	e.writeRaw("{")
	e.stringField(`"again":`, string(b))
	e.writeRaw("}")
}

var (
	resendBatched = batchResult{status: http.StatusTemporaryRedirect, body: batchItemResendInstruction("joined")}
	resendAlone   = batchResult{status: http.StatusTemporaryRedirect, body: batchItemResendInstruction("alone")}
)

// parseIndependentBatchMode reads the query parameter joined.
func (c *call) parseIndependentBatchMode() *idem.Error {
	how, given := c.query["joined"]
	if given && how != batchingReplaysFirst && how != batchingAll {
		return invalidRequestError("joined must be replays-first or all")
	}
	c.batchingMode = how
	return nil
}

// findLocalReplaysInBatch returns the commands that can be replayed locally, if the batch asks for
// replays first.
func (c *call) findLocalReplaysInBatch(cmds []*fsm.Command) (d *fsm.Decision, replays []int) {
	if c.batchingMode == batchingReplaysFirst {
		return c.srv.node.ReplayEach(cmds)
	}
	return nil, nil
}

// proposeBatch proposes the commands of a batch. The claims of independent calls end with the
// connection, as single ones do. Outcomes are recorded whether or not their sender is still there.
func (c *call) proposeBatch(cmds []*fsm.Command) (*fsm.Decision, error) {
	keep := c.batchingMode == "" || !slices.ContainsFunc(cmds, fsm.Tokenless)
	ctx := c.newDeadlineContext(0, keep)
	defer ctx.cancel()
	d, fault := c.proposeAndRetryOutdated(ctx, cmds, func(cmds []*fsm.Command) (*fsm.Decision, error) {
		return c.proposeOnce(ctx, cmds, fsm.ProposeOptions{OmitLargeResponses: true})
	})
	if fault == nil || keep || !errors.Is(ctx.Err(), context.Canceled) {
		return d, fault
	}

	settling := slices.DeleteFunc(slices.Clone(cmds), fsm.Tokenless)
	if len(settling) == 0 {
		return nil, fault
	}
	d, err := c.proposeBatch(settling)
	if err != nil {
		return nil, &idem.Error{Code: idem.CodeUnavailable, Applied: idem.AppliedUnknown}
	}

	all := *d
	all.Results = slices.Clone(d.Results)
	for i, cmd := range cmds {
		if fsm.Tokenless(cmd) {
			all.Results = slices.Insert(all.Results, i, fsm.Result{Code: idem.CodeUnavailable, Unknown: true})
		}
	}
	return &all, nil
}

// applyDeadlineAndTraceparent reads the members that stand for the headers of a reserve in a batch
// of independent calls.
func (b *reserveBatchItem) applyDeadlineAndTraceparent(c *call, cmd *fsm.Command) *idem.Error {
	if c.batchingMode == "" && (b.Deadline != nil || b.Traceparent != nil) {
		return invalidRequestError("deadline and traceparent are allowed only in a joined batch")
	}
	if b.Traceparent != nil && idem.IsTraceparent(*b.Traceparent) {
		cmd.Traceparent = *b.Traceparent
	}
	if b.Deadline == nil {
		return nil
	}
	at, ok := parseDeadline(*b.Deadline)
	if !ok {
		return invalidRequestError("deadline must be a time, as Onced-Time gives them")
	}
	if c.notAfter == 0 || at < c.notAfter {
		cmd.NotAfterUs = int64(at)
	}
	return nil
}

func (b *reserveBatchItem) decodeField(s *pooledBodyStructs, name string, v []byte) bool {
	switch name {
	case "deadline":
		return s.decodeString(&b.Deadline, v)
	case "traceparent":
		return s.decodeString(&b.Traceparent, v)
	}
	return b.reserveBody.decodeField(s, name, v)
}
