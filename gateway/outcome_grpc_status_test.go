package gateway

import (
	"net/http"
	"testing"
)

func encodeRPCFrame(flags byte, text string) string {
	return string([]byte{flags, 0, 0, 0, byte(len(text))}) + text
}

func attemptFactsFromRPCBody(p rpcProtocol, body string) attemptFacts {
	response := &capturedResponse{status: 200, sent: http.Header{}, maxBody: 1000}
	response.appendBody([]byte(body))
	return p.gatherResponseFacts(response, nil)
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
		want     Action
	}{
		{grpcWeb, message + encodeRPCFrame(0x80, "a: b\r\nGrpc-Status: 0\r\n"), Commit},
		{grpcWeb, encodeRPCFrame(0x80, "grpc-status:16\r\n"), Release},
		{grpcWeb, encodeRPCFrame(0x80, "grpc-status: 3"), Fail},
		{grpcWeb, encodeRPCFrame(0x80, "grpc-status: 8"), Uncertain},
		{grpcWeb, encodeRPCFrame(0x80, "grpc-status: 17"), Uncertain},
		{grpcWeb, message + encodeRPCFrame(0x80, "grpc-status: 16"), Uncertain},
		{grpcWeb, message, Uncertain},
		{grpcWeb, "", Uncertain},
		{grpcWebText, "AAAAAAIIBw==gAAAAA9ncnBjLXN0YXR1czowDQo=", Commit},
		{connectStream, message + encodeRPCFrame(2, "{}"), Commit},
		{connectStream, encodeRPCFrame(2, `{"error":{"code":"unauthenticated"}}`), Release},
		{connectStream, encodeRPCFrame(2, `{"error":{"code":"ok"}}`), Uncertain},
	} {
		if got := new(Rule).decideSettlement(attemptFactsFromRPCBody(c.protocol, c.body)).action; got != c.want {
			t.Errorf("action for the RPC response %q = %v, want %v", c.body, got, c.want)
		}
	}
}
