package httpapi

import (
	"encoding/json/jsontext"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/idem"
)

// A holder that stops without knowing its outcome reports that, and a person can then
// resolve the key at once.
func TestDoubtMakesAKeyUncertainAndResolvableAtOnce(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	resp := ts.postOp("reserve",
		`{"key":"doubt-key-0001","attemptId":"`+attemptA+`","lease":"90s","holder":"host-1, 42, v1"}`).wantStatus(201)
	if resp.stringAt("leaseRemaining") != "1m30s" || resp.valueAt("leaseRemainingMs") != 90000.0 ||
		resp.stringAt("record", "ttl") != "24h" {
		t.Errorf("reserve with a lease of 90s = %s, want 1m30s remaining and the ttl 24h", resp.raw)
	}

	held := `"key":"doubt-key-0001","token":"` + resp.stringAt("token") + `"`
	resp = ts.postOp("reserve", `{"key":"doubt-key-0001"}`).wantProblem(409, idem.CodeInFlight)
	if resp.stringAt("record", "holder") != "host-1, 42, v1" {
		t.Errorf("in-flight problem = %s, want it to name the holder", resp.raw)
	}
	ts.postOp("resolve", `{`+held+`,"verdict":"committed","reason":"r","actor":"ann"}`).
		wantProblem(409, idem.CodeInFlight)

	ts.node.advanceClock(time.Second)
	ts.postOp("doubt", `{"key":"doubt-key-0001","token":"1","reason":"r"}`).wantProblem(409, idem.CodeStaleToken)
	ts.postOp("doubt", `{`+held+`,"reason":"r","expectedVersion":9}`).wantProblem(412, idem.CodeStaleVersion)
	resp = ts.postOp("doubt", `{`+held+`,"reason":"the answer was cut"}`).wantStatus(200)
	if resp.stringAt("outcome") != "doubted" || resp.stringAt("record", "status") != "uncertain" ||
		resp.stringAt("record", "doubtReason") != "the answer was cut" {
		t.Errorf("doubt = %s, want the outcome doubted and an uncertain record with the reason", resp.raw)
	}

	ts.postOp("reserve", `{"key":"doubt-key-0001"}`).wantProblem(409, idem.CodeUncertain)
	ts.postOp("resolve", `{`+held+`,"verdict":"not_applied","reason":"r","actor":"ann"}`).
		wantProblem(409, idem.CodeInFlight)
	resp = ts.postOp("resolve",
		`{`+held+`,"verdict":"committed","response":{"id":1},"reason":"in the books","actor":"ann"}`).wantStatus(200)
	for name, want := range map[string]string{
		"actor": "ann", "reason": "in the books", "at": "2026-11-30T10:00:01.000Z", "uncertainSince": "2026-11-30T10:00:01.000Z",
	} {
		if got := resp.stringAt("record", "resolution", name); got != want {
			t.Errorf("resolution.%s = %q, want %q", name, got, want)
		}
	}
}

// A former holder can neither settle nor release its successor's claim (B46).
func TestB46_FormerHolderCannotChangeItsSuccessorsClaim(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.putNamespace("again", `{"onLeaseExpiry":"rerun","lease":"1s"}`)
	ask := func(op, body string) *testResponse { return ts.request("POST", "/v1/namespaces/again/"+op, body) }
	old := ask("reserve", `{"key":"owned-key-0001","attemptId":"`+attemptA+`"}`).wantStatus(201).stringAt("token")
	ts.node.advanceClock(2 * time.Second)
	resp := ts.request("GET", "/v1/namespaces/again/records/owned-key-0001", "").wantStatus(200)
	if resp.stringAt("status") != "uncertain" || resp.valueAt("takeover") != true {
		t.Errorf("record after its lease under rerun = %s, want uncertain with takeover", resp.raw)
	}
	resp = ask("reserve", `{"key":"owned-key-0001","attemptId":"`+attemptB+`"}`).wantStatus(201)
	if resp.stringAt("previousAttempt", "ended") != "lapsed" || resp.valueAt("attempt") != 2.0 {
		t.Errorf("grant that takes a key over = %s, want attempt 2 after a lapsed one", resp.raw)
	}
	ts.assertStateUnchanged(func() {
		for op, more := range map[string]string{"commit": "", "fail": `,"errorCode":"x"`, "release": "", "extend": ""} {
			ask(op, `{"key":"owned-key-0001","token":"`+old+`"`+more+`}`).wantProblem(409, idem.CodeStaleToken)
		}
	})
	ask("commit", `{"key":"owned-key-0001","token":"`+resp.stringAt("token")+`"}`).wantStatus(200)
}

// The same outcome written differently is the same; any other is not.
func TestRepeatedSettlementNeedsAnEquivalentOutcome(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	token := ts.reserveKey("same-key-0001", attemptA)
	head := `{"key":"same-key-0001","token":"` + token + `"`
	ts.postOp("fail", head+`,"errorCode":"x","response":{"a":1,"b":2}}`).wantStatus(200)
	ts.postOp("fail", head+`,"errorCode":"x","response":{ "b":2.0, "a":1e0 }}`).wantStatus(200)
	ts.postOp("fail", head+`,"errorCode":"y","response":{"a":1,"b":2}}`).wantProblem(409, idem.CodeAlreadySettled)
	ts.postOp("fail", head+`,"errorCode":"x","response":{"a":1,"b":3}}`).wantProblem(409, idem.CodeAlreadySettled)
	ts.postOp("commit", head+`,"response":{"a":1,"b":2}}`).wantProblem(409, idem.CodeAlreadySettled)
	// The digests must stay the same in all versions, and with them these kinds.
	want, _ := idem.OutcomeDigest("failed", "x", jsontext.Value(`{"a":1,"b":2}`), true)
	wantCommitted, _ := idem.OutcomeDigest("committed", "", jsontext.Value(`{"a":1,"b":2}`), true)
	ts.node.mu.Lock()
	defer ts.node.mu.Unlock()
	if d := ts.node.decided; d[1].OutcomeDigest != want || d[len(d)-1].OutcomeDigest != wantCommitted {
		t.Error("the outcome digests of fail and commit do not use the kinds \"failed\" and \"committed\"")
	}
}

// Secrets are removed from the response before the command is created, so neither the
// node nor the log sees them.
// Objects of payment SDKs have such fields, and a client refuses to replay a redacted result.
func TestASecretFieldWithoutAValueIsStoredAndKeepsItsDigest(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	const response = `{"client_secret":null,"password":""}`
	token := ts.reserveKey("order-7001", attemptA)
	got := ts.postOp("commit", `{"key":"order-7001","token":"`+token+`","response":`+response+`}`).wantStatus(200)
	if !strings.Contains(got.raw, response) || got.valueAt("record", "redacted") != nil {
		t.Errorf("commit of %s = %s, want it stored as sent", response, got.raw)
	}

	want, _ := idem.OutcomeDigest("committed", "", jsontext.Value(`{"client_secret":"[REDACTED]","password":"[REDACTED]"}`), true)
	ts.node.withLock(func() {
		if got := ts.node.decided[len(ts.node.decided)-1].OutcomeDigest; got != want {
			t.Errorf("the outcome has the digest %s, want %s, so that a commit that 0.9.0 has recorded can be repeated", got, want)
		}
	})
}

func TestSecretsAreRedactedBeforeTheyAreProposed(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.putNamespace("open", `{"redact":false}`)
	const response = `{"id":"r-1","Api-Key":{"deep":["s3cr3t-a"]},"note":"token AKIAIOSFODNN7EXAMPLE here","n":1.50}`
	for _, ns := range []string{"default", "open"} {
		path := "/v1/namespaces/" + ns + "/"
		for _, op := range []string{"commit", "fail", "resolve"} {
			key := op + "-key-0001"
			token := ts.request("POST", path+"reserve", `{"key":"`+key+`","attemptId":"`+attemptA+`","lease":"1ms"}`).
				wantStatus(201).stringAt("token")
			more := map[string]string{"commit": "", "fail": `,"errorCode":"x"`, "resolve": `,"verdict":"failed","errorCode":"x","reason":"r","actor":"a"`}[op]
			ts.node.advanceClock(2e6)
			body := `{"key":"` + key + `","token":"` + token + `","response":` + response + more + `}`

			first := ts.request("POST", path+op, body).wantStatus(200)
			again := ts.request("POST", path+op, body).wantStatus(200)
			replay := ts.request("POST", path+"reserve", `{"key":"`+key+`"}`).wantStatus(200)
			for _, resp := range []*testResponse{first, again, replay} {
				secret := strings.Contains(resp.raw, "s3cr3t") || strings.Contains(resp.raw, "AKIA")
				if secret != (ns == "open") {
					t.Errorf("namespace %s, %s: secret shown = %v, want it shown only where redact is off: %s",
						ns, op, secret, resp.raw)
				}
				pointers, _ := resp.valueAt("record", "redacted").([]any)
				if ns == "default" &&
					(len(pointers) != 2 || pointers[0] != "/Api-Key" || pointers[1] != "/note" || !strings.Contains(resp.raw, `"n":1.50`)) {
					t.Errorf("%s: redacted = %v in %s, want /Api-Key and /note, and the rest as sent",
						op, pointers, resp.raw)
				}
			}

			if resp := ts.request("POST", path+"batch", `{"operations":[{"op":"`+op+`",`+body[1:]+`]}`).
				wantStatus(200); ns == "default" && strings.Contains(resp.raw, "s3cr3t") {
				t.Errorf("a batch shows the secret: %s", resp.raw)
			}
		}
	}

	ts.node.mu.Lock()
	defer ts.node.mu.Unlock()
	for _, c := range ts.node.decided {
		if c.Namespace == "default" && strings.Contains(c.String(), "s3cr3t") {
			t.Errorf("a command carries the secret: %v", c)
		}
	}
}

// A pointer repeats the names around its value, so all of them could be far larger than the response.
func TestListOfRedactedSecretsIsBounded(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	for key, c := range map[string]struct{ secrets, pointers int }{"kept-0001": {2000, 3}, "omitted-0001": {20_000, 0}} {
		response := `{"` + strings.Repeat("x", 2000) + `":[` + strings.Repeat(`{"seed":1},`, c.secrets) + `0]}`
		resp := ts.postOp("commit",
			fmt.Sprintf(`{"key":%q,"token":%q,"response":%s}`, key, ts.reserveKey(key, attemptA), response)).
			wantStatus(200)
		if pointers, _ := resp.valueAt("record", "redacted").([]any); len(pointers) != c.pointers ||
			strings.Contains(resp.raw, `"seed":1`) {
			t.Errorf("%s: %d redaction pointers in a response of %d bytes, want %d and no secret",
				key, len(pointers), len(resp.raw), c.pointers)
		}
	}
}

// A response that is too large does not block the settlement. Its digest still
// distinguishes it from other outcomes.
func TestOversizedResponseIsOmittedButStillCommits(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	for name, size := range map[string]int{"over-max-0001": 64<<10 + 1, "over-any-0001": 256<<10 + 1} {
		token := ts.reserveKey(name, attemptA)
		body := func(c string) string {
			return `{"key":"` + name + `","token":"` + token + `","response":"` + strings.Repeat(c, size-2) + `"}`
		}
		for range 2 {
			resp := ts.postOp("commit", body("x")).wantStatus(200)
			if resp.valueAt("record", "responseOmitted") != true || resp.valueAt("record", "response") != nil {
				t.Errorf("commit of %s with too large a response = %.300s, want responseOmitted and no response",
					name, resp.raw)
			}
		}
		ts.postOp("commit", body("y")).wantProblem(409, idem.CodeAlreadySettled)
		resp := ts.postOp("reserve", `{"key":"`+name+`"}`).wantStatus(200)
		if resp.valueAt("record", "responseOmitted") != true {
			t.Errorf("replay of too large a response = %s, want responseOmitted", resp.raw)
		}
	}

	ts.node.mu.Lock()
	for _, c := range ts.node.decided {
		if len(c.Response) > 256<<10 {
			t.Errorf("a command carries %d bytes of response, want at most 256 KiB", len(c.Response))
		}
	}
	ts.node.mu.Unlock()

	// A holder whose response is too large to send says so. That is not the same as
	// having no response.
	token := ts.reserveKey("not-sent-0001", attemptA)
	omitted := `{"key":"not-sent-0001","token":"` + token + `","responseOmitted":true`
	ts.postOp("commit", omitted+`,"response":1}`).wantProblem(400, idem.CodeInvalidRequest)
	for range 2 {
		if resp := ts.postOp("commit", omitted+`}`).wantStatus(200); resp.valueAt("record", "responseOmitted") != true {
			t.Errorf("commit with responseOmitted = %s, want responseOmitted in the record", resp.raw)
		}
	}
	ts.postOp("commit", `{"key":"not-sent-0001","token":"`+token+`"}`).wantProblem(409, idem.CodeAlreadySettled)

	// Exactly the limit fits, counted without white space between tokens.
	token = ts.reserveKey("just-fits-0001", attemptA)
	resp := ts.postOp("commit",
		`{"key":"just-fits-0001","token":"`+token+`","response": [  "`+strings.Repeat("x", 64<<10-4)+`"  ] }`).
		wantStatus(200)
	if resp.valueAt("record", "responseOmitted") != nil {
		t.Error("a response of exactly maxResponseBytes was left out")
	}
}
