package httpapi

import (
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/idem"
)

func TestARepeatedVerdictIsToldThatItWasRecorded(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	claim := func() string {
		token := ts.postOp("reserve", `{"key":"order-0001","lease":"1s"}`).wantStatus(201).stringAt("token")
		ts.node.advanceClock(time.Minute)
		return token
	}
	resolve := func(token, verdict, actor string) *testResponse {
		return ts.postOp("resolve", `{"key":"order-0001","token":"`+token+`","verdict":"`+verdict+`","reason":"seen","actor":"`+actor+`"}`)
	}
	assertRecorded := func(token, verdict, actor string, want bool) {
		t.Helper()
		resp := resolve(token, verdict, actor).wantProblem(409, idem.CodeStaleToken)
		if (resp.valueAt("verdictRecordedAt") != nil) != want || strings.Contains(resp.raw, "was already recorded") != want {
			t.Errorf("%s by %s on %s = %s; want it reported as recorded: %v", verdict, actor, token, resp.raw, want)
		}
	}

	released := claim()
	ts.postOp("release", `{"key":"order-0001","token":"`+released+`"}`).wantStatus(200)
	byAnn := claim()
	resolve(byAnn, "not_applied", "ann").wantStatus(200)
	ts.node.advanceClock(time.Minute)
	byBob := claim()
	assertRecorded(byAnn, "not_applied", "ann", true)
	assertRecorded(byAnn, "committed", "ann", false)
	assertRecorded(released, "not_applied", "ann", false)

	resolve(byBob, "not_applied", "bob").wantStatus(200)
	ts.node.advanceClock(time.Minute)
	last := claim()
	assertRecorded(byAnn, "not_applied", "ann", true)
	assertRecorded(byAnn, "not_applied", "bob", false)
	assertRecorded(byBob, "not_applied", "ann", false)
	assertRecorded(last+"0", "not_applied", "bob", false)

	resolve(last, "not_applied", "ann").wantStatus(200)
	ts.postOp("commit", `{"key":"order-0001","token":"`+last+`"}`).wantStatus(200)
	resolve(last, "not_applied", "ann").wantProblem(409, idem.CodeAlreadySettled).wantDetail("was already recorded")
}
