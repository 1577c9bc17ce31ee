package gateway

import (
	"net/http"

	"github.com/onced/onced/gateway/internal/payload"
	"github.com/onced/onced/idem"
)

const bodyConsumedMessage = "an earlier handler has read the body, so requests cannot be compared and are not run: put the guard before that handler, or let it restore Request.Body"

// readRequestBody reads the whole body. It refuses one with more than limit bytes.
func readRequestBody(w http.ResponseWriter, r *http.Request, limit int64) (*payload.Request, *idem.Error) {
	if s, ok := w.(actionHeaderStripper); ok {
		w = s.ResponseWriter // only net/http's own writer closes the connection after a body that is too large
	}
	return payload.Read(w, r, limit)
}
