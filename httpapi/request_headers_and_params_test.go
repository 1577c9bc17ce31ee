package httpapi

import (
	"fmt"
	"net/url"
	"testing"
	"time"

	"github.com/onced/onced/idem"
)

func TestIdempotencyKeyHeaderIsParsedStrictly(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	token := ts.postOp("reserve", `{"attemptId":"`+attemptA+`"}`, "Idempotency-Key", "header-key-0001").
		wantStatus(201).stringAt("token")
	for _, h := range []string{`"header-key-0001"`, "header-key-0001"} {
		resp := ts.postOp("reserve", `{"attemptId":"`+attemptA+`"}`, "Idempotency-Key", h).wantStatus(201)
		if resp.stringAt("token") != token || resp.header.Get("Idempotency-Key") != "header-key-0001" {
			t.Errorf("reserve with Idempotency-Key %s = %s, want the claim of header-key-0001 resumed", h, resp.raw)
		}
	}
	ts.postOp("reserve", `{"key":"header-key-0001","attemptId":"`+attemptA+`"}`, "Idempotency-Key",
		`"header-key-0001"`).wantStatus(201)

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
		ts.postOp("reserve", `{"key":"body-key-0001"}`, "Idempotency-Key", "other-key-0001").
			wantProblem(400, idem.CodeKeyInvalid).wantDetail("differ")
		ts.postOp("reserve", `{"key":"body-key-0001","idempotencyKey":"other-key-0001"}`).
			wantProblem(400, idem.CodeKeyInvalid).wantDetail("differ")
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

func TestInvalidQueryParametersAndHeadersAreRefused(t *testing.T) {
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

	ts.request("GET", records+"?"+url.Values{"prefix": {"query-"}, "limit": {"1000"}, "status": {"pending"}}.Encode(),
		"").wantStatus(200)
	ts.request("GET", "/healthz?probe=kubelet", "").wantStatus(200)

	for _, h := range [][]string{
		{"Onced-Timeout", "soon"}, {"Onced-Timeout", "0s"}, {"Onced-Timeout", ""}, {"Onced-Timeout", "1s", "Onced-Timeout", "1s"},
	} {
		ts.assertStateUnchanged(func() {
			ts.postOp("reserve", `{"key":"query-key-0009"}`, h...).
				wantProblem(400, idem.CodeInvalidRequest).wantDetail("Onced-Timeout")
		})
	}

	for _, tag := range []string{`1`, `W/"1"`, `*`, `"1", "2"`, `"x"`, `"0"`, `"01"`, `""`, `"+1"`} {
		ts.postOp("commit", `{"key":"query-key-0001","token":"1"}`, "If-Match", tag).
			wantProblem(400, idem.CodeInvalidRequest).wantDetail("If-Match")
	}
	ts.postOp("reserve", `{"key":"query-key-0009"}`, "If-Match", `"1"`).
		wantProblem(400, idem.CodeInvalidRequest).wantDetail("If-Match")
}

// A call that is decided after its caller's deadline changes nothing.
func TestCallPastItsDeadlineHeaderChangesNothing(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.postOp("reserve", `{"key":"late-key-0001"}`, "Onced-Deadline", "soon").
		wantProblem(400, idem.CodeInvalidRequest).wantDetail("Onced-Deadline")
	for _, op := range []string{"reserve", "cancel"} {
		body := `{"key":"late-key-0001"}`
		if op == "cancel" {
			body = `{"key":"late-key-0001","reason":"r"}`
		}
		resp := ts.postOp(op, body, "Onced-Deadline", "2026-11-30T09:59:59.999Z").wantProblem(503, idem.CodeUnavailable)
		if resp.stringAt("applied") != "no" {
			t.Errorf("%s after its Onced-Deadline = %s, want applied \"no\"", op, resp.raw)
		}
	}
	ts.request("GET", "/v1/namespaces/default/records/late-key-0001", "").wantProblem(404, idem.CodeNotFound)
	ts.postOp("reserve", `{"key":"late-key-0001"}`, "Onced-Deadline", "2026-11-30T10:00:00.000Z").wantStatus(201)
}

func TestIfMatchRefusesAStaleVersion(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	for i, op := range []string{"commit", "fail", "release", "extend"} {
		key := fmt.Sprintf("match-key-%04d", i)
		token := ts.reserveKey(key, attemptA)
		body := `{"key":"` + key + `","token":"` + token + `"`
		if op == "fail" {
			body += `,"errorCode":"x"`
		}
		if op == "extend" {
			body += `,"lease":"50m"`
		}

		ts.assertStateUnchanged(func() {
			resp := ts.postOp(op, body+`}`, "If-Match", `"7"`).wantProblem(412, idem.CodeStaleVersion).wantDetail("7")
			resp.wantDetail("1")
			ts.postOp(op, body+`,"expectedVersion":7}`).wantProblem(412, idem.CodeStaleVersion).wantDetail("7")
			ts.postOp(op, body+`,"expectedVersion":1}`, "If-Match", `"7"`).
				wantProblem(400, idem.CodeInvalidRequest).wantDetail("differ")
			ts.postOp(op, body+`,"expectedVersion":7}`, "If-Match", `"1"`).
				wantProblem(400, idem.CodeInvalidRequest).wantDetail("differ")
		})

		ts.postOp(op, body+`,"expectedVersion":1}`, "If-Match", `"1"`).wantStatus(200)
		if op != "extend" { // for a repeated settlement the version is not compared
			ts.postOp(op, body+`}`, "If-Match", `"1"`).wantStatus(200)
		}
	}

	token := ts.reserveKey("match-key-0009", attemptA)
	ts.node.advanceClock(time.Hour)
	body := `{"key":"match-key-0009","token":"` + token + `","verdict":"committed","reason":"r","actor":"a"}`
	ts.postOp("resolve", body, "If-Match", `"7"`).wantProblem(412, idem.CodeStaleVersion)
	ts.postOp("resolve", body, "If-Match", `"1"`).wantStatus(200)
}
