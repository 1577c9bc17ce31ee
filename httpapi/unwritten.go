package httpapi

import (
	"net/http"
	"time"

	"github.com/onced/onced/idem"
)

// Limits on what a node keeps in memory for callers that read slowly.
const (
	// maxUnwritten limits the bytes of large answers that wait to be written, for one
	// namespace. Beyond it further large answers are refused. Slow readers are
	// disconnected.
	maxUnwritten = 32 << 20
	// largeAnswer is the size from which an answer counts. The kernel takes a smaller
	// one at once, or it is small compared to what each connection costs.
	largeAnswer = 16 << 10
	// A caller has partTimeout to read each partSize of a large answer.
	partSize    = 1 << 20
	partTimeout = 10 * time.Second
)

// overloadedByReaders refuses a large answer while too many are unwritten.
var overloadedByReaders = &idem.Error{
	Code:   idem.CodeOverloaded,
	Detail: "this node has too many large responses waiting for slow clients: nothing was changed, retry after Retry-After",
}

// writeLarge writes b in parts. A caller that does not read each part in time is
// disconnected.
func (c *call) writeLarge(b []byte) {
	to := http.NewResponseController(c.w)
	for len(b) > 0 {
		_ = to.SetWriteDeadline(time.Now().Add(c.srv.partTime)) // every connection supports deadlines
		n, err := c.w.Write(b[:min(len(b), partSize)])
		if err != nil {
			return // a caller that has disconnected will repeat its call
		}
		b = b[n:]
	}
}
