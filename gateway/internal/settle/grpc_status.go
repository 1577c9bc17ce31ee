package settle

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"encoding/json/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/onced/onced/gateway/internal/payload"
	"github.com/onced/onced/gateway/internal/recording"
)

// gRPC, gRPC-Web and Connect's streams respond with HTTP 200, and put their real status
// after the last message.

// rpcProtocol is a protocol whose status is not the HTTP status.
type rpcProtocol int

const (
	noRPC rpcProtocol = iota
	nativeGRPC
	grpcWeb
	grpcWebText
	connectStream
)

// rpcProtocolOf returns the protocol of a request or response with these headers.
func rpcProtocolOf(h http.Header) rpcProtocol {
	media := strings.ToLower(h.Get("Content-Type"))
	switch {
	case strings.HasPrefix(media, "application/grpc-web-text"):
		return grpcWebText
	case strings.HasPrefix(media, "application/grpc-web"):
		return grpcWeb
	case strings.HasPrefix(media, "application/grpc"):
		return nativeGRPC
	case strings.HasPrefix(media, "application/connect+"):
		return connectStream
	}
	return noRPC
}

// IsRPC reports whether a request or response with these headers belongs to gRPC, gRPC-Web or a stream of Connect.
func IsRPC(h http.Header) bool { return rpcProtocolOf(h) != noRPC }

// IsNativeGRPC reports whether a request or response with these headers belongs to gRPC itself.
func IsNativeGRPC(h http.Header) bool { return rpcProtocolOf(h) == nativeGRPC }

type rpcCode struct {
	name   string
	status int // the HTTP status that Connect maps it to
}

// rpcCodes are the status codes of gRPC, by their numbers.
var rpcCodes = []rpcCode{
	{"ok", 200},
	{"canceled", 499},
	{"unknown", 500},
	{"invalid_argument", 400},
	{"deadline_exceeded", 504},
	{"not_found", 404},
	{"already_exists", 409},
	{"permission_denied", 403},
	{"resource_exhausted", 429},
	{"failed_precondition", 400},
	{"aborted", 409},
	{"out_of_range", 400},
	{"unimplemented", 501},
	{"internal", 500},
	{"unavailable", 503},
	{"data_loss", 500},
	{"unauthenticated", 401},
}

// gatherResponseFacts returns the facts of a response with HTTP status 200.
func (p rpcProtocol) gatherResponseFacts(response *recording.Captured, trailers http.Header) Facts {
	status, messages := cmp.Or(trailers.Get("Grpc-Status"), response.Sent.Get("Grpc-Status")), response.Size > 0
	if p != nativeGRPC && messages {
		var inBody string
		inBody, messages = p.readStatusFromFrames(response)
		status = cmp.Or(inBody, status)
	}
	n, err := strconv.Atoi(status)
	if err != nil || n < 0 || n >= len(rpcCodes) {
		return Facts{Status: http.StatusInternalServerError, Inconclusive: true}
	}
	code := rpcCodes[n]
	// resource_exhausted may mean that the response was too large, after the effect.
	return Facts{
		Status:       code.status,
		Inconclusive: code.name == "canceled" || code.name == "resource_exhausted" || messages && code.name != "ok",
	}
}

// isConnectRPCInconclusive reports whether the response to a unary call of Connect, which has its code
// in the HTTP status, is canceled or resource_exhausted. A StatusRule for exactly that status
// overrides this.
func (p *Policy) isConnectRPCInconclusive(q *http.Request, response *recording.Captured) bool {
	status := response.Status
	return (status == http.StatusTooManyRequests || status == 499) && len(q.Header["Connect-Protocol-Version"]) > 0 &&
		strings.HasPrefix(response.Sent.Get("Content-Type"), "application/json") &&
		!slices.ContainsFunc(p.Statuses, func(s StatusRule) bool { return s.Status == status })
}

// The flags of a frame.
const (
	frameCompressed  = 0x01
	frameEndOfStream = 0x02 // Connect
	frameTrailers    = 0x80 // gRPC-Web
)

// readStatusFromFrames returns the status in the last frame of a body, or "", and whether a message
// may have come before it.
func (p rpcProtocol) readStatusFromFrames(response *recording.Captured) (status string, messages bool) {
	body, err := payload.Decompress(response.KeptBody(), response.Sent["Content-Encoding"], MaxInspectedBody)
	if err != nil || !response.HasWholeBody() {
		return "", true
	}
	if p == grpcWebText {
		body = decodeChunkedBase64(body)
	}

	for len(body) >= 5 {
		flags, size := body[0], int64(binary.BigEndian.Uint32(body[1:]))
		if size > int64(len(body)-5) {
			break
		}
		frame := body[5 : 5+size]
		if body = body[5+size:]; flags&(frameEndOfStream|frameTrailers) == 0 {
			messages = true
			continue
		}

		if flags&frameCompressed != 0 {
			coding := cmp.Or(response.Sent.Get("Grpc-Encoding"), response.Sent.Get("Connect-Content-Encoding"))
			if frame, err = payload.Decompress(frame, []string{coding}, MaxInspectedBody); err != nil {
				break
			}
		}
		return p.parseStatusFrame(frame), messages
	}
	return "", true
}

// parseStatusFrame returns the number of the status in a last frame, or "".
func (p rpcProtocol) parseStatusFrame(frame []byte) string {
	if p != connectStream {
		for line := range strings.Lines(string(frame)) {
			if name, value, _ := strings.Cut(line, ":"); strings.EqualFold(name, "grpc-status") {
				return strings.TrimSpace(value)
			}
		}
		return ""
	}
	var end struct {
		Error *struct {
			Code string `json:"code"`
		} `json:"error"`
	}
	if json.Unmarshal(frame, &end) != nil {
		return ""
	}
	if end.Error == nil {
		return "0"
	}
	if n := slices.IndexFunc(rpcCodes, func(c rpcCode) bool { return c.name == end.Error.Code }); n > 0 {
		return strconv.Itoa(n)
	}
	return ""
}

// decodeChunkedBase64 decodes base64 that is padded after each write, up to its first fault.
func decodeChunkedBase64(text []byte) (plain []byte) {
	for group := range slices.Chunk(bytes.TrimSpace(text), 4) {
		var err error
		if plain, err = base64.StdEncoding.AppendDecode(plain, group); err != nil {
			break
		}
	}
	return plain
}
