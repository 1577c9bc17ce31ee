package httpapi

import (
	"errors"

	"github.com/onced/onced/idem"
)

const (
	// maxLargeBodyBytes limits the bytes of the large request bodies of a namespace that a node
	// works on. Each is in memory several times on its way into the log. Further calls wait.
	maxLargeBodyBytes = 32 << 20
	// largeBodyThreshold is how much of a body must have arrived before it counts, so that callers
	// who only announce one keep nobody waiting.
	largeBodyThreshold = 16 << 10
)

var (
	errNoMemoryForBody = errors.New("no room for the body")

	errTooManyLargeBodies = &idem.Error{
		Code:   idem.CodeOverloaded,
		Detail: "this node is handling too many large requests: nothing was changed, retry after Retry-After",
	}
)

// acquireMemoryBudget waits until the node has memory for the whole body of c.
func (b *requestBody) acquireMemoryBudget(c *call) error {
	size := int(c.r.ContentLength)
	if size < 0 {
		size = MaxBodyBytes
	}
	ctx := c.newDeadlineContext(0, true)
	defer ctx.cancel()
	memory := c.memoryBudgetForBody(b.data)
	if !memory.acquire(ctx, c.namespace, c.assumptionsForLeaderToCheck().Credential, size) {
		return errNoMemoryForBody
	}
	b.reservedBytes, b.budget, b.namespace = size, memory, c.namespace
	return nil
}

// releaseMemoryBudget returns the bytes of b, which may be nil, to their budget.
func (b *requestBody) releaseMemoryBudget() {
	if b != nil && b.reservedBytes > 0 {
		b.budget.release(b.namespace, b.reservedBytes)
		b.reservedBytes = 0
	}
}
