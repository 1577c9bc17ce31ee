package gateway

import (
	"encoding/json/jsontext"
	"net/http"
	"strings"
	"time"

	"github.com/onced/onced/gateway/internal/payload"
	"github.com/onced/onced/gateway/internal/recording"
)

// maxInspectedBody is the largest body that is searched for a success or a soft failure.
const maxInspectedBody = 1 << 20

// gatherResponseFacts returns the facts of a whole response to q, which came in at the time arrived.
// It leaves out what only the guard knows: Chosen, SlashRedirect and Redrive.
func (p *settlePolicy) gatherResponseFacts(q *http.Request, arrived time.Time, response *recording.Captured, trailers http.Header) attemptFacts {
	if rpc := rpcProtocolOf(response.Sent); rpc != noRPC && response.Status == http.StatusOK {
		f := rpc.gatherResponseFacts(response, trailers)
		f.rpcStatus = true
		f.ownRefusal = f.hasSignOfOwnRefusal(q, arrived, response)
		if f.status == http.StatusOK && len(p.Success) > 0 {
			f.unrecognised = "its body is that of a gRPC call, so success cannot be matched"
		}
		return f
	}
	f := attemptFacts{
		status:   response.Status,
		replayed: strings.EqualFold(response.Sent.Get("Idempotent-Replayed"), "true"),
	}
	f.ownRefusal = f.hasSignOfOwnRefusal(q, arrived, response)
	f.inconclusive = p.isConnectRPCInconclusive(q, response)
	if f.status/100 != 2 || !p.hasBodyConditions() {
		return f
	}

	body, readable := decodedBody(response)
	f.unreadable = !readable
	var inDoubt bool
	if f.softFailed, inDoubt = p.matchSoftFail(body); inDoubt {
		f.unrecognised = softFailInDoubt
	}
	if len(p.Success) > 0 {
		f.unrecognised = p.whyBodyIsUnrecognised(body, f)
	}
	return f
}

func (p *settlePolicy) hasBodyConditions() bool { return len(p.SoftFail) > 0 || len(p.Success) > 0 }

// outcomeDependsOnResponseBody reports whether the action for a response to q depends on its body.
func (p *settlePolicy) outcomeDependsOnResponseBody(q *http.Request) bool {
	rpc := rpcProtocolOf(q.Header)
	return p.hasBodyConditions() || rpc != noRPC && rpc != nativeGRPC
}

// decodedBody returns the body without its encoding. ok is false if it is too large, or its encoding is not supported.
func decodedBody(c *recording.Captured) (body jsontext.Value, ok bool) {
	if !c.HasWholeBody() {
		return nil, false
	}
	body, err := payload.Decompress(c.KeptBody(), c.Sent["Content-Encoding"], maxInspectedBody)
	return body, err == nil
}
