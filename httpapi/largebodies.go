package httpapi

import (
	"errors"

	"github.com/onced/onced/idem"
)

const (
	// maxBodies limits the bytes of the large request bodies of a namespace that a node
	// works on. Each is in memory several times on its way into the log. Further calls wait.
	maxBodies = 32 << 20
	// largeBody is how much of a body must have arrived before it counts, so that callers
	// who only announce one keep nobody waiting.
	largeBody = 16 << 10
)

var (
	errNoRoomForBody = errors.New("no room for the body")

	overloadedByBodies = &idem.Error{
		Code:   idem.CodeOverloaded,
		Detail: "this node is handling too many large requests: nothing was changed, retry after Retry-After",
	}
)

// admit waits until the node has room for the whole body of c.
func (b *body) admit(c *call) error {
	size := int(c.r.ContentLength)
	if size < 0 {
		size = MaxBodyBytes
	}
	ctx := c.context(0, true)
	defer ctx.end()
	memory := c.bodyBudget(b.data)
	if !memory.acquire(ctx, c.namespace, ctx.basis.Credential, size) {
		return errNoRoomForBody
	}
	b.counted, b.countedIn, b.countedFor = size, memory, c.namespace
	return nil
}

// release stops counting b, which may be nil.
func (b *body) release() {
	if b != nil && b.counted > 0 {
		b.countedIn.give(b.countedFor, b.counted)
		b.counted = 0
	}
}
