package httpapi

import (
	"bytes"
	"slices"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/onced/onced/idem"
)

// Outcomes and renewals have buffers of their own, so that claims and replays cannot keep them out.
const (
	maxOutcomeBodies    = 32 << 20
	maxOutcomeResponses = 8 << 20
)

// isOutcome reports whether op is an outcome or a renewal.
func isOutcome(op string) bool {
	return op == "commit" || op == "fail" || op == "release" || op == "doubt" || op == "extend"
}

// bodyBudget returns the budget for the body of c, of which only the beginning has arrived.
// A batch counts as what its first item is.
func (c *call) bodyBudget(beginning []byte) *budget {
	op := c.operation
	if op == "batch" {
		op = firstOp(beginning)
	}
	if isOutcome(op) {
		return c.srv.outcomeBodies
	}
	return c.srv.bodies
}

// firstOp returns the op of the first item in the beginning of a batch, or "".
func firstOp(beginning []byte) string {
	dec := jsontext.NewDecoder(bytes.NewBuffer(beginning))
	for _, want := range []jsontext.Kind{'{', '"', '['} {
		if token, err := dec.ReadToken(); err != nil || token.Kind() != want {
			return ""
		}
	}
	op, _ := itemOp(beginning[dec.InputOffset():])
	return op
}

// responseBudget returns the budget for the response of c.
func (c *call) responseBudget() *budget {
	if c.passesReaders {
		return c.srv.outcomeResponses
	}
	return c.srv.unwritten
}

// admitResponse reports whether there is memory for the response to a batch. While slow readers
// hold all of the namespace's share, that is so only for a batch of outcomes.
func (c *call) admitResponse(items []idem.Item) bool {
	if c.srv.unwritten.room(c.namespace) > 0 {
		return true
	}
	c.passesReaders = !slices.ContainsFunc(items, func(item idem.Item) bool {
		op, _ := (&input{data: item.Data, members: item.Members}).op()
		return !isOutcome(op)
	})
	return c.passesReaders && c.srv.outcomeResponses.room(c.namespace) > 0
}
