package httpapi

import (
	"bytes"
	"encoding/json/jsontext"
	"slices"

	"github.com/onced/onced/idem"
)

// Outcomes and renewals have memory budgets of their own, so that claims and replays cannot keep
// them out.
const (
	maxOutcomeBodyBytes     = 32 << 20
	maxOutcomeResponseBytes = 8 << 20
)

func isOutcomeOrExtendOp(op string) bool {
	return op == "commit" || op == "fail" || op == "release" || op == "doubt" || op == "extend"
}

// memoryBudgetForBody returns the budget for the body of c, of which only the beginning has arrived.
// A batch counts as what its first item is.
func (c *call) memoryBudgetForBody(beginning []byte) *memoryBudget {
	op := c.operation
	if op == "batch" {
		op = firstOpInBatch(beginning)
	}
	if isOutcomeOrExtendOp(op) {
		return c.srv.outcomeBodyBudget
	}
	return c.srv.bodyBudget
}

// firstOpInBatch returns the op of the first item in the beginning of a batch, or "".
func firstOpInBatch(beginning []byte) string {
	dec := jsontext.NewDecoder(bytes.NewBuffer(beginning))
	for _, want := range []jsontext.Kind{'{', '"', '['} {
		if token, err := dec.ReadToken(); err != nil || token.Kind() != want {
			return ""
		}
	}
	op, _ := scanOpName(beginning[dec.InputOffset():])
	return op
}

func (c *call) memoryBudgetForResponse() *memoryBudget {
	if c.usesOutcomeBudget {
		return c.srv.outcomeResponseBudget
	}
	return c.srv.responseBudget
}

// hasMemoryForBatchResponse reports whether there is memory for the response to a batch. While slow
// readers hold all of the namespace's share, that is so only for a batch of outcomes.
func (c *call) hasMemoryForBatchResponse(items []idem.Item) bool {
	if c.srv.responseBudget.availableBytes(c.namespace) > 0 {
		return true
	}
	c.usesOutcomeBudget = !slices.ContainsFunc(items, func(item idem.Item) bool {
		op, _ := (&undecodedOperation{data: item.Data, members: item.Members}).opName()
		return !isOutcomeOrExtendOp(op)
	})
	return c.usesOutcomeBudget && c.srv.outcomeResponseBudget.availableBytes(c.namespace) > 0
}
