package settle

import (
	"encoding/json/jsontext"
	"net/http"
	"strings"
	"time"

	"github.com/onced/onced/gateway/internal/payload"
	"github.com/onced/onced/gateway/internal/recording"
)

// MaxInspectedBody is the largest body that is searched for a success or a soft failure.
const MaxInspectedBody = 1 << 20

// GatherFacts returns the facts of a whole response to q, which came in at the time arrived.
// It leaves out what only the guard knows: Chosen, SlashRedirect and Redrive.
func (p *Policy) GatherFacts(q *http.Request, arrived time.Time, response *recording.Captured, trailers http.Header) Facts {
	if rpc := rpcProtocolOf(response.Sent); rpc != noRPC && response.Status == http.StatusOK {
		f := rpc.gatherResponseFacts(response, trailers)
		f.rpcStatus = true
		f.ownRefusal = f.hasSignOfOwnRefusal(q, arrived, response)
		if f.Status == http.StatusOK && len(p.Success) > 0 {
			f.Unrecognised = "its body is that of a gRPC call, so success cannot be matched"
		}
		return f
	}
	f := Facts{
		Status:   response.Status,
		replayed: strings.EqualFold(response.Sent.Get("Idempotent-Replayed"), "true"),
	}
	f.ownRefusal = f.hasSignOfOwnRefusal(q, arrived, response)
	f.Inconclusive = p.isConnectRPCInconclusive(q, response)
	if f.Status/100 != 2 || !p.hasBodyConditions() {
		return f
	}

	body, readable := decodedBody(response)
	f.Unreadable = !readable
	var inDoubt bool
	if f.SoftFailed, inDoubt = p.matchSoftFail(body); inDoubt {
		f.Unrecognised = softFailInDoubt
	}
	if len(p.Success) > 0 {
		f.Unrecognised = p.whyBodyIsUnrecognised(body, f)
	}
	return f
}

func (p *Policy) hasBodyConditions() bool { return len(p.SoftFail) > 0 || len(p.Success) > 0 }

// DependsOnBody reports whether the action for a response to q depends on its body.
func (p *Policy) DependsOnBody(q *http.Request) bool {
	rpc := rpcProtocolOf(q.Header)
	return p.hasBodyConditions() || rpc != noRPC && rpc != nativeGRPC
}

// decodedBody returns the body without its encoding. ok is false if it is too large, or its encoding is not supported.
func decodedBody(c *recording.Captured) (body jsontext.Value, ok bool) {
	if !c.HasWholeBody() {
		return nil, false
	}
	body, err := payload.Decompress(c.KeptBody(), c.Sent["Content-Encoding"], MaxInspectedBody)
	return body, err == nil
}
