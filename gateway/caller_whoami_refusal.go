package gateway

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/onced/onced/gateway/internal/recording"
)

// whoamiRefusal is what a caller gets of the response with which the service has refused to identify
// it. The service's own clients act on that: they refresh a token after a certain 401, WordPress's renews
// its nonce after a certain 403, and they pause after a 429. A refusal is never cached.
//
// It travels in the request's context, from identifyCallerByWhoami to the code that refuses the request.
type whoamiRefusal struct {
	header http.Header // nil: the service has not refused

	status int // 0 after a redirect or an incomplete body: the caller then gets the guard's own error
	body   []byte
}

type whoamiRefusalContextKey struct{}

// attachToRequest returns q with a context in which sendWhoamiRequest finds r.
func (r *whoamiRefusal) attachToRequest(q *http.Request) *http.Request {
	return q.WithContext(context.WithValue(q.Context(), whoamiRefusalContextKey{}, r))
}

// whoamiRefusalFromContext returns nil for a request that is only observed.
func whoamiRefusalFromContext(ctx context.Context) *whoamiRefusal {
	r, _ := ctx.Value(whoamiRefusalContextKey{}).(*whoamiRefusal)
	return r
}

func (r *whoamiRefusal) saveResponse(res *http.Response, body []byte, complete bool) {
	*r = whoamiRefusal{header: res.Header}
	if res.StatusCode/100 == 4 && complete {
		r.status, r.body = res.StatusCode, body
	}
}

// copyRetryHeaders copies the headers that tell a caller how and when to try again.
func (r *whoamiRefusal) copyRetryHeaders(to http.Header) {
	for _, name := range []string{"Www-Authenticate", "Retry-After"} {
		if lines := r.header[name]; lines != nil {
			to[name] = lines
		}
	}
}

// writeResponse sends the service's status and body, with only the headers that describe the body. Its cookies
// and CORS headers were meant for another request.
func (r *whoamiRefusal) writeResponse(w http.ResponseWriter) {
	h := w.Header()
	if !recording.HasContentEncoding(h) {
		h.Set("Content-Length", strconv.Itoa(len(r.body)))
		if coding := r.header["Content-Encoding"]; coding != nil {
			h["Content-Encoding"] = coding
		}
	}
	h["Content-Type"] = r.header["Content-Type"] // nil keeps net/http from guessing one
	h.Set("Cache-Control", "no-store")
	w.WriteHeader(r.status)
	_, _ = w.Write(r.body) // a caller that has disconnected will repeat its request
}

const listAllCredentials = `if the service needs one of these headers to identify a caller, add it to credentials, ` +
	`which must then list all credentials, ` +
	`as in credentials = ["header:X-WP-Nonce", "header:Authorization"]. If the caller was not signed in, nothing needs to change`

// headersNotSentToWhoami returns the names of the headers of q that the question lacks, except those that nearly
// every request has. The caller chooses them, so the text has a limit.
func headersNotSentToWhoami(question, q *http.Request) string {
	names := strings.Join(matchingHeaderNames(q.Header, func(name string) bool {
		return question.Header[name] == nil && name != "Connection" && !slices.Contains(commonHeaders, name)
	}), " ")
	return names[:min(len(names), 2000)]
}
