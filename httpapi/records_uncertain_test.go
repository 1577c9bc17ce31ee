package httpapi

import (
	"fmt"
	"net/url"
	"testing"
	"time"

	"github.com/onced/onced/idem"
)

func TestUncertainKeysAreGroupedByPatternAndSearched(t *testing.T) {
	t.Parallel()
	ts, _ := startServerWithEventLog(t)
	for i, order := range []string{"7", "8", "bulk"} {
		ts.postOp("reserve", fmt.Sprintf(`{"key":"digest-000%d","sentKey":"sent %s","operation":"POST /orders/%s/pay",`+
			`"correlationId":"request-%d","lease":"1s"}`, i, order, order, i)).wantStatus(201)
	}
	ts.node.advanceClock(time.Minute)
	list := func(query string, headers ...string) idem.UncertainList {
		return decodeResponseAs[idem.UncertainList](t, ts.request("GET", "/v1/uncertain?"+query, "", headers...).wantStatus(200))
	}
	all := list("")
	if len(all.Groups) != 3 || len(all.Patterns) != 2 || all.Patterns[0].Pattern != "POST /orders/*/pay" || all.Patterns[0].Count != 2 {
		t.Errorf("groups = %+v, patterns = %+v, want 3 and 2, the first POST /orders/*/pay with 2 keys", all.Groups, all.Patterns)
	}
	for query, want := range map[string]int{
		"pattern=" + url.QueryEscape("POST /orders/*/pay"):   2,
		"pattern=" + url.QueryEscape("POST /orders/7/pay"):   0,
		"operation=" + url.QueryEscape("POST /orders/*/pay"): 0,
		"search=sent+8": 1, "search=request-2": 1, "search=digest-0000": 1, "search=sent": 0,
	} {
		if got := list(query); len(got.Records) != want || got.Grouped != int64(want) || got.Total != 3 {
			t.Errorf("uncertain keys with %s = %+v, want %d of 3", query, got, want)
		}
	}
}

func TestAReaderCannotGuessASentKey(t *testing.T) {
	t.Parallel()
	ts, root := startServerWithAuth(t)
	ts.request("POST", "/v1/namespaces/a/reserve", `{"key":"digest-0001","sentKey":"ann@example.com","lease":"1s"}`, bearerHeader(root)...).wantStatus(201)
	ts.node.advanceClock(time.Minute)
	for role, want := range map[string]int{"read": 0, "write": 0, "operator": 1} {
		got := decodeResponseAs[idem.UncertainList](t, ts.request("GET", "/v1/uncertain?search=ann%40example.com", "", bearerHeader(ts.createAPIToken(root, role, role, "a"))...).wantStatus(200))
		if len(got.Records) != want || got.Grouped != int64(want) {
			t.Errorf("search for a sent key with the role %s = %+v, want %d records", role, got, want)
		}
	}
}

func TestUncertainSaysWhetherTheLeaseRuns(t *testing.T) {
	t.Parallel()
	ts, _ := startServerWithEventLog(t)
	claim := decodeResponseAs[idem.Answer](t, ts.postOp("reserve", `{"key":"order-0001","lease":"10s"}`).wantStatus(201))
	ts.postOp("doubt", `{"key":"order-0001","token":"`+claim.Token+`","reason":"502"}`).wantStatus(200)
	for _, want := range []bool{true, false} {
		if got := decodeResponseAs[idem.UncertainList](t, ts.request("GET", "/v1/uncertain", "").wantStatus(200)); got.Records[0].LeaseRuns != want {
			t.Errorf("doubted record = %+v, want leaseRuns %t", got.Records[0], want)
		}
		ts.node.advanceClock(11 * time.Second)
	}
}
