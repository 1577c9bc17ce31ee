package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// Every form of a missing key is refused; none of them ends up in a shared record.
func TestB55_MissingKeyIsRefused(t *testing.T) {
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
		ts.postOp("reserve", `{"fingerprint":`+tradeFingerprint+`}`, "Idempotency-Key", "").
			wantProblem(400, idem.CodeKeyMissing)
		for _, op := range []string{"commit", "fail", "release", "extend", "cancel", "resolve"} {
			ts.postOp(op, `{}`).wantProblem(400, idem.CodeKeyMissing)
		}
	})
}

func TestKeysOfInvalidLengthOrCharactersAreRefused(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	for _, n := range []int{8, 256} {
		ts.postOp("reserve", `{"key":"`+strings.Repeat("k", n)+`"}`).wantStatus(201)
	}

	ts.assertStateUnchanged(func() {
		for _, n := range []int{1, 7, 257, 5000} {
			ts.postOp("reserve", `{"key":"`+strings.Repeat("k", n)+`"}`).
				wantProblem(400, idem.CodeKeyInvalid).wantDetail("key")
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
		ts.postOp("reserve", `{"key":"`+strings.Repeat("k", 257)+`","fingerprint":`+tradeFingerprint+`}`).
			wantProblem(400, idem.CodeKeyInvalid)
	})
}

// If a caller disconnects, its reserve is withdrawn, but its commit is not: once a
// commit has arrived it should be recorded (B48).
func TestB48_DisconnectCancelsAReserveButNotACommit(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for _, c := range []struct {
		op, body string
		ended    bool
	}{
		{"reserve", `{"key":"hang-key-0001"}`, true},
		{"commit", `{"key":"hang-key-0001","token":"5"}`, false},
		{"batch", `{"operations":[{"op":"commit","key":"hang-key-0001","token":"5"}]}`, false},
	} {
		t.Run(c.op, func(t *testing.T) {
			t.Parallel()
			ts := startTestServer(t)
			hold := make(chan struct{})
			ts.node.withLock(func() { ts.node.blockProposals = hold })

			ctx, hangUp := context.WithCancel(context.Background())
			req, err := http.NewRequestWithContext(ctx, "POST", ts.url+"/v1/namespaces/default/"+c.op,
				strings.NewReader(c.body))
			if err != nil {
				t.Fatal(err)
			}
			req.Header.Set("Content-Type", "application/json")
			gone := make(chan struct{})
			go func() {
				defer close(gone)
				if res, err := ts.client.Do(req); err == nil {
					res.Body.Close()
				}
			}()

			waitFor(t, "the call to reach the node", func() bool {
				ts.node.mu.Lock()
				defer ts.node.mu.Unlock()
				return len(ts.node.waits) == 1
			})
			hangUp()
			nodetest.Receive(t, gone)
			waitFor(t, "the server to notice the disconnect", func() bool {
				ts.mu.Lock()
				defer ts.mu.Unlock()
				return ts.requestContexts[0].Err() != nil
			})

			decided := func() bool {
				ts.node.mu.Lock()
				defer ts.node.mu.Unlock()
				return len(ts.node.ctxErrs) == 1
			}
			if c.ended {
				waitFor(t, "the disconnect to end the proposal", decided)
			} else if decided() {
				t.Error("the caller's disconnect ended the proposal of its commit")
			}

			close(hold)
			waitFor(t, "the node to decide the call", decided)
			ts.node.mu.Lock()
			defer ts.node.mu.Unlock()
			if ended := ts.node.ctxErrs[0] == context.Canceled; ended != c.ended {
				t.Errorf("the context of %s was cancelled: %v, want %v", c.op, ended, c.ended)
			}
		})
	}
}

// The holder gets attemptId and token in the responses to its own calls and to GET of one record.
// They are never in problems, replays and lists.
func TestErrorsReplaysAndListsHideAttemptIDAndToken(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	resp := ts.postOp("reserve", `{"key":"secret-key-0001","attemptId":"`+attemptA+`"}`).wantStatus(201)
	token := resp.stringAt("token")
	shows := func(name string, resp *testResponse, want bool) {
		t.Helper()
		if has := strings.Contains(resp.raw, token); has != want {
			t.Errorf("%s: shows the token: %v, want %v: %s", name, has, want, resp.raw)
		}
		if has := strings.Contains(resp.raw, attemptA); has != want {
			t.Errorf("%s: shows the attemptId: %v, want %v: %s", name, has, want, resp.raw)
		}
	}

	holder := `"key":"secret-key-0001","token":"` + token + `"`
	shows("reserve", resp, true)
	shows("extend", ts.postOp("extend", `{`+holder+`,"lease":"40s"}`).wantStatus(200), true)
	shows("record", ts.request("GET", "/v1/namespaces/default/records/secret-key-0001", "").wantStatus(200), true)
	shows("list", ts.request("GET", "/v1/namespaces/default/records", "").wantStatus(200), false)
	shows("in flight", ts.postOp("reserve", `{"key":"secret-key-0001","attemptId":"`+attemptB+`"}`).
		wantProblem(409, idem.CodeInFlight), false)
	shows("conflict", ts.postOp("reserve", `{"key":"secret-key-0001","attemptId":"`+attemptB+`","request":1}`).
		wantProblem(422, idem.CodeKeyConflict), false)
	shows("stale token", ts.postOp("commit", `{"key":"secret-key-0001","token":"1"}`).
		wantProblem(409, idem.CodeStaleToken), false)
	shows("cancel of a held key", ts.postOp("cancel", `{"key":"secret-key-0001","reason":"r"}`).
		wantProblem(409, idem.CodeInFlight), false)
	shows("stale version", ts.postOp("commit", `{`+holder+`,"expectedVersion":99}`).
		wantProblem(412, idem.CodeStaleVersion), false)

	shows("commit", ts.postOp("commit", `{`+holder+`,"response":{"id":"r-1"}}`).wantStatus(200), true)
	shows("commit again", ts.postOp("commit", `{`+holder+`,"response":{"id":"r-1"}}`).wantStatus(200), true)
	shows("already settled", ts.postOp("fail", `{`+holder+`,"errorCode":"x"}`).
		wantProblem(409, idem.CodeAlreadySettled), false)
	shows("replay to another", ts.postOp("reserve", `{"key":"secret-key-0001","attemptId":"`+attemptB+`"}`).
		wantStatus(200), false)
	shows("replay to the same", ts.postOp("reserve", `{"key":"secret-key-0001","attemptId":"`+attemptA+`"}`).
		wantStatus(200), false)
	shows("replay in a batch", ts.postOp("batch", `{"operations":[{"op":"reserve","key":"secret-key-0001"}]}`).
		wantStatus(200), false)

	ts.node.advanceClock(25 * time.Hour)
	shows("expired", ts.postOp("reserve", `{"key":"secret-key-0001"}`).wantProblem(410, idem.CodeKeyExpired), false)
	if logs := ts.logs.String(); strings.Contains(logs, token) || strings.Contains(logs, attemptA) ||
		strings.Contains(logs, "secret-key-0001") {
		t.Error("the log shows a token, an attemptId or a key")
	}

	// The attemptId of a released key that a person resolved stays the holder's secret.
	token = ts.reserveKey("secret-key-0002", attemptA)
	ts.node.advanceClock(time.Hour)
	shows("resolve", ts.postOp("resolve",
		`{"key":"secret-key-0002","token":"`+token+`","verdict":"not_applied","reason":"r","actor":"a"}`).
		wantStatus(200), false)
	shows("release", ts.postOp("release", `{"key":"secret-key-0002","token":"`+token+`"}`).wantStatus(200), true)
	shows("spent", ts.postOp("reserve", `{"key":"secret-key-0002","attemptId":"`+attemptA+`"}`).
		wantProblem(409, idem.CodeAttemptSpent), false)
	shows("cancel", ts.postOp("cancel", `{"key":"secret-key-0002","reason":"r"}`).wantStatus(200), false)
	shows("cancelled", ts.postOp("reserve", `{"key":"secret-key-0002"}`).wantProblem(409, idem.CodeCancelled), false)
}
