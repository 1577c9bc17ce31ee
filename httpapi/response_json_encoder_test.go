package httpapi

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// The types that encode themselves are compared with the types of the API, encoded by
// the JSON library.

func expectedAPIRecord(r *fsm.Record, now fsm.Moment, secret bool) *idem.Record {
	status, verdict := recordStatusAt(r, now)
	v := &idem.Record{
		Namespace: r.Namespace, Key: r.Key, Operation: r.Operation, RequestHash: r.RequestDigest,
		Status: status, Verdict: verdict,
		ErrorCode: r.ErrorCode, Attempt: r.Attempt, Version: r.Version,
		CreatedAt: formatTimestamp(r.CreatedAt), LeaseExpiresAt: formatTimestamp(pendingLeaseEnd(r)), ExpiresAt: formatTimestamp(r.ExpiresAt),
		RetainedUntil: formatTimestamp(r.RetainedUntil), Replays: r.Replays, LastReplayedAt: formatTimestamp(r.LastReplayedAt),
		CorrelationID: r.CorrelationID, Traceparent: r.Traceparent, DoubtedAt: formatTimestamp(r.DoubtedAt), DoubtReason: r.DoubtReason,
	}

	if r.Status == fsm.Pending {
		v.TTL = idem.FormatDuration(r.TTL)
	} else {
		v.SettledAt = formatTimestamp(r.SettledAt)
	}
	if secret {
		v.Holder, v.Probe, v.SentKey = r.Holder, r.Probe, r.SentKey
	}

	if status == statusUncertain {
		v.UncertainSince = formatTimestamp(r.UncertainSince())
	}
	if s := r.Resolution; s != nil {
		v.Resolution = &idem.Resolution{Actor: s.Actor, Reason: s.Reason, At: formatTimestamp(s.At), UncertainSince: formatTimestamp(s.UncertainSince)}
	}

	if r.Settled() && status != statusExpired {
		v.ResponseOmitted, v.Redacted = r.ResponseOmitted, r.Redacted
		if r.HasResponse {
			v.Response = r.Response
		}
	}
	if secret && r.Token != 0 {
		v.AttemptID, v.Token = r.AttemptID, idem.FormatToken(r.Token)
	}
	return v
}

func expectedAPIResponse(a *keyOperationResponse, now fsm.Moment) *idem.Answer {
	r := a.res.Record
	v := &idem.Answer{Outcome: a.outcome, Record: expectedAPIRecord(r, now, a.view.showSecrets)}
	switch a.res.Outcome {
	case fsm.OutcomeReserved:
		v.Token, v.AttemptID, v.Attempt = idem.FormatToken(r.Token), r.AttemptID, r.Attempt
		v.Resumed, v.Exclusive = &a.res.Resumed, r.Exclusive()
		v.LeaseRemaining, v.LeaseRemainingMs = idem.FormatDuration(a.res.LeaseRemaining), new(max(0, a.res.LeaseRemaining.Milliseconds()))
		if p := r.Previous; p != nil {
			v.PreviousAttempt = &idem.PreviousAttempt{
				Attempt: p.Attempt, Ended: p.Ended, ClaimedAt: formatTimestamp(p.ClaimedAt),
				LeaseExpiresAt: formatTimestamp(p.LeaseExpiresAt), CorrelationID: p.CorrelationID,
			}
		}
	case fsm.OutcomeExtended:
		v.LeaseRemaining, v.LeaseRemainingMs = idem.FormatDuration(a.res.LeaseRemaining), new(max(0, a.res.LeaseRemaining.Milliseconds()))
	}
	return v
}

// referenceProblem has its own type of record, because idem.Record always writes some
// members that a problem's record never has.
type referenceProblem struct {
	Type          string                  `json:"type"`
	Title         string                  `json:"title"`
	Status        int                     `json:"status"`
	Detail        string                  `json:"detail,omitempty"`
	Code          idem.Code               `json:"code"`
	Retryable     bool                    `json:"retryable"`
	SafeNewKey    bool                    `json:"safeNewKey"`
	Applied       idem.Applied            `json:"applied,omitempty"`
	Key           string                  `json:"key,omitempty"`
	Operation     string                  `json:"operation,omitempty"`
	AttemptID     string                  `json:"attemptId,omitempty"`
	Verdict       string                  `json:"verdict,omitempty"`
	Record        *referenceProblemRecord `json:"record,omitempty"`
	RetryAfterMs  int64                   `json:"retryAfterMs,omitzero"`
	CorrelationID string                  `json:"correlationId"`
}

type referenceProblemRecord struct {
	Status         string `json:"status"`
	Attempt        uint32 `json:"attempt"`
	Version        uint64 `json:"version"`
	CreatedAt      string `json:"createdAt"`
	LeaseExpiresAt string `json:"leaseExpiresAt,omitempty"`
	Holder         string `json:"holder,omitempty"`
	ExpiresAt      string `json:"expiresAt,omitempty"`

	SettledAt       string         `json:"settledAt,omitempty"`
	Response        jsontext.Value `json:"response,omitzero"`
	ResponseOmitted bool           `json:"responseOmitted,omitzero"`
	Redacted        []string       `json:"redacted,omitempty"`
	ErrorCode       string         `json:"errorCode,omitempty"`
}

func toReferenceProblem(p *problemResponse) *referenceProblem {
	v := &referenceProblem{
		Type: ProblemTypeBase + string(p.code), Title: p.problemType.Title, Status: p.problemType.Status, Detail: p.detail,
		Code: p.code, Retryable: p.code.Retryable(), SafeNewKey: p.safeNewKey, Applied: p.applied, Key: p.key,
		Operation: p.operation, AttemptID: p.attemptID, Verdict: p.verdict, RetryAfterMs: p.retryAfterMs, CorrelationID: p.correlationID,
	}
	if r := p.record.rec; r != nil {
		v.Record = &referenceProblemRecord{
			Status: p.record.status, Attempt: r.Attempt, Version: r.Version,
			CreatedAt: formatTimestamp(r.CreatedAt), LeaseExpiresAt: formatTimestamp(pendingLeaseEnd(r)), ExpiresAt: formatTimestamp(r.ExpiresAt),
		}
		if r.Status == fsm.Pending && p.record.holder {
			v.Record.Holder = r.Holder
		}
		if p.record.outcome {
			v.Record.SettledAt, v.Record.ErrorCode = formatTimestamp(r.SettledAt), r.ErrorCode
			if p.record.status != statusExpired {
				v.Record.ResponseOmitted, v.Record.Redacted = r.ResponseOmitted, r.Redacted
				if r.HasResponse {
					v.Record.Response = r.Response
				}
			}
		}
	}
	return v
}

// textGenerator generates mostly typical strings, and sometimes ones that must be escaped or
// cannot be encoded at all.
var textGenerator = rapid.OneOf(rapid.StringMatching(`[ -~]{0,20}`), rapid.SampledFrom([]string{"", "plain", "é ☃ 😀", "\"\\\n\x00\x7f<&>", "\u2028", "\xff"}))

var timeGenerator = rapid.Custom(func(t *rapid.T) fsm.Time {
	return fsm.Time(rapid.OneOf(rapid.Just(int64(0)), rapid.Int64(), rapid.Int64Range(testStartMicros-1e9, testStartMicros+1e9)).Draw(t, "time"))
})

var testStartMicros = int64(testStartTime)

var jsonGenerator = rapid.SampledFrom([]string{
	`{"chargeId":"ch_1","amount":12.50}`, `{"b":1,"a":[true,null,1e400,-0]}`, "null", `"\u0041\/é"`, `{"é":1}`,
	` { "a" : 1 } `, // stored in compact form all the same
	`{"a":1,"a":2}`, `{`, "", "\"\xff\"", "1 2",
})

var recordGenerator = rapid.Custom(func(t *rapid.T) *fsm.Record {
	text := func(name string) string { return textGenerator.Draw(t, name) }
	at := func(name string) fsm.Time { return timeGenerator.Draw(t, name) }
	r := &fsm.Record{
		Namespace: text("namespace"), Key: text("key"), Operation: text("operation"), RequestDigest: text("digest"),
		Status:    fsm.Status(rapid.Int32Range(-1, 7).Draw(t, "status")),
		AttemptID: text("attemptId"), Token: rapid.Uint64().Draw(t, "token"),
		Attempt: rapid.Uint32().Draw(t, "attempt"), Version: rapid.Uint64().Draw(t, "version"),
		CreatedAt: at("created"), LeaseExpiresAt: at("lease"), SettledAt: at("settled"), ExpiresAt: at("expires"), RetainedUntil: at("retained"),
		HasResponse: rapid.Bool().Draw(t, "has"), ResponseOmitted: rapid.Bool().Draw(t, "omitted"),
		Redacted:  rapid.SliceOfN(textGenerator, 0, 3).Draw(t, "redacted"),
		ErrorCode: text("errorCode"), Replays: rapid.Uint64().Draw(t, "replays"), LastReplayedAt: at("replayed"), CorrelationID: text("correlation"),
		LeaseEnd: fsm.LeaseTime(at("lease end")), Holder: text("holder"), Probe: text("probe"),
		SentKey: text("sent key"), Traceparent: text("span"), TTL: time.Duration(rapid.Int64().Draw(t, "ttl")),
	}
	if rapid.Bool().Draw(t, "doubted") {
		r.DoubtedAt, r.DoubtReason = at("doubted"), text("doubt")
	}
	if rapid.Bool().Draw(t, "resolved") {
		r.Resolution = &fsm.Resolution{Actor: text("actor"), Reason: text("reason"), At: at("said"), UncertainSince: at("since")}
	}
	if rapid.Bool().Draw(t, "there is a response") {
		r.Response = []byte(jsonGenerator.Draw(t, "response"))
	}
	if rapid.Bool().Draw(t, "previous") {
		r.Previous = &fsm.PreviousAttempt{
			Attempt:        rapid.Uint32().Draw(t, "n"),
			Ended:          text("ended"),
			ClaimedAt:      at("claimed"),
			LeaseExpiresAt: at("lease"),
			CorrelationID:  text("c"),
		}
	}
	return r
})

// TestJSONWritableMatchesTheLibrary: what encodes itself gives the same bytes as the library makes of the
// API's types, and fails for the same values.
func TestJSONWritableMatchesTheLibrary(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		r, now := recordGenerator.Draw(t, "record"), fsm.Moment{Time: timeGenerator.Draw(t, "now"), Lease: fsm.LeaseTime(timeGenerator.Draw(t, "lease now"))}
		res := &fsm.Result{
			Outcome: fsm.Outcome(rapid.Int32Range(1, 8).Draw(t, "outcome")), Record: r,
			Resumed:        rapid.Bool().Draw(t, "resumed"),
			LeaseRemaining: time.Duration(rapid.Int64().Draw(t, "remaining")),
		}
		view := newRecordView(r, now, rapid.Bool().Draw(t, "secret"))
		assertSameJSONAsLibrary(t, &view, expectedAPIRecord(r, now, view.showSecrets))
		a := &keyOperationResponse{outcome: textGenerator.Draw(t, "outcome"), res: res, view: view}
		assertSameJSONAsLibrary(t, a, expectedAPIResponse(a, now))
		page := &recordPage{records: []callerRecordView{view, view}[:rapid.IntRange(0, 2).Draw(t, "page")], next: textGenerator.Draw(t, "next")}
		list := &idem.RecordList{Records: []idem.Record{}, NextCursor: page.next}
		for range page.records {
			list.Records = append(list.Records, *expectedAPIRecord(r, now, view.showSecrets))
		}
		assertSameJSONAsLibrary(t, page, list)

		code := rapid.SampledFrom(slices.Sorted(maps.Keys(nodeErrorCodes))).Draw(t, "code")
		p := &problemResponse{
			detail: textGenerator.Draw(t, "detail"), applied: idem.Applied(textGenerator.Draw(t, "applied")),
			key: textGenerator.Draw(t, "key"), operation: textGenerator.Draw(t, "operation"),
			attemptID: textGenerator.Draw(t, "attemptId"), verdict: textGenerator.Draw(t, "verdict"), correlationID: textGenerator.Draw(t, "correlation"),
		}
		if rapid.Bool().Draw(t, "with a record") {
			status, _ := recordStatusAt(r, now)
			p.record = recordInProblemResponse{
				rec:     r,
				status:  status,
				outcome: rapid.Bool().Draw(t, "with the outcome"),
				holder:  rapid.Bool().Draw(t, "with the holder"),
			}
		}
		newProblemReply(p, code, time.Duration(rapid.Int64Range(0, 1e12).Draw(t, "retry after")))
		assertSameJSONAsLibrary(t, p, toReferenceProblem(p))
		b := &batchResponse{[]batchResult{{200, a}, {400, p}}}
		assertSameJSONAsLibrary(t, b, &referenceBatch{[]referenceBatchResult{{200, expectedAPIResponse(a, now)}, {400, toReferenceProblem(p)}}})
	})
}

type referenceBatchResult struct {
	Status int `json:"status"`
	Body   any `json:"body"`
}

type referenceBatch struct {
	Results []referenceBatchResult `json:"results"`
}

func assertSameJSONAsLibrary(t *rapid.T, w jsonWritable, oracle any) {
	t.Helper()
	e := jsonEncoder{showsResponses: true}
	w.writeJSON(&e)
	want, err := json.Marshal(oracle, responseJSONOptions)
	if (err == nil) != (e.err == nil) {
		t.Fatalf("error of writeJSON = %v, of the JSON library = %v, want both or neither to fail\n%s\n%s",
			e.err, err, e.b, want)
	}
	if err == nil && string(e.b) != string(want) {
		t.Fatalf("writeJSON =\n%s\nwant what the JSON library writes:\n%s", e.b, want)
	}
}
