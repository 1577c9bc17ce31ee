package httpapi

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// Every form of a missing key is refused; none of them ends up in a shared record.
func TestB55_MissingKey(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.assertStateUnchanged(func() {
		for _, body := range []string{
			`{}`, `{"key":""}`, `{"key":null}`, `{"key":"  "}`, `{"key":"\t\n"}`, `{"idempotencyKey":null}`, `{"idempotencyKey":""}`,
			`{"key":null,"idempotencyKey":"good-key-0001"}`,
		} {
			resp := ts.postOp("reserve", body)
			resp.wantProblem(400, idem.CodeKeyMissing)
		}
		// null does not mean that the header or the fingerprint is used instead.
		ts.postOp("reserve", `{"key":null}`, "Idempotency-Key", "good-key-0001").wantProblem(400, idem.CodeKeyMissing)
		ts.postOp("reserve", `{"key":"","fingerprint":`+tradeFingerprint+`}`).wantProblem(400, idem.CodeKeyMissing)
		ts.postOp("reserve", `{"fingerprint":`+tradeFingerprint+`}`, "Idempotency-Key", "").wantProblem(400, idem.CodeKeyMissing)
		for _, op := range []string{"commit", "fail", "release", "extend", "cancel", "resolve"} {
			ts.postOp(op, `{}`).wantProblem(400, idem.CodeKeyMissing)
		}
	})
}

const tradeFingerprint = `{"kind":"trade","exchange":"kraken","symbol":"BTC-EUR","action":"buy","quantity":1.50,"mode":"live"}`

func TestKeyGrammar(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	for _, n := range []int{8, 256} {
		ts.postOp("reserve", `{"key":"`+strings.Repeat("k", n)+`"}`).wantStatus(201)
	}
	ts.assertStateUnchanged(func() {
		for _, n := range []int{1, 7, 257, 5000} {
			ts.postOp("reserve", `{"key":"`+strings.Repeat("k", n)+`"}`).wantProblem(400, idem.CodeKeyInvalid).wantDetail("key")
		}
		for b := range 256 {
			c := byte(b)
			if strings.IndexByte(keyCharacters, c) >= 0 {
				continue
			}
			if c < 0x80 {
				body := fmt.Sprintf(`{"key":"forbid-%s-0001"}`, fmt.Sprintf(`\u%04x`, c))
				ts.postOp("reserve", body).wantProblem(400, idem.CodeKeyInvalid).wantDetail("key")
			}
			// The same byte in a path is refused too, escaped or not.
			path := "/v1/namespaces/default/records/" + fmt.Sprintf("forbid-%%%02X-0001", c)
			if resp := ts.request("GET", path, ""); resp.status != 400 {
				t.Errorf("key with the byte %#02x in a path: got %d %s, want 400", c, resp.status, resp.raw)
			}
		}
		// The fingerprint is never used silently instead.
		ts.postOp("reserve", `{"key":"`+strings.Repeat("k", 257)+`","fingerprint":`+tradeFingerprint+`}`).wantProblem(400, idem.CodeKeyInvalid)
	})
}

func TestKeyHeader(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	token := ts.postOp("reserve", `{"attemptId":"`+attemptA+`"}`, "Idempotency-Key", "header-key-0001").wantStatus(201).stringAt("token")
	for _, h := range []string{`"header-key-0001"`, "header-key-0001"} {
		resp := ts.postOp("reserve", `{"attemptId":"`+attemptA+`"}`, "Idempotency-Key", h).wantStatus(201)
		if resp.stringAt("token") != token || resp.header.Get("Idempotency-Key") != "header-key-0001" {
			t.Errorf("reserve with Idempotency-Key %s = %s, want the claim of header-key-0001 resumed", h, resp.raw)
		}
	}
	ts.postOp("reserve", `{"key":"header-key-0001","attemptId":"`+attemptA+`"}`, "Idempotency-Key", `"header-key-0001"`).wantStatus(201)

	ts.assertStateUnchanged(func() {
		for _, lines := range [][]string{
			{"Idempotency-Key", "first-key-0001", "Idempotency-Key", "second-key-0001"},
			{"Idempotency-Key", "first-key-0001", "Idempotency-Key", "first-key-0001"},
			{"Idempotency-Key", "first-key-0001, second-key-0001"},
			{"Idempotency-Key", `"first-key-0001", "second-key-0001"`},
			{"Idempotency-Key", `"open-key-0001`},
			{"Idempotency-Key", "short"},
		} {
			ts.postOp("reserve", `{}`, lines...).wantProblem(400, idem.CodeKeyInvalid).wantDetail("Idempotency-Key")
			// A key in the body does not make up for a bad header.
			ts.postOp("reserve", `{"key":"first-key-0001"}`, lines...).wantProblem(400, idem.CodeKeyInvalid)
		}
		ts.postOp("reserve", `{"key":"body-key-0001"}`, "Idempotency-Key", "other-key-0001").wantProblem(400, idem.CodeKeyInvalid).wantDetail("differ")
		ts.postOp("reserve", `{"key":"body-key-0001","idempotencyKey":"other-key-0001"}`).wantProblem(400, idem.CodeKeyInvalid).wantDetail("differ")
		ts.postOp("reserve", `{"key":"body-key-0001"}`, "Idempotency-Key", "").wantProblem(400, idem.CodeKeyMissing)
	})

	// Settling calls accept the header as well.
	ts.postOp("commit", `{"token":"`+token+`"}`, "Idempotency-Key", "header-key-0001").wantStatus(200)

	// net/http accepts a raw 0xFF, but this API does not.
	ts.assertStateUnchanged(func() {
		res := ts.sendRawRequest("POST /v1/namespaces/default/reserve HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n" +
			"Idempotency-Key: raw-key-\xff0001\r\nContent-Length: 2\r\n\r\n{}")
		if res.StatusCode != 400 {
			t.Errorf("reserve with a raw 0xFF in the key: status = %d, want 400", res.StatusCode)
		}
	})
}

func TestFingerprint(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	resp := ts.postOp("reserve", `{"fingerprint":`+tradeFingerprint+`,"attemptId":"`+attemptA+`"}`).wantStatus(201)
	key := resp.stringAt("record", "key")
	if !strings.HasPrefix(key, "trade:kraken:BTC-EUR:BUY:1.5:live:") || resp.header.Get("Idempotency-Key") != key {
		t.Errorf("reserve by fingerprint: key = %q, header = %q, want the key of the normalised trade in both", key, resp.header.Get("Idempotency-Key"))
	}

	// A minute later it is still the same record, and the response names it.
	ts.node.advanceClock(61 * time.Second)
	resp = ts.postOp("reserve", `{"fingerprint":`+tradeFingerprint+`}`).wantProblem(409, idem.CodeUncertain)
	if resp.stringAt("key") != key {
		t.Errorf("the refusal names key %q, want %q", resp.stringAt("key"), key)
	}

	// A key takes precedence over a fingerprint.
	resp = ts.postOp("reserve", `{"key":"own-key-0001","fingerprint":`+tradeFingerprint+`}`).wantStatus(201)
	if resp.stringAt("record", "key") != "own-key-0001" {
		t.Errorf("reserve with a key and a fingerprint = %s, want the key own-key-0001", resp.raw)
	}

	ts.assertStateUnchanged(func() {
		for member, bad := range map[string]string{
			"kind":     strings.Replace(tradeFingerprint, "trade", "transfer", 1),
			"mode":     strings.Replace(tradeFingerprint, "live", "prod", 1),
			"exchange": strings.Replace(tradeFingerprint, `"kraken"`, `""`, 1),
			"quantity": strings.Replace(tradeFingerprint, "1.50", "1e400", 1),
			"symbol":   strings.Replace(tradeFingerprint, `"BTC-EUR"`, `7`, 1),
			"surprise": strings.Replace(tradeFingerprint, `{`, `{"surprise":1,`, 1),
		} {
			ts.postOp("reserve", `{"fingerprint":`+bad+`}`).wantProblem(400, idem.CodeInvalidRequest).wantDetail(member)
		}
	})
}

// One row for each kind of mistake in a body. Each refusal names the member.
func TestStrictBodies(t *testing.T) {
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
			{"reserve", `{"key":"good-key-0001","request":null,"requestHash":"req-1"}`, "requestHash"},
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
	ts.postOp("reserve", `{"key":"good-key-0004","ttl":1,"lease":31536000000,"wait":0}`).wantStatus(201)
	ts.postOp("reserve", `{"key":"good-key-0003","ttl":null,"lease":null,"wait":null,"attemptId":null,"operation":null}`).wantStatus(201)
}

// Which requests count as the same, and which as different (B53, B54).
func TestB54_RequestDigests(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	same := [][]string{
		{`{"a":1,"b":[1,2]}`, `{"b":[1,2],"a":1}`, `{ "a" : 1.0, "b":[1e0,2] }`},
		{`null`, ``},
		{`-0`, `0`},
		{`"\u0041"`, `"A"`},
	}
	different := [][2]string{
		{`[1,2]`, `[2,1]`},
		{`1`, `"1"`},
		{`9007199254740993`, `9007199254740992`},
		{`null`, `{}`},
		{`"\u00e9"`, `"e\u0301"`},
		{`{"amount":86351,"to":"acct_7094"}`, `{"amount":112556,"to":"acct_2726"}`},
	}
	ask := func(key, request string) *testResponse {
		member := ""
		if request != "" {
			member = `,"request":` + request
		}
		return ts.postOp("reserve", `{"key":"`+key+`","attemptId":"`+attemptA+`"`+member+`}`)
	}

	for i, group := range same {
		for _, r := range group {
			ask(fmt.Sprintf("same-key-%04d", i), r).wantStatus(201)
		}
	}

	for i, pair := range different {
		key := fmt.Sprintf("diff-key-%04d", i)
		ask(key, pair[0]).wantStatus(201)
		ask(key, pair[1]).wantProblem(422, idem.CodeKeyConflict).wantDetail("request")
	}
}

// Escaped, dotted, doubled and trailing paths lead to exactly the right key or to a
// refusal, never to a redirect or another namespace (B62, B63). Raw sockets, because
// clients clean paths.
func TestB62_B63_Paths(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.putNamespace("b", `{}`)
	ts.reserveKey("dotted.key-0001", attemptA)
	ts.request("POST", "/v1/namespaces/b/reserve", `{"key":"secret-key-0001"}`).wantStatus(201)

	ask := func(method, path string) (int, string) {
		body := ""
		if method == "POST" {
			body = `{"key":"path-key-0001"}`
		}
		res := ts.sendRawRequest(fmt.Sprintf("%s %s HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s",
			method, path, len(body), body))
		raw, _ := io.ReadAll(res.Body)
		if res.Header.Get("Location") != "" {
			t.Errorf("%s %s: Location = %q, want no redirect", method, path, res.Header.Get("Location"))
		}
		if ct := res.Header.Get("Content-Type"); res.StatusCode >= 400 && ct != "application/problem+json" {
			t.Errorf("%s %s: status %d has Content-Type %q, want application/problem+json", method, path, res.StatusCode, ct)
		}
		return res.StatusCode, string(raw)
	}

	for _, path := range []string{
		"/v1/namespaces/default/records/dotted.key-0001", "/v1/namespaces/default/records/dotted%2ekey-0001",
		"/v1/namespaces/default/records/dotted%2Ekey%2D0001", "/v1/namespaces/%64efault/records/dotted.key-0001",
	} {
		if status, raw := ask("GET", path); status != 200 || !strings.Contains(raw, `"dotted.key-0001"`) {
			t.Errorf("GET %s: got %d %s, want 200 with the record dotted.key-0001", path, status, raw)
		}
	}

	ts.assertStateUnchanged(func() {
		for path, want := range map[string]int{
			"/v1/namespaces/default/records/..%2f..%2fb%2frecords%2fsecret-key-0001": 400,
			"/v1/namespaces/default/records/../../b/records/secret-key-0001":         404,
			"/v1/namespaces/default/../b/records/secret-key-0001":                    404,
			"/v1/namespaces/default/%2e%2e/b/records/secret-key-0001":                404,
			"/v1/namespaces/..%2fb/records/secret-key-0001":                          400,
			"/v1/namespaces/default/records/dotted%252ekey-0001":                     400,
			"/v1/namespaces/default/records//dotted.key-0001":                        404,
			"//v1/namespaces/default/records/dotted.key-0001":                        404,
			"/v1//namespaces/default/records/dotted.key-0001":                        404,
			"/./v1/namespaces/default/records/dotted.key-0001":                       404,
			"/v1/namespaces/default/records/dotted.key-0001/":                        404,
			"/v1/namespaces/default/records/":                                        404,
			"/v1/namespaces/default/records/dotted.key-0001%00":                      400,
			"/v1/namespaces/default/records/dotted.key-0001%0a":                      400,
			"/v1/namespaces/default/records/dotted.key-0001%c3%a9":                   400,
			"/v1/namespaces/default/records/dotted.key-0001;a=b":                     400,
			"/v1/namespaces/DEFAULT/records/dotted.key-0001":                         400,
			"/v1/namespaces/default%2frecords/dotted.key-0001":                       404,
			"/v1/namespaces/default/records%2fdotted.key-0001":                       404,
			"/V1/namespaces/default/records/dotted.key-0001":                         404,
			"/v1/%6eamespaces/default/records/dotted.key-0001":                       404,
			"/v1/namespaces/" + strings.Repeat("n", 64) + "/records/dotted.key-0001": 400,
			"/healthz/": 404, "/healthz//": 404, "/readyz/": 404, "/v1": 404, "/v1/": 404, "/v1/namespaces/": 404, "/..": 404, "/%2e%2e": 404, "//": 404,
		} {
			if status, raw := ask("GET", path); status != want {
				t.Errorf("GET %s: %d, want %d: %s", path, status, want, raw)
			}
		}

		for _, path := range []string{
			"/v1/namespaces/default/reserve/", "/v1/namespaces/default/./reserve", "/v1/namespaces/default//reserve",
			"/v1/namespaces/default/reserve/.", "/v1/namespaces/default/x/../reserve", "//v1/namespaces/default/reserve",
		} {
			if status, raw := ask("POST", path); status != 404 {
				t.Errorf("POST %s: got %d %s, want 404", path, status, raw)
			}
		}
		if status, _ := ask("CONNECT", "example.org:443"); status != 404 && status != 405 && status != 400 {
			t.Errorf("CONNECT: status = %d, want 400, 404 or 405", status)
		}
	})

	// An absolute URL is the same path.
	if status, raw := ask("GET", "http://elsewhere/v1/namespaces/default/records/dotted.key-0001"); status != 200 {
		t.Errorf("GET with an absolute URL: got %d %s, want 200", status, raw)
	}
}

func TestQueries(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	const records = "/v1/namespaces/default/records"
	ts.reserveKey("query-key-0001", attemptA)

	for _, c := range []struct{ method, path, says string }{
		{"GET", records + "?surprise=1", "surprise"},
		{"GET", records + "?Limit=1", "Limit"},
		{"GET", records + "?limit=1&limit=2", "limit"},
		{"GET", records + "?limit=0", "limit"},
		{"GET", records + "?limit=1001", "limit"},
		{"GET", records + "?limit=", "limit"},
		{"GET", records + "?limit=%2B1", "limit"},
		{"GET", records + "?limit=ten", "limit"},
		{"GET", records + "?status=done", "status"},
		{"GET", records + "?status=", "status"},
		{"GET", records + "?prefix=a/b", "prefix"},
		{"GET", records + "?cursor=", "cursor"},
		{"GET", records + "?cursor=a%20b", "cursor"},
		{"GET", records + "?consistency=eventual", "consistency"},
		{"GET", records + "/query-key-0001?minIndex=-1", "minIndex"},
		{"GET", records + "/query-key-0001?minIndex=", "minIndex"},
		{"GET", records + "/query-key-0001?a;b", "query"},
		{"GET", records + "/query-key-0001?%zz", "query"},
		{"GET", "/v1/audit?cursor=x", "cursor"},
		{"GET", "/v1/audit?limit=1001", "limit"},
		{"GET", "/v1/stats?x=1", "x"},
		{"GET", "/readyz?verbose=maybe", "verbose"},
		{"POST", "/v1/namespaces/default/reserve?key=query-key-0009", "key"},
		{"DELETE", "/v1/namespaces/default?force=yes", "force"},
		{"DELETE", "/v1/namespaces/default?Force=true", "Force"},
	} {
		body := ""
		if c.method == "POST" {
			body = `{"key":"query-key-0009"}`
		}
		ts.assertStateUnchanged(func() {
			ts.request(c.method, c.path, body).wantProblem(400, idem.CodeInvalidRequest).wantDetail(c.says)
		})
	}

	ts.request("GET", records+"?"+url.Values{"prefix": {"query-"}, "limit": {"1000"}, "status": {"pending"}}.Encode(), "").wantStatus(200)
	ts.request("GET", "/healthz?probe=kubelet", "").wantStatus(200)

	for _, h := range [][]string{
		{"Onced-Timeout", "soon"}, {"Onced-Timeout", "0s"}, {"Onced-Timeout", ""}, {"Onced-Timeout", "1s", "Onced-Timeout", "1s"},
	} {
		ts.assertStateUnchanged(func() {
			ts.postOp("reserve", `{"key":"query-key-0009"}`, h...).wantProblem(400, idem.CodeInvalidRequest).wantDetail("Onced-Timeout")
		})
	}

	for _, tag := range []string{`1`, `W/"1"`, `*`, `"1", "2"`, `"x"`, `"0"`, `"01"`, `""`, `"+1"`} {
		ts.postOp("commit", `{"key":"query-key-0001","token":"1"}`, "If-Match", tag).wantProblem(400, idem.CodeInvalidRequest).wantDetail("If-Match")
	}
	ts.postOp("reserve", `{"key":"query-key-0009"}`, "If-Match", `"1"`).wantProblem(400, idem.CodeInvalidRequest).wantDetail("If-Match")
}

func TestMediaTypesAndSizes(t *testing.T) {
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
			ts.postOp("reserve", body, headers...).wantProblem(415, idem.CodeUnsupportedMediaType).wantDetail("Content-Type")
		}

		bodyOfSize := func(n int) string { return `{"key":"media-key-0002"` + strings.Repeat(" ", n-24) + `}` }
		ts.postOp("reserve", bodyOfSize(MaxBodyBytes+1)).wantProblem(413, idem.CodeRequestTooLarge).wantDetail("1 MiB")
		// Refused because of its Content-Length, before it is read.
		if res := ts.sendRawRequest("POST /v1/namespaces/default/reserve HTTP/1.1\r\nHost: x\r\n" +
			"Content-Type: application/json\r\nContent-Length: 1048577\r\n\r\n"); res.StatusCode != 413 {
			t.Errorf("Content-Length over the limit: status = %d, want 413", res.StatusCode)
		}

		// The same without a Content-Length.
		res := ts.sendRawRequest("POST /v1/namespaces/default/reserve HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n" +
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
		if res := readResponse(t, conn); res.StatusCode != 400 {
			t.Errorf("body shorter than its Content-Length: status = %d, want 400", res.StatusCode)
		}
	})

	resp := ts.postOp("reserve", `{"key":"media-key-0003"`+strings.Repeat(" ", MaxBodyBytes-24)+`}`)
	resp.wantStatus(201)
}

// Headers of 16 KiB are accepted; more is 431.
func TestHeaderLimit(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ask := func(total int) int {
		head := "GET /healthz HTTP/1.1\r\nHost: x\r\nX-Filler: "
		res := ts.sendRawRequest(head + strings.Repeat("f", total-len(head)-4) + "\r\n\r\n")
		return res.StatusCode
	}
	if got := ask(16<<10 - 512); got != 200 {
		t.Errorf("15.5 KiB of headers: status = %d, want 200", got)
	}
	if got := ask(16<<10 + 1); got != 431 {
		t.Errorf("over 16 KiB of headers: status = %d, want 431", got)
	}
}

// A body that arrives too slowly is refused. Neither that limit nor the request timeout
// ends a call that waits.
func TestSlowBody(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testSlowBody)
}

func testSlowBody(t *testing.T) {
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

func waitFor(t testing.TB, what string, cond func() bool) {
	t.Helper()
	patience, cancel := nodetest.Patient(context.Background(), 10*time.Second)
	defer cancel()
	for !cond() {
		if patience.Err() != nil {
			t.Fatalf("timed out after 10 s waiting for %s", what)
		}
		timer := time.NewTimer(time.Millisecond)
		<-timer.C
	}
}
