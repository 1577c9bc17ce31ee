package httpapi

import (
	"slices"
)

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
