package settle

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

func attemptFactsFromRPCBody(p rpcProtocol, body string) Facts {
	response := &recording.Captured{Status: 200, Sent: http.Header{}, MaxBody: 1000}
	response.AppendBody([]byte(body))
	f := p.gatherResponseFacts(response, nil)
	f.ownRefusal = f.Status == 401
	return f
}

func FuzzRPCFrames(f *testing.F) {
	f.Add(encodeRPCFrame(0, "a")+encodeRPCFrame(0x80, "grpc-status: 3"), uint8(0))
	f.Add(encodeRPCFrame(2, `{"error":{"code":"aborted"}}`), uint8(2))
	f.Fuzz(func(t *testing.T, body string, kind uint8) {
		p := grpcWeb + rpcProtocol(kind%3)
		if p == grpcWebText {
			attemptFactsFromRPCBody(p, body)
		} else if got := attemptFactsFromRPCBody(p, encodeRPCFrame(0, "message")+body); !got.Inconclusive && got.Status != 200 {
			t.Errorf("an RPC error after a message gives the facts %+v, want them inconclusive", got)
		}
	})
}

func TestRPC_StatusInTheBodyDecidesTheOutcome(t *testing.T) {
	message := encodeRPCFrame(0, "receipt")
	for _, c := range []struct {
		protocol rpcProtocol
		body     string
		want     Action
	}{
		{grpcWeb, message + encodeRPCFrame(0x80, "a: b\r\nGrpc-Status: 0\r\n"), Commit},
		{grpcWeb, encodeRPCFrame(0x80, "grpc-status:16\r\n"), Release},
		{grpcWeb, encodeRPCFrame(0x80, "grpc-status: 3"), Fail},
		{grpcWeb, encodeRPCFrame(0x80, "grpc-status: 8"), Uncertain},
		{grpcWeb, encodeRPCFrame(0x80, "grpc-status: 17"), Uncertain},
		{grpcWeb, encodeRPCFrame(0x80, "grpc-status: -1"), Uncertain},
		{grpcWeb, encodeRPCFrame(0x80, "grpc-status: 1"), Uncertain},
		{grpcWeb, encodeRPCFrame(0x80, "grpc-status: 16")[:19], Uncertain},
		{grpcWeb, encodeRPCFrame(0x80, "{}"), Uncertain},
		{grpcWeb, message + encodeRPCFrame(0x80, "grpc-status: 16"), Uncertain},
		{grpcWeb, message, Uncertain},
		{grpcWeb, "", Uncertain},
		{grpcWebText, "AAAAAAIIBw==gAAAAA9ncnBjLXN0YXR1czowDQo=", Commit},
		{grpcWebText, "!!!!gAAAAA9ncnBjLXN0YXR1czowDQo=", Uncertain},
		{connectStream, message + encodeRPCFrame(2, "{}"), Commit},
		{connectStream, encodeRPCFrame(2, `{"error":{"code":"unauthenticated"}}`), Release},
		{connectStream, encodeRPCFrame(2, `{"error":{"code":"ok"}}`), Uncertain},
		{connectStream, encodeRPCFrame(2, "broken"), Uncertain},
	} {
		if got := new(Policy).Decide(attemptFactsFromRPCBody(c.protocol, c.body)).Action; got != c.want {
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
		want           Action
	}{
		{"success in a trailer", native, headerOf(), ok, message, Commit},
		{"a refusal in a trailer", native, headerOf(), refused, "", Release},
		{"a refusal after a message", native, headerOf(), refused, message, Uncertain},
		{"no status", native, headerOf(), nil, message, Uncertain},
		{"a frame of another protocol", native, headerOf(), ok, refusal, Commit},
		{"a refusal in a header", web, refused, nil, "", Release},
		{"a refusal in a frame", web, headerOf(), nil, refusal, Release},
		{"a refusal in base64", "application/grpc-web-text", headerOf(), nil, base64.StdEncoding.EncodeToString([]byte(refusal)), Release},
		{"a compressed body", web, headerOf("Content-Encoding", "gzip"), nil, compress(refusal), Release},
		{"a body in an unknown encoding", web, headerOf("Content-Encoding", "br"), refused, refusal, Uncertain},
		{"a body that is too large", web, headerOf(), nil, refusal + strings.Repeat(message, 100), Uncertain},
		{"a compressed frame", web, headerOf("Grpc-Encoding", "gzip"), nil, encodeRPCFrame(0x81, compress("grpc-status: 0")), Commit},
		{"a frame that is left uncompressed", web, headerOf("Grpc-Encoding", "gzip"), nil, refusal, Release},
		{"a frame in an unknown encoding", web, headerOf("Grpc-Encoding", "br"), refused, encodeRPCFrame(0x81, "?"), Uncertain},
		{"a compressed frame", connect, headerOf("Connect-Content-Encoding", "gzip"), nil, encodeRPCFrame(3, compress("{}")), Commit},
		{"an error", connect, headerOf(), nil, encodeRPCFrame(2, `{"error":{"code":"internal"}}`), Uncertain},
	} {
		rule, response := new(Policy), &recording.Captured{Status: 200, Sent: c.head.Clone(), MaxBody: 1000}
		response.Sent.Set("Content-Type", c.media)
		response.AppendBody([]byte(c.body))

		facts := rule.GatherFacts(requestWithExpiredJWT(), time.Now(), response, c.trailers)
		if got := rule.Decide(facts).Action; got != c.want {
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
		facts := new(Policy).GatherFacts(q, time.Now(), &recording.Captured{Status: 200, Sent: head}, nil)
		if got := new(Policy).Decide(facts); got != (Decision{Action: Uncertain, Unbound: true, BareRefusal: true}) {
			t.Errorf("decision for the gRPC status %s = %+v, want a bare refusal", code, got)
		}
		if advice := facts.DescribeBareRefusal(true); strings.Contains(advice, "send that header") {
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
		rules   []StatusRule
		want    Action
	}{
		{connect, 429, "application/json", nil, Uncertain},
		{connect, 499, "application/json", nil, Uncertain},
		{connect, 429, "application/json", []StatusRule{{4, Release}}, Uncertain},
		{connect, 429, "application/json", []StatusRule{{429, Release}}, Release},
		{connect, 429, "text/plain", nil, Release},
		{connect, 200, "application/json", nil, Commit},
		{connect, 400, "application/json", nil, Fail},
		{nil, 429, "application/json", nil, Release},
		{nil, 401, "application/grpc", nil, Release},
	} {
		rule, q := &Policy{Statuses: c.rules}, httptest.NewRequest("POST", "/pay", nil)
		q.Header = c.request

		facts := rule.GatherFacts(q, time.Now(), &recording.Captured{Status: c.status, Sent: headerOf("Content-Type", c.media, "Retry-After", "1", "WWW-Authenticate", "Bearer")}, nil)
		if got := rule.Decide(facts).Action; got != c.want {
			t.Errorf("%d as %s to a request with %v, under the rules %v: action = %v, want %v",
				c.status, c.media, c.request, c.rules, got, c.want)
		}
	}
}
