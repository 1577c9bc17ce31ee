package httpapi

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// plainBodies are edge cases of what is read without the strict decoder.
var plainBodies = []string{
	`{"key":"plain-key-0001","formerKeys":["PLAIN-KEY-0001"]}`,
	`{"key":"plain-key-0001","formerKeys":["PLAIN-KEY-0001","PLAIN-KEY-0002"]}`,
	`{"key":"plain-key-0001"}`,
	`{"key":null,"idempotencyKey":"plain-key-0001"}`,
	`{"key":"plain-key-0001","idempotencyKey":"plain-key-0002"}`,
	`{"key":7}`,
	`{"Key":"plain-key-0001"}`,
	`{"key":"plain-key-0001","key":"plain-key-0001"}`,
	`{"key":"plain\u002dkey-0001"}`,
	`{"key":"plain-key-0001","unknown":1}`,
	`{"key":"plain-key-0001"} x`,
	`[]`,
	`{}`,
	``,
	` `,
	`{"key":""}`,
	`{"key":"plain-key-0001","operation":"pay","request":{"b":[1.50],"a":"é\n"},` +
		`"attemptId":"aaaaaaaaaaaaaaaa","ttl":"1h","lease":"30s","wait":"1s","correlationId":"c-1"}`,
	`{"key":"plain-key-0001","operation":null,"request":null,"attemptId":null,"ttl":null,"lease":null,"wait":null,"correlationId":null}`,
	`{"key":"plain-key-0001","operation":7}`,
	`{"key":"plain-key-0001","operation":"a\\b"}`,
	`{"key":"plain-key-0001","operation":"é"}`,
	`{"key":"plain-key-0001","request":{"a":1,"a":1}}`,
	`{"key":"plain-key-0001","request":1,"requestHash":"req-1"}`,
	`{"key":"plain-key-0001","requestHash":"req-1","ttl":"soon"}`,
	`{"key":"plain-key-0001","request":"\ud800"}`,
	`{"key":"plain-key-0001","request":1e999}`,
	`{"fingerprint":` + tradeFingerprint + `}`,
	`{"fingerprint":null,"key":"plain-key-0001"}`,
	`{"key":"plain-key-0001","token":"5","response":{"id":"ch_1","n":12.50},"expectedVersion":2,"correlationId":"c-1"}`,
	`{"key":"plain-key-0001","token":"5","response": [ 1 , 2 ]}`,
	`{"key":"plain-key-0001","token":"5","response":{"password":"x"}}`,
	`{"key":"plain-key-0001","token":"5","response":null}`,
	`{"key":"plain-key-0001","token":null}`,
	`{"key":"plain-key-0001","token":5}`,
	`{"key":"plain-key-0001","token":""}`,
	`{"key":"plain-key-0001","token":"5","responseOmitted":true}`,
	`{"key":"plain-key-0001","token":"5","responseOmitted":null}`,
	`{"key":"plain-key-0001","token":"5","responseOmitted":"true"}`,
	`{"key":"plain-key-0001","token":"5","responseOmitted":true,"response":1}`,
	`{"key":"plain-key-0001","token":"5","expectedVersion":0}`,
	`{"key":"plain-key-0001","token":"5","expectedVersion":null}`,
	`{"key":"plain-key-0001","token":"5","expectedVersion":1.0}`,
	`{"key":"plain-key-0001","token":"5","expectedVersion":-1}`,
	`{"key":"plain-key-0001","token":"5","expectedVersion":1e3}`,
	`{"key":"plain-key-0001","token":"5","expectedVersion":18446744073709551615}`,
	`{"key":"plain-key-0001","token":"5","expectedVersion":18446744073709551616}`,
	`{"key":"plain-key-0001","token":"5","errorCode":"declined","response":1}`,
	`{"key":"plain-key-0001","token":"5","errorCode":null}`,
	`{"key":"plain-key-0001","token":"5","reason":"r"}`,
	`{"key":"plain-key-0001","token":"5","lease":"30s"}`,
	`{"op":"reserve","key":"plain-key-0001"}`,
	`{"op":"commit","key":"plain-key-0001","token":"5"}`,
	`{"op":null}`,
	`{"op":null,"key":"plain-key-0001","idempotencyKey":null,"request":null,"requestHash":"req-1"}`,
	`{"op":null,"key":"plain-key-0001","token":"5","response":null,"responseOmitted":true}`,
	`{"op":"release","key":"plain-key-0001","token":"5","deadline":null,"traceparent":null}`,
	`{"idempotencyKey":null}`,
	`{"key":"plain-key-0001","attemptId":"00000000-0000-0000-0000-000000000000"}`,
	`{"op":7}`,
	`{"op":"x"}`,
	`{"op":"reserve","op":"commit"}`,
	`{"key":"plain-key-0001","op":"cancel","reason":"r"}`,
	`{"op":"fail","wait":"1s"}`,
	`{"op":"re\u0073erve","key":"plain-key-0001"}`,
	`{"key":"plain-key-0001","op":"reserve","request":{"op":"commit"}}`,
}

// newServerWithFixedIDs generates no random ids, so that decoding the same body twice gives the
// same result.
func newServerWithFixedIDs() *Server {
	return New(Options{Node: newFakeNode(), NewID: func() string { return "made-here-000001" }})
}

// decodeOperationAndDescribe returns everything that decoding an operation has produced.
func decodeOperationAndDescribe(s *Server, op string, in *undecodedOperation) string {
	c := &call{srv: s, credential: anonymousAdmin, namespace: "default", correlationID: "corr-0001", timeout: time.Second}
	c.r = httptest.NewRequestWithContext(context.Background(), http.MethodPost, "/", nil)
	it := keyOperation{op: op}
	err := operationDecoders[op](c, in, &it)
	cmd, _ := proto.MarshalOptions{Deterministic: true}.Marshal(it.cmd)
	fault := ""
	if err != nil {
		fault = string(err.Code) + ": " + err.Detail
	}
	return fmt.Sprintf("%q %x wait %v made %q key %q correlation %q", fault, cmd, it.wait, it.generatedAttemptID, it.key, it.correlationID)
}

// FuzzPlainBodyMatchesTheStrictDecoder: reading a body member by member gives the same command or refusal as
// the strict decoder, in a single call and in a batch.
func FuzzPlainBodyMatchesTheStrictDecoder(f *testing.F) {
	for _, s := range plainBodies {
		f.Add([]byte(s), "")
		f.Add([]byte(s), "plain-key-0001")
	}

	s := newServerWithFixedIDs()
	f.Fuzz(func(t *testing.T, data []byte, key string) {
		members, plain := idem.PlainMembers(nil, data)
		if !plain {
			return
		}

		before := bytes.Clone(data)
		named, _ := (&undecodedOperation{data: data, members: members, plain: true}).opName()
		for op := range operationDecoders {
			for _, batch := range []bool{false, true} {
				if batch && op != named {
					continue // its op selected another decoder, or none
				}
				slow := undecodedOperation{data: data, batch: batch}
				if key != "" && !batch {
					slow.keyHeader = []string{key}
				}
				fast := slow
				fast.members, fast.plain = members, true
				got, want := decodeOperationAndDescribe(s, op, &fast), decodeOperationAndDescribe(s, op, &slow)
				if got != want {
					t.Fatalf("%s of %q (in a batch: %v), read member by member =\n%s\nwant as by the strict decoder\n%s",
						op, data, batch, got, want)
				}
			}
		}

		fast := undecodedOperation{data: data, members: members, plain: true}
		slow := undecodedOperation{data: data}
		op, err := fast.opName()
		want, wantErr := slow.opName()
		if op != want || fmt.Sprint(err) != fmt.Sprint(wantErr) {
			t.Fatalf("op of %q: %q, %v; want %q, %v", data, op, err, want, wantErr)
		}

		if !bytes.Equal(data, before) {
			t.Fatalf("decoding changed the body %q to %q", before, data)
		}
	})
}

// TestPlainBody_NothingAliasesTheBody: decoded values do not change when the buffer of
// the body is reused for another call.
func TestPlainBody_NothingAliasesTheBody(t *testing.T) {
	t.Parallel()
	s := newServerWithFixedIDs()
	for _, text := range plainBodies {
		for op := range operationDecoders {
			data := []byte(text)
			members, plain := idem.PlainMembers(nil, data)
			in := undecodedOperation{data: data, members: members, plain: plain}
			c := &call{srv: s, credential: anonymousAdmin, namespace: "default", correlationID: "corr-0001", timeout: time.Second}
			c.r = httptest.NewRequestWithContext(context.Background(), http.MethodPost, "/", nil)
			it := keyOperation{op: op}
			_ = operationDecoders[op](c, &in, &it)
			before, _ := proto.MarshalOptions{Deterministic: true}.Marshal(it.cmd)
			for i := range data {
				data[i] = 'X'
			}
			after, _ := proto.MarshalOptions{Deterministic: true}.Marshal(it.cmd)
			if !bytes.Equal(before, after) || strings.Contains(it.key+it.correlationID+it.generatedAttemptID, "XX") {
				t.Errorf("%s of %s aliases its body: %q", op, text, it.cmd)
			}
		}
	}
}

// TestPlainBody_TypicalBodiesSkipTheStrictDecoder: typical bodies are read without the strict decoder.
func TestPlainBody_TypicalBodiesSkipTheStrictDecoder(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		body string
		into func(*pooledBodyStructs) fieldDecoder
	}{
		{benchReserveBody, func(s *pooledBodyStructs) fieldDecoder { return &s.reserve.reserveBody }},
		{`{"key":"plain-key-0001","formerKeys":["PLAIN-KEY-0001"]}`, func(s *pooledBodyStructs) fieldDecoder { return &s.reserve.reserveBody }},
		{benchCommitBody, func(s *pooledBodyStructs) fieldDecoder { return &s.commit.commitBody }},
		{
			`{"key":"plain-key-0001","token":"5","errorCode":"declined","expectedVersion":2}`,
			func(s *pooledBodyStructs) fieldDecoder { return &s.fail.failBody },
		},
		{`{"key":"plain-key-0001","token":"5","reason":"é"}`, func(s *pooledBodyStructs) fieldDecoder { return &s.release.releaseBody }},
		{`{"key":"plain-key-0001","token":"5","lease":"30s"}`, func(s *pooledBodyStructs) fieldDecoder { return &s.extend.extendBody }},
	} {
		members, plain := idem.PlainMembers(nil, []byte(c.body))
		s := getPooledBodyStructs()
		if !plain || !s.decodePlainFields(&undecodedOperation{members: members, plain: true}, c.into(s)) {
			t.Errorf("%s is left to the strict decoder, want it read member by member", c.body)
		}
		s.returnToPool()
	}
}

// One row for each kind of mistake in a body. Each refusal names the member.
func TestInvalidBodyIsRefusedNamingTheMember(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	token := ts.reserveKey("held-key-0001", attemptA)
	held := `"key":"held-key-0001","token":"` + token + `"`

	ts.assertStateUnchanged(func() {
		for _, c := range []struct{ op, body, says string }{
			{"reserve", `{"key":"good-key-0001","key":"good-key-0001"}`, "key"},
			{"reserve", `{"key":"good-key-0001","request":{"a":1,"a":2}}`, "request"},
			{"reserve", `{"key":"good-key-0001","request":1e400}`, "request"},
			{"reserve", `{"key":"good-key-0001","request":"\ud800"}`, "request"},
			{"reserve", "{\"key\":\"good-key-0001\",\"request\":\"\xff\"}", "request"},
			{"reserve", `{"key":"good-key-0001","request":` + strings.Repeat("[", 70) + strings.Repeat("]", 70) + `}`, "deep"},
			{"reserve", `{"key":"good-key-0001","Operation":"x"}`, "Operation"},
			{"reserve", `{"key":"good-key-0001","operation":7}`, "operation"},
			{"reserve", `{"key":"good-key-0001","operation":"` + strings.Repeat("o", 129) + `"}`, "operation"},
			{"reserve", `{"key":"good-key-0001","operation":"a\u0007"}`, "operation"},
			{"reserve", `{"key":7}`, "key"},
			{"reserve", `{"key":"good-key-0001"} {}`, "body"},
			{"reserve", `[]`, "body"},
			{"reserve", `null`, "body"},
			{"reserve", `{"key":"good-key-0001","request":1,"requestHash":"req-1"}`, "requestHash"},
			{"reserve", `{"key":"good-key-0001","request":{},"requestHash":"req-1"}`, "requestHash"},
			{"reserve", `{"key":"good-key-0001","requestHash":""}`, "requestHash"},
			{"reserve", `{"key":"good-key-0001","attemptId":"short"}`, "attemptId"},
			{"reserve", `{"key":"good-key-0001","attemptId":""}`, "attemptId"},
			{"reserve", `{"key":"good-key-0001","ttl":"0s"}`, "ttl"},
			{"reserve", `{"key":"good-key-0001","ttl":"8761h"}`, "ttl"},
			{"reserve", `{"key":"good-key-0001","ttl":""}`, "ttl"},
			{"reserve", `{"key":"good-key-0001","ttl":1.5}`, "ttl"},
			{"reserve", `{"key":"good-key-0001","ttl":-30}`, "ttl"},
			{"reserve", `{"key":"good-key-0001","ttl":31536000001}`, "ttl"},
			{"reserve", `{"key":"good-key-0001","lease":0}`, "lease"},
			{"reserve", `{"key":"good-key-0001","lease":true}`, "lease"},
			{"reserve", `{"key":"good-key-0001","holder":""}`, "holder"},
			{"reserve", `{"key":"good-key-0001","holder":"a\nb"}`, "holder"},
			{"reserve", `{"key":"good-key-0001","credentialHash":""}`, "credentialHash"},
			{"reserve", `{"key":"good-key-0001","callerEpoch":0}`, "callerEpoch"},
			{"reserve", `{"key":"good-key-0001","formerKeys":["short"]}`, "formerKeys"},
			{"reserve", `{"key":"good-key-0001","formerKeys":["good-key-0001","good-key-0002","good-key-0003","good-key-0004","good-key-0005"]}`, "formerKeys"},
			{"reserve", `{"key":"good-key-0001","keyBornMs":281474976710656}`, "keyBornMs"},
			{"reserve", `{"key":"good-key-0001","probe":"/orders/7"}`, "probe"},
			{"commit", `{` + held + `,"ttl":"0s"}`, "ttl"},
			{"doubt", `{` + held + `,"reason":"a\u0000b"}`, "reason"},
			{"doubt", `{` + held + `,"response":1}`, "response"},
			{"resolve", `{` + held + `,"verdict":"committed","reason":"r","actor":"a","sure":true}`, "sure"},
			{"reserve", `{"key":"good-key-0001","lease":"-1s"}`, "lease"},
			{"reserve", `{"key":"good-key-0001","lease":"999us"}`, "lease"},
			{"reserve", `{"key":"good-key-0001","wait":"60001ms"}`, "wait"},
			{"reserve", `{"key":"good-key-0001","wait":"-1s"}`, "wait"},
			{"reserve", `{"key":"good-key-0001","correlationId":"a\nb"}`, "correlationId"},
			{"reserve", `{"key":"good-key-0001","token":"1"}`, "token"},
			{"commit", `{"key":"held-key-0001","token":12}`, "token"},
			{"commit", `{"key":"held-key-0001","token":"1.5"}`, "token"},
			{"commit", `{"key":"held-key-0001","token":"01"}`, "token"},
			{"commit", `{"key":"held-key-0001","token":"99999999999999999999"}`, "token"},
			{"commit", `{` + held + `,"expectedVersion":0}`, "expectedVersion"},
			{"commit", `{` + held + `,"expectedVersion":-1}`, "expectedVersion"},
			{"commit", `{` + held + `,"expectedVersion":1.5}`, "expectedVersion"},
			{"commit", `{` + held + `,"errorCode":"x"}`, "errorCode"},
			{"commit", `{` + held + `,"response":{"a":1,"a":2}}`, "response"},
			{"commit", `{` + held + `,"response":` + strings.Repeat("[", 70) + strings.Repeat("]", 70) + `}`, "deep"},
			{"fail", `{` + held + `}`, "errorCode"},
			{"fail", `{` + held + `,"errorCode":""}`, "errorCode"},
			{"fail", `{` + held + `,"errorCode":"x","lease":"1s"}`, "lease"},
			{"release", `{` + held + `,"reason":"a\u0000b"}`, "reason"},
			{"release", `{` + held + `,"response":1}`, "response"},
			{"extend", `{` + held + `,"lease":"soon"}`, "lease"},
			{"cancel", `{"key":"good-key-0001"}`, "reason"},
			{"cancel", `{"key":"good-key-0001","reason":" "}`, "reason"},
			{"cancel", `{"key":"good-key-0001","reason":"x","token":"1"}`, "token"},
			{"resolve", `{` + held + `,"reason":"r","actor":"a"}`, "verdict"},
			{"resolve", `{` + held + `,"reason":"r","actor":"a","verdict":"done"}`, "verdict"},
			{"resolve", `{` + held + `,"verdict":"committed","actor":"a"}`, "reason"},
			{"resolve", `{` + held + `,"verdict":"committed","reason":"r"}`, "actor"},
			{"resolve", `{` + held + `,"verdict":"not_applied","reason":"r","actor":"a","response":1}`, "not_applied"},
			{"resolve", `{` + held + `,"verdict":"committed","reason":"r","actor":"a","errorCode":"x"}`, "errorCode"},
		} {
			ts.postOp(c.op, c.body).wantProblem(400, idem.CodeInvalidRequest).wantDetail(c.says)
		}
		ts.postOp("reserve", "").wantProblem(400, idem.CodeInvalidRequest).wantDetail("body")
		ts.postOp("commit", `{"key":"held-key-0001","token":""}`).wantProblem(400, idem.CodeTokenMissing)
		ts.postOp("commit", `{"key":"held-key-0001","token":null}`).wantProblem(400, idem.CodeTokenMissing)
	})

	// The longest and shortest values that are accepted.
	ts.postOp("reserve", `{"key":"good-key-0001","ttl":"1ms","lease":"1ms","wait":"0s","operation":""}`).wantStatus(201)
	ts.postOp("reserve", `{"key":"good-key-0002","ttl":"8760h","lease":"8760h","wait":"60s"}`).wantStatus(201)
	ts.postOp("reserve", `{"key":"good-key-0003","ttl":null,"lease":null,"wait":null,"attemptId":null,"operation":null}`).wantStatus(201)
	ts.allowUnpublishedForms().postOp("reserve", `{"key":"good-key-0004","ttl":1,"lease":31536000000,"wait":0}`).wantStatus(201)
}

// Releases up to 0.8.0 published these members as a string or an integer.
func TestNumberAsADurationMeansMilliseconds(t *testing.T) {
	t.Parallel()
	ts := startServerAtTopFeatureLevel(t).allowUnpublishedForms()
	for _, call := range []struct{ op, members, want string }{
		{"extend", `"lease":45000`, `"leaseRemaining":"45s"`},
		{"commit", `"ttl":86400`, `"expiresAt":"2026-11-30T10:01:26.400Z"`},
		{"fail", `"ttl":86400,"errorCode":"declined"`, `"expiresAt":"2026-11-30T10:01:26.400Z"`},
	} {
		key := "number-" + call.op
		body := `{"key":"` + key + `","token":"` + ts.reserveKey(key, attemptA) + `",` + call.members + `}`
		if resp := ts.postOp(call.op, body).wantStatus(200); !strings.Contains(resp.raw, call.want) {
			t.Errorf("%s = %s, want %s", resp.request, resp.raw, call.want)
		}
	}

	resp := ts.postOp("reserve", `{"key":"number-reserve","lease":90000,"ttl":7200000,"wait":10,"redriveFor":60000}`).wantStatus(201)
	if resp.stringAt("leaseRemaining") != "1m30s" || resp.stringAt("record", "ttl") != "2h" ||
		resp.stringAt("redriveUntil") != "2026-11-30T10:01:00.000Z" {
		t.Errorf("%s = %s, want a lease of 1m30s, a ttl of 2h and redrives for 1m", resp.request, resp.raw)
	}

	admin := ts.request("POST", "/v1/tokens", `{"name":"root","role":"admin","namespaces":["*"]}`).wantStatus(201).stringAt("secret")
	resp = ts.request("POST", "/v1/tokens/root/rotate", `{"overlap":60000}`, "Authorization", "Bearer "+admin).wantStatus(200)
	if got, want := resp.stringAt("olderEndsAt"), "2026-11-30T10:01:00.000Z"; got != want {
		t.Errorf("%s: olderEndsAt = %s, want %s", resp.request, got, want)
	}
}

func TestWrongMediaTypeOrBodySizeIsRefused(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	const body = `{"key":"media-key-0001","attemptId":"` + attemptA + `"}`
	for _, ct := range []string{"application/json", "Application/JSON", "application/json; charset=utf-8", `application/json;charset="UTF-8"`} {
		ts.postOp("reserve", body, "Content-Type", "-", "Content-Type", ct).wantStatus(201)
	}
	ts.postOp("reserve", body, "Accept", "text/html").wantStatus(201)

	ts.assertStateUnchanged(func() {
		for _, headers := range [][]string{
			{"Content-Type", "-"},
			{"Content-Type", "-", "Content-Type", "text/plain"},
			{"Content-Type", "-", "Content-Type", "application/jsonp"},
			{"Content-Type", "-", "Content-Type", "application/problem+json"},
			{"Content-Type", "-", "Content-Type", "application/json; charset=latin1"},
			{"Content-Type", "-", "Content-Type", "application/json; boundary=x"},
			{"Content-Type", "-", "Content-Type", "application/json; version=utf-8"},
			{"Content-Type", "-", "Content-Type", "application/x-www-form-urlencoded"},
			{"Content-Type", "application/json"}, // a second Content-Type
			{"Content-Encoding", "gzip"},
		} {
			ts.postOp("reserve", body, headers...).
				wantProblem(415, idem.CodeUnsupportedMediaType).wantDetail("Content-Type")
		}

		bodyOfSize := func(n int) string { return `{"key":"media-key-0002"` + strings.Repeat(" ", n-24) + `}` }
		ts.postOp("reserve", bodyOfSize(MaxBodyBytes+1)).wantProblem(413, idem.CodeRequestTooLarge).wantDetail("1.5 MiB")
		// Refused because of its Content-Length, before it is read.
		if res := ts.sendRawRequest("POST /v1/namespaces/default/reserve HTTP/1.1\r\nHost: x\r\n" +
			"Content-Type: application/json\r\nContent-Length: 1572865\r\n\r\n"); res.StatusCode != 413 {
			t.Errorf("Content-Length over the limit: status = %d, want 413", res.StatusCode)
		}

		// The same without a Content-Length.
		res := ts.sendRawRequest("POST /v1/namespaces/default/reserve HTTP/1.1\r\nHost: x\r\n" +
			"Content-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n" +
			fmt.Sprintf("%x\r\n%s\r\n0\r\n\r\n", MaxBodyBytes+1, bodyOfSize(MaxBodyBytes+1)))
		if res.StatusCode != 413 {
			t.Errorf("chunked body over the limit: status = %d, want 413", res.StatusCode)
		}

		// The body can be shorter than its Content-Length.
		conn, err := net.Dial("tcp", ts.addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_, _ = io.WriteString(conn, "POST /v1/namespaces/default/reserve HTTP/1.1\r\nHost: x\r\n"+
			"Content-Type: application/json\r\nContent-Length: 99\r\n\r\n"+body)
		_ = conn.(*net.TCPConn).CloseWrite()
		if res := readHTTPResponseFromConn(t, conn); res.StatusCode != 400 {
			t.Errorf("body shorter than its Content-Length: status = %d, want 400", res.StatusCode)
		}
	})

	resp := ts.postOp("reserve", `{"key":"media-key-0003"`+strings.Repeat(" ", MaxBodyBytes-24)+`}`)
	resp.wantStatus(201)
}

// A body that arrives too slowly is refused. Neither that limit nor the request timeout
// ends a call that waits.
func TestBodyTimeoutEndsSlowBodiesButNotWaitingCalls(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testBodyTimeoutEndsSlowBodiesButNotWaitingCalls)
}

func testBodyTimeoutEndsSlowBodiesButNotWaitingCalls(t *testing.T) {
	ts := startServerOnPipes(t, func(o *Options) { o.RequestTimeout = 100 * time.Millisecond })
	ts.srv.bodyTimeout = 50 * time.Millisecond
	res := ts.sendRawRequest("POST /v1/namespaces/default/reserve HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nContent-Length: 99\r\n\r\n{")
	if res.StatusCode != 400 {
		t.Errorf("body that arrives too slowly: status = %d, want 400", res.StatusCode)
	}

	token := ts.reserveKey("parked-key-0001", attemptA)
	answered := make(chan *testResponse, 1)
	go func() {
		answered <- ts.postOp("reserve", `{"key":"parked-key-0001","attemptId":"`+attemptB+`","wait":"20s"}`)
	}()
	waitFor(t, "the duplicate to reach the node", func() bool {
		ts.node.mu.Lock()
		defer ts.node.mu.Unlock()
		return len(ts.node.decided) >= 2
	})

	// Longer than the limit for bodies, to show that it no longer applies.
	timer := time.NewTimer(4 * ts.srv.bodyTimeout)
	<-timer.C
	ts.postOp("commit", `{"key":"parked-key-0001","token":"`+token+`"}`).wantStatus(200)
	if resp := nodetest.Receive(t, answered); resp.status != 200 || resp.stringAt("outcome") != "replayed" {
		t.Errorf("duplicate that waited beyond the body timeout: got %d %s, want a replay", resp.status, resp.raw)
	}

	ts.node.mu.Lock()
	defer ts.node.mu.Unlock()
	for i, err := range ts.node.ctxErrs {
		if err != nil {
			t.Errorf("the context of decision %d ended: %v", i, err)
		}
	}
}
