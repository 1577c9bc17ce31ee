package e2e

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/onced/onced/idem"
)

// httpStatusByResult is the HTTP status of everything a cell may say.
var httpStatusByResult = map[string]int{
	"granted": 201, "granted+1": 201, "resumed": 201, "replayed": 200, "ok": 200,
	"expired": 410, "conflict": 422, "in_flight": 409, "uncertain": 409, "cancelled": 409, "attempt_spent": 409,
	"duplicate": 409, "not_found": 404, "stale_token": 409, "already_settled": 409, "token_missing": 400, "stale_version": 412,
}

// outcomeByOperation maps each operation to the outcome that a cell calls "ok".
var outcomeByOperation = map[string]string{
	"commit": "committed", "fail": "failed", "release": "released", "extend": "extended", "cancel": "cancelled", "resolve": "resolved",
}

// callAndCheck sends the cell's call, and checks the response and the record before and after it.
func (c *matrixCell) callAndCheck(t *testing.T) {
	before := c.readRecord((c.way + 1) % 3)
	if !isInState(c.state, before) {
		t.Errorf("%s: the record is not in that state before the call: %s", c, recordJSON(before))
		return
	}
	m := c.call(c.keyInState)
	a := c.send(c.way, m)
	after := c.readRecord((c.way + 2) % 3)
	var faults, shaky []string
	c.faultIfSameLeader = func(format string, args ...any) { shaky = append(shaky, fmt.Sprintf(format, args...)) }
	fault := func(format string, args ...any) { faults = append(faults, fmt.Sprintf(format, args...)) }

	want := c.want
	if want == "replayed" && c.profile.reject {
		want = "duplicate"
	}
	said := a.outcomeOrCode()
	switch {
	case a.Outcome == "reserved" && a.Resumed != nil && *a.Resumed:
		said = "resumed"
	case a.Outcome == "reserved" && a.Attempt > 1:
		said = "granted+1"
	case a.Outcome == "reserved":
		said = "granted"
	case a.Outcome != "" && a.Outcome == outcomeByOperation[m["op"].(string)]:
		said = "ok"
	}
	if said == "resumed" && strings.HasPrefix(want, "granted") {
		c.faultIfSameLeader("want %s", want) // its own grant, whose response was lost with the leader
	} else if said != want || a.status != httpStatusByResult[want] {
		fault("want %d %s", httpStatusByResult[want], want)
	} else {
		if a.Code != "" {
			c.checkProblem(a, before, fault)
		} else {
			c.checkSuccess(a, m, before, fault)
		}
		if c.way != 3 {
			c.checkHeaders(a, fault)
		}
		if c.next == "" {
			if d := cmp.Diff(withoutReplayCount(before), withoutReplayCount(after)); d != "" {
				fault("the record was touched:\n%s", d)
			}
		} else {
			c.checkNextState(a, m, before, after, fault)
			c.checkRepeatIsHarmless(m, after, a, fault)
		}
	}
	report := func(faults []string) string {
		return fmt.Sprintf("%s\n%s %s\nanswered %s\nbefore %s\nafter  %s\n- %s",
			c, m["op"], toJSON(withoutField(m, "op")), a, recordJSON(before), recordJSON(after),
			strings.Join(faults, "\n- "))
	}
	if len(faults) > 0 {
		t.Errorf("the call does not behave as the matrix says: %s", report(faults))
	}
	if len(shaky) > 0 {
		c.reportIfSameLeader(report(shaky))
	}
}

type reportFailureFunc func(format string, args ...any)

// checkProblem compares a refusal with docs/reference/api.md: what it must say and what it must
// not show.
func (c *matrixCell) checkProblem(a *apiResponse, before *idem.Record, fault reportFailureFunc) {
	said := a.outcomeOrCode()
	if a.Status != a.status || a.Title == "" || a.Detail == "" || a.CorrelationID == "" || !strings.HasSuffix(a.Type, a.Code) {
		fault("the problem's status, title, detail, correlationId or type is missing or wrong")
	}
	if want := said == "in_flight"; a.Retryable != want {
		fault("retryable %v, want %v", a.Retryable, want)
	}
	if want := said == "cancelled" && c.state != "K"; a.SafeNewKey != want { // K was claimed once
		fault("safeNewKey %v, want %v", a.SafeNewKey, want)
	}
	if a.Key != c.key {
		fault("key %q, want %q", a.Key, c.key)
	}

	if said == "in_flight" && (a.RetryAfterMs < 1 || a.RetryAfterMs > 120_000) {
		fault("retryAfterMs = %d, want 1 ms up to the lease of 2m", a.RetryAfterMs)
	}
	if (said == "expired" && c.state == "E") != (a.Verdict != "") {
		fault("verdict = %q, want one exactly when an expired record is refused", a.Verdict)
	}
	if a.AttemptID != "" || strings.Contains(string(a.raw), c.token+`"`) && c.token != "77" {
		fault("a problem shows an attemptId or a token")
	}

	r := a.Record
	switch {
	case said == "conflict" || said == "not_found" || said == "token_missing" || before == nil:
		if r != nil {
			fault("the problem shows a record")
		}
		return
	case r == nil:
		fault("the problem shows no record")
		return
	}

	if r.Status != before.Status || r.Version != before.Version || r.Attempt != before.Attempt ||
		r.CreatedAt != before.CreatedAt || r.LeaseExpiresAt != before.LeaseExpiresAt || r.ExpiresAt != before.ExpiresAt {
		fault("the problem's record is not the stored one")
	}

	shows := said == "already_settled"
	if shows && c.state == "S" != (len(r.Response) > 0) || !shows && len(r.Response) > 0 {
		fault("the problem has the response %q, want one exactly for already_settled in state S", r.Response)
	}
	if shows && (r.ErrorCode != before.ErrorCode || r.SettledAt != before.SettledAt) {
		fault("already_settled without the outcome")
	}
	if said == "stale_version" && (!strings.Contains(a.Detail, "99") || !strings.Contains(a.Detail, strconv.FormatUint(before.Version, 10))) {
		fault("detail does not name both versions")
	}
}

// checkSuccess compares a success with docs/reference/api.md.
func (c *matrixCell) checkSuccess(a *apiResponse, m map[string]any, before *idem.Record, fault reportFailureFunc) {
	r := a.Record
	if r == nil || r.Key != c.key || r.Namespace != c.ns {
		fault("the response has no record of this key")
		return
	}

	holder := a.Outcome != "replayed" && a.Outcome != "cancelled" && a.Outcome != "resolved"
	if holder != (r.Token != "") || holder != (r.AttemptID != "") {
		fault("token shown = %v, attemptId shown = %v, want both only for the holder", r.Token != "", r.AttemptID != "")
	}

	switch a.Outcome {
	case "reserved":
		resumed := a.Resumed != nil && *a.Resumed
		if a.Resumed == nil || a.Token == "" || a.AttemptID != m["attemptId"] || a.LeaseRemaining != "5m0s" && a.LeaseRemaining != "5m" {
			fault("not a whole grant: token %q, attemptId %q, leaseRemaining %q", a.Token, a.AttemptID, a.LeaseRemaining)
		}
		if resumed != (a.Token == c.token) {
			fault("token = %s, the last claim had %s, want the same exactly when it is resumed", a.Token, c.token)
		}

		if !resumed {
			wantAttempt, ended := uint32(1), map[string]string{"L": "lapsed", "X": "expired", "R": "released"}[c.state]
			if before != nil {
				wantAttempt = before.Attempt + 1
			}
			if a.Attempt != wantAttempt || (ended == "") != (a.PreviousAttempt == nil) {
				fault("attempt %d, want %d; previousAttempt %v", a.Attempt, wantAttempt, a.PreviousAttempt)
			} else if p := a.PreviousAttempt; p != nil && (p.Ended != ended || p.Attempt != before.Attempt || p.ClaimedAt == "" || p.LeaseExpiresAt == "") {
				fault("previousAttempt %+v, want ended %s", *p, ended)
			}
			if before != nil && !isHigherToken(a.Token, before.Token) {
				fault("token %s does not rise over %s", a.Token, before.Token)
			}
		}

	case "replayed":
		want := *withoutReplayCount(before)
		want.Token, want.AttemptID = "", ""
		if d := cmp.Diff(&want, withoutReplayCount(r)); d != "" {
			fault("the replay is not the record:\n%s", d)
		}
	}

	if (c.state == "E" || c.state == "X") && c.next == "" && len(r.Response) > 0 {
		fault("the record still shows its response after it has expired")
	}
}

func (c *matrixCell) checkHeaders(a *apiResponse, fault reportFailureFunc) {
	h := a.header
	want := map[string]string{"Cache-Control": "no-store", "Onced-Node": "n" + strconv.Itoa(c.way+1), "Idempotency-Key": c.key}
	for name, v := range want {
		if h.Get(name) != v {
			fault("%s: %q, want %q", name, h.Get(name), v)
		}
	}

	decided := a.outcomeOrCode() != "token_missing"
	for name, there := range map[string]bool{
		"Onced-Time": decided, "Onced-Index": decided, "X-Correlation-Id": true,
		"Retry-After": a.outcomeOrCode() == "in_flight", "Idempotent-Replayed": a.Code == "",
		"Idempotency-Expires": a.Code == "" && a.Record != nil &&
			(a.Record.Status == "committed" || a.Record.Status == "failed" || a.Record.Status == "expired"),
	} {
		if there != (h.Get(name) != "") {
			fault("header %s = %q, want present = %t", name, h.Get(name), there)
		}
	}

	if h.Get("Onced-Leader") == "" {
		c.faultIfSameLeader("header Onced-Leader is not there")
	}
	if replayed := h.Get("Idempotent-Replayed"); a.Code == "" && (replayed == "true") != (c.next == "") {
		c.faultIfSameLeader("Idempotent-Replayed = %s, want true exactly when the record is unchanged", replayed)
	}
	if a.Code != "" && h.Get("Content-Type") != "application/problem+json" || h.Get("Location") != "" {
		fault("Content-Type = %s, Location = %q, want application/problem+json for a problem, and no Location",
			h.Get("Content-Type"), h.Get("Location"))
	}
}

// checkNextState compares the changed record with the state that the cell names.
func (c *matrixCell) checkNextState(a *apiResponse, m map[string]any, before, after *idem.Record, fault reportFailureFunc) {
	if !isInState(c.next, after) {
		fault("not in state %s afterwards", c.next)
		return
	}

	shown := *a.Record
	shown.AttemptID, shown.Token = after.AttemptID, after.Token
	if d := cmp.Diff(after, &shown); d != "" {
		fault("the answer is not the stored record:\n%s", d)
	}

	version := uint64(1)
	if before != nil {
		version = before.Version + 1
		if c.state != "X" && after.CreatedAt != before.CreatedAt {
			fault("createdAt moved from %s to %s", before.CreatedAt, after.CreatedAt)
		}
	}
	if after.Version == version+1 && (a.Outcome == "extended" || c.want == "resumed") {
		c.faultIfSameLeader("version %d, want %d", after.Version, version) // renewed twice: the first was lost with its leader
	} else if after.Version != version {
		fault("version %d, want %d", after.Version, version)
	}
	if c.next == "P" && c.want != "granted" && before.LeaseExpiresAt != "" && after.LeaseExpiresAt <= before.LeaseExpiresAt {
		fault("lease not later: %s, was %s", after.LeaseExpiresAt, before.LeaseExpiresAt)
	}

	if c.next == "S" {
		gives := m["response"] != nil
		if shown := strings.Contains(string(after.Response), "s3cr3t"); gives && shown == c.profile.redacted {
			fault("redact = %v, response = %s, want the secret hidden exactly under redact", c.profile.redacted, after.Response)
		}
		if redacted := len(after.Redacted) > 0; redacted != (gives && c.profile.redacted) {
			fault("redacted = %v, want paths exactly when a response was sent under redact", after.Redacted)
		}
		if gives != (len(after.Response) > 0) {
			fault("stored response = %s, want one exactly when the call sent one", after.Response)
		}
	}
}

// checkRepeatIsHarmless sends the same call again through the next node: a lost response
// must be harmless.
func (c *matrixCell) checkRepeatIsHarmless(m map[string]any, after *idem.Record, first *apiResponse, fault reportFailureFunc) {
	a := c.send((c.way+1)%3, m)
	switch {
	case a.status != first.status || a.Outcome != first.Outcome:
		fault("the same call again: got %s, want %d %s as before", a, first.status, first.Outcome)
	case first.Outcome == "reserved" && (a.Token != first.Token || !*a.Resumed || a.Attempt != first.Attempt):
		fault("the same attempt again got another grant: %s", a)
	case first.Outcome == "reserved" || first.Outcome == "extended": // the lease is renewed
	default:
		if d := cmp.Diff(after, c.readRecord(c.way%3)); d != "" {
			fault("the same call again touched the record:\n%s", d)
		}
	}
}
