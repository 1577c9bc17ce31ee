package gateway

import (
	"compress/gzip"
	"encoding/base64"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/gateway/internal/recording"
)

func encodeRPCFrame(flags byte, text string) string {
	return string([]byte{flags, 0, 0, 0, byte(len(text))}) + text
}

func attemptFactsFromRPCBody(p rpcProtocol, body string) attemptFacts {
	response := &recording.Captured{Status: 200, Sent: http.Header{}, MaxBody: 1000}
	response.AppendBody([]byte(body))
	f := p.gatherResponseFacts(response, nil)
	f.ownRefusal = f.status == 401
	return f
}

func FuzzRPCFrames(f *testing.F) {
	f.Add(encodeRPCFrame(0, "a")+encodeRPCFrame(0x80, "grpc-status: 3"), uint8(0))
	f.Add(encodeRPCFrame(2, `{"error":{"code":"aborted"}}`), uint8(2))
	f.Fuzz(func(t *testing.T, body string, kind uint8) {
		p := grpcWeb + rpcProtocol(kind%3)
		if p == grpcWebText {
			attemptFactsFromRPCBody(p, body)
		} else if got := attemptFactsFromRPCBody(p, encodeRPCFrame(0, "message")+body); !got.inconclusive && got.status != 200 {
			t.Errorf("an RPC error after a message gives the facts %+v, want them inconclusive", got)
		}
	})
}

func TestRPC_StatusInTheBodyDecidesTheOutcome(t *testing.T) {
	message := encodeRPCFrame(0, "receipt")
	for _, c := range []struct {
		protocol rpcProtocol
		body     string
		want     settleAction
	}{
		{grpcWeb, message + encodeRPCFrame(0x80, "a: b\r\nGrpc-Status: 0\r\n"), settleCommit},
		{grpcWeb, encodeRPCFrame(0x80, "grpc-status:16\r\n"), settleRelease},
		{grpcWeb, encodeRPCFrame(0x80, "grpc-status: 3"), settleFail},
		{grpcWeb, encodeRPCFrame(0x80, "grpc-status: 8"), settleUncertain},
		{grpcWeb, encodeRPCFrame(0x80, "grpc-status: 17"), settleUncertain},
		{grpcWeb, encodeRPCFrame(0x80, "grpc-status: -1"), settleUncertain},
		{grpcWeb, encodeRPCFrame(0x80, "grpc-status: 1"), settleUncertain},
		{grpcWeb, encodeRPCFrame(0x80, "grpc-status: 16")[:19], settleUncertain},
		{grpcWeb, encodeRPCFrame(0x80, "{}"), settleUncertain},
		{grpcWeb, message + encodeRPCFrame(0x80, "grpc-status: 16"), settleUncertain},
		{grpcWeb, message, settleUncertain},
		{grpcWeb, "", settleUncertain},
		{grpcWebText, "AAAAAAIIBw==gAAAAA9ncnBjLXN0YXR1czowDQo=", settleCommit},
		{grpcWebText, "!!!!gAAAAA9ncnBjLXN0YXR1czowDQo=", settleUncertain},
		{connectStream, message + encodeRPCFrame(2, "{}"), settleCommit},
		{connectStream, encodeRPCFrame(2, `{"error":{"code":"unauthenticated"}}`), settleRelease},
		{connectStream, encodeRPCFrame(2, `{"error":{"code":"ok"}}`), settleUncertain},
		{connectStream, encodeRPCFrame(2, "broken"), settleUncertain},
	} {
		if got := new(settlePolicy).decideSettlement(attemptFactsFromRPCBody(c.protocol, c.body)).action; got != c.want {
			t.Errorf("action for the RPC response %q = %v, want %v", c.body, got, c.want)
		}
	}
}

// headerOf takes pairs of name and value.
func headerOf(pairs ...string) http.Header {
	h := http.Header{}
	for i := 0; i < len(pairs); i += 2 {
		h.Add(pairs[i], pairs[i+1])
	}
	return h
}

func TestRPC_HeadersSayWhereTheStatusIs(t *testing.T) {
	const native, web, connect = "application/grpc", "application/grpc-web+proto", "application/connect+json"
	compress := func(text string) string {
		var b strings.Builder
		zip := gzip.NewWriter(&b)
		_, _ = io.WriteString(zip, text)
		zip.Close()
		return b.String()
	}
	message, refusal := encodeRPCFrame(0, "receipt"), encodeRPCFrame(0x80, "grpc-status: 16")
	ok, refused := headerOf("Grpc-Status", "0"), headerOf("Grpc-Status", "16")

	for _, c := range []struct {
		name, media    string
		head, trailers http.Header
		body           string
		want           settleAction
	}{
		{"success in a trailer", native, headerOf(), ok, message, settleCommit},
		{"a refusal in a trailer", native, headerOf(), refused, "", settleRelease},
		{"a refusal after a message", native, headerOf(), refused, message, settleUncertain},
		{"no status", native, headerOf(), nil, message, settleUncertain},
		{"a frame of another protocol", native, headerOf(), ok, refusal, settleCommit},
		{"a refusal in a header", web, refused, nil, "", settleRelease},
		{"a refusal in a frame", web, headerOf(), nil, refusal, settleRelease},
		{"a refusal in base64", "application/grpc-web-text", headerOf(), nil, base64.StdEncoding.EncodeToString([]byte(refusal)), settleRelease},
		{"a compressed body", web, headerOf("Content-Encoding", "gzip"), nil, compress(refusal), settleRelease},
		{"a body in an unknown encoding", web, headerOf("Content-Encoding", "br"), refused, refusal, settleUncertain},
		{"a body that is too large", web, headerOf(), nil, refusal + strings.Repeat(message, 100), settleUncertain},
		{"a compressed frame", web, headerOf("Grpc-Encoding", "gzip"), nil, encodeRPCFrame(0x81, compress("grpc-status: 0")), settleCommit},
		{"a frame that is left uncompressed", web, headerOf("Grpc-Encoding", "gzip"), nil, refusal, settleRelease},
		{"a frame in an unknown encoding", web, headerOf("Grpc-Encoding", "br"), refused, encodeRPCFrame(0x81, "?"), settleUncertain},
		{"a compressed frame", connect, headerOf("Connect-Content-Encoding", "gzip"), nil, encodeRPCFrame(3, compress("{}")), settleCommit},
		{"an error", connect, headerOf(), nil, encodeRPCFrame(2, `{"error":{"code":"internal"}}`), settleUncertain},
	} {
		rule, response := new(settlePolicy), &recording.Captured{Status: 200, Sent: c.head.Clone(), MaxBody: 1000}
		response.Sent.Set("Content-Type", c.media)
		response.AppendBody([]byte(c.body))

		facts := rule.gatherResponseFacts(requestWithExpiredJWT(), time.Now(), response, c.trailers)
		if got := rule.decideSettlement(facts).action; got != c.want {
			t.Errorf("%s with %s: action = %v, want %v", c.media, c.name, got, c.want)
		}
	}
}

func requestWithExpiredJWT() *http.Request {
	q := httptest.NewRequest("POST", "/pay", nil)
	q.Header.Set("Authorization", "Bearer e30."+base64.RawURLEncoding.EncodeToString([]byte(`{"exp":1}`))+".c2ln")
	return q
}

func TestRPC_NoHeaderIsASignOfARefusal(t *testing.T) {
	for code, q := range map[string]*http.Request{"16": httptest.NewRequest("POST", "/pay", nil), "7": requestWithExpiredJWT()} {
		head := headerOf("Content-Type", "application/grpc", "Grpc-Status", code, "WWW-Authenticate", "Bearer")
		facts := new(settlePolicy).gatherResponseFacts(q, time.Now(), &recording.Captured{Status: 200, Sent: head}, nil)
		if got := new(settlePolicy).decideSettlement(facts); got != (settleDecision{action: settleUncertain, unbound: true, bareRefusal: true}) {
			t.Errorf("decision for the gRPC status %s = %+v, want a bare refusal", code, got)
		}
		if advice := facts.describeBareRefusal(true); strings.Contains(advice, "send that header") {
			t.Errorf("the advice for gRPC names a header: %s", advice)
		}
	}
}

// Connect sends 429 and 499 after the effect too. A proxy's 429, which is not JSON, comes before it.
func TestRPC_HTTPErrorDecidesUnlessItMayFollowTheEffect(t *testing.T) {
	connect := headerOf("Connect-Protocol-Version", "1")
	for _, c := range []struct {
		request http.Header
		status  int
		media   string
		rules   []settleStatusRule
		want    settleAction
	}{
		{connect, 429, "application/json", nil, settleUncertain},
		{connect, 499, "application/json", nil, settleUncertain},
		{connect, 429, "application/json", []settleStatusRule{{4, settleRelease}}, settleUncertain},
		{connect, 429, "application/json", []settleStatusRule{{429, settleRelease}}, settleRelease},
		{connect, 429, "text/plain", nil, settleRelease},
		{connect, 200, "application/json", nil, settleCommit},
		{connect, 400, "application/json", nil, settleFail},
		{nil, 429, "application/json", nil, settleRelease},
		{nil, 401, "application/grpc", nil, settleRelease},
	} {
		rule, q := &settlePolicy{Statuses: c.rules}, httptest.NewRequest("POST", "/pay", nil)
		q.Header = c.request

		facts := rule.gatherResponseFacts(q, time.Now(), &recording.Captured{Status: c.status, Sent: headerOf("Content-Type", c.media, "Retry-After", "1", "WWW-Authenticate", "Bearer")}, nil)
		if got := rule.decideSettlement(facts).action; got != c.want {
			t.Errorf("%d as %s to a request with %v, under the rules %v: action = %v, want %v",
				c.status, c.media, c.request, c.rules, got, c.want)
		}
	}
}
