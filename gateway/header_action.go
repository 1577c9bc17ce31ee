package gateway

import (
	"net/http"
	"strings"

	"github.com/onced/onced/gateway/internal/recording"
)

// warnIfActionHeaderIsIgnored logs once for each rule that its service names outcomes in vain. The header is
// stripped, so nothing else would show a setting that was forgotten.
func (g *Guard) warnIfActionHeaderIsIgnored(r *Rule, head http.Header) {
	if !r.ActionHeader && head[recording.ActionHeader] != nil {
		g.warnOnce(r, "the service sends "+recording.ActionHeader+", but this route ignores that header, and settles each key by its status",
			"next", "if the service names every outcome of this route, set action-header = true (Rule.ActionHeader in Go)")
	}
}

// deleteActionHeader deletes the header Onced-Action in every spelling, and also as a trailer.
func deleteActionHeader(h http.Header) {
	for name := range h {
		if len(name) >= len(recording.ActionHeader) && isSameHeaderName(strings.TrimPrefix(name, http.TrailerPrefix), recording.ActionHeader) {
			delete(h, name)
		}
	}
}

// actionHeaderStripper keeps the header Onced-Action from the caller, who could be another service that passes on
// its headers. net/http reads the trailers after the handler has returned, so defer deleteActionHeader too.
type actionHeaderStripper struct{ http.ResponseWriter }

// WriteHeader implements http.ResponseWriter. The guard and the proxy call it before each body.
func (s actionHeaderStripper) WriteHeader(status int) {
	deleteActionHeader(s.Header())
	s.ResponseWriter.WriteHeader(status)
}

// Unwrap implements what http.ResponseController needs.
func (s actionHeaderStripper) Unwrap() http.ResponseWriter { return s.ResponseWriter }
