package httpapi

import (
	"encoding/json/v2"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/openapitest"
)

// withNullMembers returns a body as a generated class writes it: with null for each of the names that is not set.
func withNullMembers(t *testing.T, set map[string]any, names []string) string {
	all := map[string]any{}
	for _, name := range names {
		all[name] = nil
	}
	maps.Copy(all, set)
	body, err := json.Marshal(all, json.Deterministic(true))
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

func TestNullMembersGiveTheSameCommandAsAbsentOnes(t *testing.T) {
	t.Parallel()
	doc, err := openapitest.Read(openAPISource)
	if err != nil {
		t.Fatal(err)
	}
	calls := map[string]map[string]any{
		"reserve": {"requestHash": "req-1"},
		"commit":  {"token": "5", "responseOmitted": true},
		"fail":    {"token": "5", "responseOmitted": true, "errorCode": "declined"},
		"release": {"token": "5"},
		"extend":  {"token": "5"},
		"doubt":   {"token": "5"},
		"abandon": {"attemptId": attemptA},
		"cancel":  {"reason": "r"},
		"resolve": {"token": "5", "verdict": "not_applied", "reason": "r", "actor": "alice"},
		"redact":  {"reason": "r"},
	}

	s := newServerWithFixedIDs()
	for op := range operationDecoders {
		for _, batch := range []bool{false, true} {
			set, names := maps.Clone(calls[op]), sortedKeys(doc.Schemas[strings.ToUpper(op[:1])+op[1:]].Properties)
			set["key"] = "null-key-0001"
			if batch {
				set["op"], names = op, append(names, "deadline", "traceparent")
			}

			want := decodeOperationAndDescribe(s, op, &undecodedOperation{data: []byte(withNullMembers(t, set, nil)), batch: batch})
			if !strings.HasPrefix(want, `""`) {
				t.Fatalf("%s without nulls = %s, want no refusal", op, want)
			}
			for _, plain := range []bool{false, true} {
				in := &undecodedOperation{data: []byte(withNullMembers(t, set, names)), batch: batch}
				if plain {
					in.members, in.plain = idem.PlainMembers(nil, in.data)
				}
				if got := decodeOperationAndDescribe(s, op, in); got != want {
					t.Errorf("%s of %s (in a batch: %t, plain: %t) =\n%s\nwant\n%s", op, in.data, batch, plain, got, want)
				}
			}
		}
	}
}

func TestNullIdempotencyKeyIsAbsentOnlyBesideAKey(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t).allowUnpublishedForms()
	ts.assertStateUnchanged(func() {
		ts.postOp("reserve", `{"idempotencyKey":null,"fingerprint":`+tradeFingerprint+`}`).wantProblem(400, idem.CodeKeyMissing)
		ts.postOp("reserve", `{"idempotencyKey":null,"fingerprint":`+tradeFingerprint+`}`, "Idempotency-Key", "").
			wantProblem(400, idem.CodeKeyMissing)
		ts.postOp("reserve", `{"key":null,"idempotencyKey":null}`, "Idempotency-Key", "null-key-0001").wantProblem(400, idem.CodeKeyMissing)
		ts.postOp("reserve", `{"key":"null-key-0002","idempotencyKey":null}`, "Idempotency-Key", "null-key-0001").
			wantProblem(400, idem.CodeKeyInvalid)
	})

	resp := ts.postOp("reserve", `{"idempotencyKey":null}`, "Idempotency-Key", "null-key-0001").wantStatus(201)
	if got := resp.stringAt("record", "key"); got != "null-key-0001" {
		t.Errorf("%s: key = %q, want that of the header", resp.request, got)
	}
}

func TestNullResponseIsStoredWhereAResponseIsAllowed(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	for i, call := range []struct{ op, members string }{
		{"commit", `"responseOmitted":null`},
		{"commit", `"responseOmitted":false`},
		{"fail", `"errorCode":"declined"`},
		{"resolve", `"verdict":"committed","reason":"r","actor":"alice"`},
		{"resolve", `"verdict":"failed","reason":"r","actor":"alice"`},
	} {
		key := fmt.Sprint("null-response-", i)
		held := `"key":"` + key + `","token":"` + ts.reserveKey(key, attemptA) + `"`
		ts.postOp("doubt", "{"+held+"}").wantStatus(200)
		ts.postOp(call.op, "{"+held+`,"response":null,`+call.members+"}").wantStatus(200)

		if replay := ts.postOp("reserve", `{"key":"`+key+`"}`).wantStatus(200); !strings.Contains(replay.raw, `"response":null`) {
			t.Errorf("replay after %s with %s = %s, want a null response", call.op, call.members, replay.raw)
		}
	}
}

func TestMemberThatMayOnlyBeNullIsRefusedWithAValue(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.postOp("release", `{"op":"release","key":"null-key-0001","token":"5"}`).
		wantProblem(400, idem.CodeInvalidRequest).wantDetail("op is not a member of this request")

	for item, want := range map[string]string{
		`{"op":"release","key":"null-key-0001","token":"5","deadline":"2026-11-30T10:00:05.000Z"}`: "deadline is not a member",
		`{"op":"cancel","key":"null-key-0001","reason":"r","traceparent":""}`:                      "traceparent is not a member",
		`{"op":null,"key":"null-key-0001"}`:                                                        "op must be reserve",
	} {
		if resp := ts.postOp("batch", `{"operations":[`+item+`]}`).wantStatus(200); !strings.Contains(resp.raw, want) {
			t.Errorf("batch of %s = %s, want %q", item, resp.raw, want)
		}
	}
}
