package httpapi

import (
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/idem"
)

func TestKeyHistoryListsClaimDoubtAndResolve(t *testing.T) {
	t.Parallel()
	ts, _ := startServerWithEventLog(t)
	token := ts.postOp("reserve", `{"key":"order-0001","holder":"gw-1","lease":"10s"}`).
		wantStatus(201).stringAt("token")
	ts.node.advanceClock(time.Minute)
	story := func() string {
		var kinds []string
		for _, l := range decodeResponseAs[idem.Story](t, ts.request("GET", "/v1/namespaces/default/records/order-0001/events", "").wantStatus(200)).Events {
			kinds = append(kinds, l.Kind)
		}
		return strings.Join(kinds, " ")
	}
	if got, want := story(), "claimed lapsed"; got != want {
		t.Errorf("history of a key after its lease = %s, want %s", got, want)
	}
	ts.postOp("doubt", `{"key":"order-0001","token":"`+token+`","reason":"no answer"}`).wantStatus(200)
	ts.postOp("resolve", `{"key":"order-0001","token":"`+token+`","verdict":"committed","actor":"ada","reason":"in the ledger"}`).wantStatus(200)
	if got, want := story(), "claimed lapsed doubted resolved"; got != want && got != "claimed doubted resolved" {
		t.Errorf("history of a resolved key = %s, want %s", got, want)
	}
	ts.request("GET", "/v1/namespaces/default/records/order-0002/events", "").wantProblem(404, idem.CodeNotFound)
}
