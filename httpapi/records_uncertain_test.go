package httpapi

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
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
		return decodeResponseAs[idem.UncertainList](t, ts.request("GET", "/v1/uncertain?"+query, "", headers...).
			wantStatus(200))
	}
	all := list("")
	if len(all.Groups) != 3 || len(all.Patterns) != 2 || all.Patterns[0].Pattern != "POST /orders/*/pay" ||
		all.Patterns[0].Count != 2 {
		t.Errorf("groups = %+v, patterns = %+v, want 3 and 2, the first POST /orders/*/pay with 2 keys",
			all.Groups, all.Patterns)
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

func TestOnlyOperatorsCanSearchBySentKey(t *testing.T) {
	t.Parallel()
	ts, root := startServerWithAuth(t)
	ts.request("POST", "/v1/namespaces/a/reserve", `{"key":"digest-0001","sentKey":"ann@example.com","lease":"1s"}`,
		bearerHeader(root)...).wantStatus(201)
	ts.node.advanceClock(time.Minute)
	for role, want := range map[string]int{"read": 0, "write": 0, "operator": 1} {
		got := decodeResponseAs[idem.UncertainList](t,
			ts.request("GET", "/v1/uncertain?search=ann%40example.com", "",
				bearerHeader(ts.createAPIToken(root, role, role, "a"))...).wantStatus(200))
		if len(got.Records) != want || got.Grouped != int64(want) {
			t.Errorf("search for a sent key with the role %s = %+v, want %d records", role, got, want)
		}
	}
}

func TestUncertainListShowsWhetherTheLeaseIsActive(t *testing.T) {
	t.Parallel()
	ts, _ := startServerWithEventLog(t)
	claim := decodeResponseAs[idem.Answer](t, ts.postOp("reserve", `{"key":"order-0001","lease":"10s"}`).
		wantStatus(201))
	ts.postOp("doubt", `{"key":"order-0001","token":"`+claim.Token+`","reason":"502"}`).wantStatus(200)
	for _, want := range []bool{true, false} {
		if got := decodeResponseAs[idem.UncertainList](t, ts.request("GET", "/v1/uncertain", "").wantStatus(200)); got.Records[0].LeaseRuns != want {
			t.Errorf("doubted record = %+v, want leaseRuns %t", got.Records[0], want)
		}
		ts.node.advanceClock(11 * time.Second)
	}
}

// Once, the first command of the runbook printed "no such keys" while 3,007 were waiting in other
// namespaces.
func TestUncertainListCoversAllNamespacesOldestFirst(t *testing.T) {
	t.Parallel()
	ts, _ := startServerWithEventLog(t)
	for i, ns := range []string{"payments", "mail", "mail"} {
		ts.putNamespace(ns, `{}`)
		for range i {
			ts.node.advanceClock(time.Second)
		}
		ts.request("POST", "/v1/namespaces/"+ns+"/reserve",
			fmt.Sprintf(`{"key":"order-000%d","operation":"op-%s","holder":"gw-%d","lease":"%ds"}`, i, ns, i, 10+i)).
			wantStatus(201)
	}
	ts.postOp("reserve", `{"key":"held-long","lease":"1m"}`).wantStatus(201)
	if got := decodeResponseAs[idem.UncertainList](t, ts.request("GET", "/v1/uncertain", "").
		wantStatus(200)); got.Total != 0 || len(got.Records) != 0 || got.Oldest != "" {
		t.Fatalf("uncertain keys before any lease ended = %+v, want none", got)
	}

	ts.node.advanceClock(30 * time.Second)
	got := decodeResponseAs[idem.UncertainList](t, ts.request("GET", "/v1/uncertain", "").wantStatus(200))
	var keys []string
	for _, r := range got.Records {
		keys = append(keys, r.Namespace+"/"+r.Key)
	}
	if want := "payments/order-0000 mail/order-0001 mail/order-0002"; strings.Join(keys, " ") != want {
		t.Errorf("uncertain keys = %v, want the oldest first: %s", keys, want)
	}
	if got.Total != 3 || got.Grouped != 3 || len(got.Groups) != 3 || got.Oldest != got.Records[0].UncertainSince {
		t.Errorf("uncertain list = %+v, want 3 keys in 3 groups, and the first record's time as the oldest", got)
	}
	if n := got.Namespaces; len(n) != 2 || n[0].Name != "mail" || n[0].Count != 2 || n[1].Count != 1 {
		t.Errorf("uncertain keys by namespace = %+v, want mail with 2, then another with 1", n)
	}

	// The same in pages.
	var paged []string
	for cursor, query := "-", ""; cursor != ""; {
		page := decodeResponseAs[idem.UncertainList](t, ts.request("GET", "/v1/uncertain?limit=1"+query, "").
			wantStatus(200))
		for _, r := range page.Records {
			paged = append(paged, r.Namespace+"/"+r.Key)
		}
		cursor = page.NextCursor
		query = "&cursor=" + cursor
	}
	if strings.Join(paged, " ") != strings.Join(keys, " ") {
		t.Errorf("uncertain keys in pages of 1 = %v, want %v", paged, keys)
	}

	for query, want := range map[string]int{
		"namespace=mail": 2, "operation=op-mail": 2, "holder=gw-0": 1, "olderThan=1h": 0, "olderThan=1s": 3, "operation=op-mail&holder=gw-0": 0,
	} {
		if got := decodeResponseAs[idem.UncertainList](t, ts.request("GET", "/v1/uncertain?"+query, "").wantStatus(200)); len(got.Records) != want {
			t.Errorf("%s: %d records, want %d", query, len(got.Records), want)
		}
	}

	// A typo must not look like a namespace without uncertain keys.
	ts.request("GET", "/v1/uncertain?namespace=nowhere", "").wantProblem(404, idem.CodeNamespaceNotFound)
	ts.request("GET", "/v1/uncertain?cursor=x", "").wantProblem(400, idem.CodeInvalidRequest).wantDetail("cursor")
	ts.request("GET", "/v1/uncertain?olderThan=x", "").wantProblem(400, idem.CodeInvalidRequest).wantDetail("olderThan")
}

// More claims than are read in one step, alternating between namespaces. Each is listed
// once.
func TestUncertainListMergesNamespacesAcrossPages(t *testing.T) {
	t.Parallel()
	ts, _ := startServerWithEventLog(t)
	each := nodetest.ShortOrLong(50, 150) // more than a page in all
	for _, ns := range []string{"a1", "b1", "c1"} {
		ts.putNamespace(ns, `{}`)
	}
	for i := range each {
		for _, ns := range []string{"a1", "b1", "c1"} {
			ts.request("POST", "/v1/namespaces/"+ns+"/reserve",
				fmt.Sprintf(`{"key":"order-%04d","lease":"%ds"}`, i, 1+(i*7)%60)).wantStatus(201)
		}
	}
	ts.node.advanceClock(2 * time.Minute)

	seen, last := map[string]bool{}, ""
	for query := ""; ; {
		page := decodeResponseAs[idem.UncertainList](t, ts.request("GET", "/v1/uncertain?limit=100"+query, "").
			wantStatus(200))
		for _, r := range page.Records {
			if seen[r.Namespace+r.Key] || r.UncertainSince < last {
				t.Fatalf("the uncertain key %s/%s is listed twice, or after a newer one", r.Namespace, r.Key)
			}
			seen[r.Namespace+r.Key], last = true, r.UncertainSince
		}
		if page.NextCursor == "" {
			break
		}
		query = "&cursor=" + page.NextCursor
	}
	if len(seen) != 3*each {
		t.Errorf("%d records, want %d", len(seen), 3*each)
	}
}

// Apply waits while uncertain keys are counted. With 2,000 namespaces that took 60 ms,
// and every gateway asks. So the oldest keys are looked up in a view.
func TestUncertainListDoesNotScanTheLiveState(t *testing.T) {
	t.Parallel()
	ts, _ := startServerWithEventLog(t)
	const many = 50
	for i := range many {
		ns := fmt.Sprintf("team-%d", i)
		ts.putNamespace(ns, `{}`)
		ts.request("POST", "/v1/namespaces/"+ns+"/reserve", `{"key":"order-0001","lease":"1s"}`).wantStatus(201)
	}
	ts.node.advanceClock(time.Minute)
	before := ts.node.state.scans.Load()
	got := decodeResponseAs[idem.UncertainList](t, ts.request("GET", "/v1/uncertain?limit=1", "").wantStatus(200))
	if n := ts.node.state.scans.Load() - before; got.Total != many || got.Oldest == "" || n != 0 {
		t.Errorf("%d uncertain keys, the oldest since %q, with %d scans that block Apply, want %d, a time and 0",
			got.Total, got.Oldest, n, many)
	}
}
