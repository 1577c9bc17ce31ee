package httpapi

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// A grant says exclusive only if no policy and no retry can take the key over.
func TestGrantIsExclusiveOnlyIfNobodyCanTakeItOver(t *testing.T) {
	t.Parallel()
	const safe, rerun, redrive = `{"onLeaseExpiry":"uncertain"}`, `{"onLeaseExpiry":"rerun"}`, `,"redriveFor":"1h"`
	for name, c := range map[string]struct {
		atClaim, more string
		exclusive     bool
	}{
		"by default":   {safe, "", true},
		"under rerun":  {rerun, "", false},
		"with redrive": {safe, redrive, false},
	} {
		t.Run(name, func(t *testing.T) {
			ts := startTestServer(t)
			if _, err := ts.node.Propose(t.Context(), []*fsm.Command{{Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level}}, 0); err != nil {
				t.Fatal(err)
			}

			for _, policy := range []string{c.atClaim, safe, rerun} { // the same attempt resumes its claim
				ts.request("PUT", "/v1/namespaces/default", policy).wantStatus(200)
				resp := ts.postOp("reserve", `{"key":"exclusive-0001","attemptId":"`+attemptA+`"`+c.more+`}`).
					wantStatus(201)
				if got := resp.valueAt("exclusive"); (got == true) != c.exclusive || got == false {
					t.Errorf("grant under the policy %s = %s, want exclusive = %t (left out if false)",
						policy, resp.raw, c.exclusive)
				}
			}

			ts.node.advanceClock(time.Minute)
			want := 201
			if c.exclusive {
				want = 409
			}
			if resp := ts.postOp("reserve", `{"key":"exclusive-0001"`+c.more+`}`); resp.status != want {
				t.Errorf("reserve by another attempt after the lease = %s, want status %d", resp.raw, want)
			}
		})
	}
}

const tradeFingerprint = `{"kind":"trade","exchange":"kraken","symbol":"BTC-EUR","action":"buy","quantity":1.50,"mode":"live"}`

func TestReserveDerivesItsKeyFromAFingerprint(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	resp := ts.postOp("reserve", `{"fingerprint":`+tradeFingerprint+`,"attemptId":"`+attemptA+`"}`).wantStatus(201)
	key := resp.stringAt("record", "key")
	if !strings.HasPrefix(key, "trade:kraken:BTC-EUR:BUY:1.5:live:") || resp.header.Get("Idempotency-Key") != key {
		t.Errorf("reserve by fingerprint: key = %q, header = %q, want the key of the normalised trade in both",
			key, resp.header.Get("Idempotency-Key"))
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

// Which requests count as the same, and which as different (B53, B54).
func TestB54_OnlyEquivalentJSONCountsAsTheSameRequest(t *testing.T) {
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

// The node gets the wait that the caller has sent.
func TestReservePassesItsWaitToTheNode(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.postOp("reserve", `{"key":"wait-key-0001","wait":"1m"}`).wantStatus(201)
	ts.postOp("reserve", `{"key":"wait-key-0002"}`).wantStatus(201)
	ts.node.mu.Lock()
	defer ts.node.mu.Unlock()
	if ts.node.waits[0] != time.Minute || ts.node.waits[1] != 0 {
		t.Errorf("waits passed to the node = %v, want 1m and 0", ts.node.waits)
	}
}

// The credentials of the first call decide who may see its outcome.
func TestOutcomeIsNotReplayedToOtherCredentials(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	resp := ts.postOp("reserve", `{"key":"cred-key-0001","credentialHash":"alice"}`).wantStatus(201)
	ts.postOp("commit", `{"key":"cred-key-0001","token":"`+resp.stringAt("token")+`","response":{"secret":"of alice"},"ttl":"1m"}`).wantStatus(200)
	ts.postOp("reserve", `{"key":"cred-key-0001","credentialHash":"alice"}`).wantStatus(200)
	resp = ts.postOp("reserve", `{"key":"cred-key-0001"}`).wantProblem(422, idem.CodeOtherCredentials)
	if _, shown := resp.json["record"]; shown {
		t.Errorf("reserve with other credentials = %s, want no record in it", resp.raw)
	}
}

func TestReserveSanitisesSentKeyInsteadOfRefusingIt(t *testing.T) {
	t.Parallel()
	ts := startServerAtTopFeatureLevel(t)
	for key, c := range map[string]struct {
		sent string
		want any
	}{
		"sent-plain":   {`"order 7"`, "order 7"},
		"sent-long":    {`"` + strings.Repeat("é", 300) + `"`, strings.Repeat("é", 255)},
		"sent-control": {`"a\u001b[2J\nb"`, "a\uFFFD[2J\uFFFDb"},
		"sent-empty":   {`""`, nil},
		"sent-null":    {`null`, nil},
	} {
		if resp := ts.postOp("reserve", `{"key":"`+key+`","sentKey":`+c.sent+`}`).wantStatus(201); resp.valueAt("record", "sentKey") != c.want {
			t.Errorf("reserve of %s = %s, want the sentKey %#v", key, resp.raw, c.want)
		}
	}
}

// "Where is the charge that this response came from?" A replay has the span that did the work, not
// its own.
func TestReplayHasTheTraceparentOfTheFirstCall(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	const first, second = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01", "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	resp := ts.postOp("reserve", `{"key":"order-0001"}`, "Traceparent", first).wantStatus(201)
	ts.postOp("commit", `{"key":"order-0001","token":"`+resp.stringAt("token")+`"}`).wantStatus(200)
	if resp = ts.postOp("reserve", `{"key":"order-0001"}`, "Traceparent", second).wantStatus(200); resp.valueAt("record", "traceparent") != first {
		t.Errorf("replay = %s, want the first call's traceparent %s", resp.raw, first)
	}
	if resp = ts.postOp("reserve", `{"key":"order-0002"}`, "Traceparent", "00-nonsense").
		wantStatus(201); resp.valueAt("record", "traceparent") != nil {
		t.Errorf("reserve with an invalid Traceparent = %s, want none in the record", resp.raw)
	}
}

func TestReadsShowTheDigestVersionOfAReserve(t *testing.T) {
	t.Parallel()
	ts := startServerAtTopFeatureLevel(t)
	ts.postOp("reserve", `{"key":"order-0001"}`).wantStatus(201)
	ts.postOp("reserve", `{"key":"order-0002"}`, idem.DigestVersionHeader, "2").wantStatus(201)
	ts.postOp("batch", `{"operations":[{"op":"reserve","key":"order-0003"}]}`, idem.DigestVersionHeader, "3").wantStatus(200)
	for key, want := range map[string]uint32{"order-0001": 0, "order-0002": 2, "order-0003": 3} {
		if got := decodeResponseAs[idem.Record](t, ts.request("GET", "/v1/namespaces/default/records/"+key, "").wantStatus(200)); got.DigestVersion != want {
			t.Errorf("%s has the digest version %d, want %d", key, got.DigestVersion, want)
		}
	}

	ts.allowUnpublishedForms()
	for _, bad := range []string{"0", "256", "two", "-1", "2, 2"} {
		ts.assertStateUnchanged(func() {
			if resp := ts.postOp("reserve", `{"key":"order-0004"}`, idem.DigestVersionHeader, bad).wantStatus(400); !strings.Contains(string(resp.raw), idem.DigestVersionHeader) {
				t.Errorf("digest version %q: %s, want the header's name", bad, resp.raw)
			}
		})
	}
}
