package httpapi

import (
	"encoding/json/v2"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// searchAllPages follows all pages, and returns namespace/key of what they have.
func (ts *testServer) searchAllPages(query string, headers ...string) (found string, scanned, total, pages int) {
	ts.t.Helper()
	var names []string
	for cursor := ""; ; {
		var page struct {
			idem.RecordList
			Scanned int `json:"scanned"`
			Total   int `json:"total"`
		}
		if err := json.Unmarshal([]byte(ts.request("GET", "/v1/search?"+query+cursor, "", headers...).wantStatus(200).raw), &page); err != nil {
			ts.t.Fatal(err)
		}
		for _, r := range page.Records {
			names = append(names, r.Namespace+"/"+r.Key)
		}
		scanned, total, pages = scanned+page.Scanned, total+page.Total, pages+1
		if page.NextCursor == "" {
			return strings.Join(names, " "), scanned, total, pages
		}
		cursor = "&cursor=" + url.QueryEscape(page.NextCursor)
	}
}

func TestSearchMatchesPartsOfKeyOperationAndRequestID(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.putNamespace("shop", `{}`)
	const id = "0af76519-16cd-43dd-8448-eb211c80319c"
	for _, r := range []struct{ namespace, body, id string }{
		{"default", `{"key":"order-7001"}`, "request-a"},
		{"default", `{"key":"order-7002","holder":"host-7001","sentKey":"sent-8001"}`, id},
		{"shop", `{"key":"caller:aa","operation":"POST /orders/7001/pay?a=1&b=.*"}`, "request-b"},
		{"shop", `{"key":"caller:bb","operation":"POST /users/m%C3%BCller"}`, "Request-7001"},
	} {
		ts.request("POST", "/v1/namespaces/"+r.namespace+"/reserve", r.body, "X-Correlation-ID", r.id).wantStatus(201)
	}
	ts.postOp("cancel", `{"key":"order-7001:ship","reason":"r"}`, "X-Correlation-ID", "request-c").wantStatus(200)

	for query, want := range map[string]string{
		"text=7001":                  "default/order-7001 default/order-7001:ship shop/caller:aa shop/caller:bb",
		"text=7001&limit=1":          "default/order-7001 default/order-7001:ship shop/caller:aa shop/caller:bb",
		"text=7001&namespace=shop":   "shop/caller:aa shop/caller:bb",
		"text=7001&status=cancelled": "default/order-7001:ship",
		"text=7001&prefix=caller:b":  "shop/caller:bb",
		"text=+REQUEST-7001%0A":      "shop/caller:bb",
		"text=" + id:                 "default/order-7002",
		"text=16CD-43DD":             "default/order-7002",
		"text=post+/orders":          "shop/caller:aa",
		"text=1%26b%3D.*":            "shop/caller:aa",
		"text=m%C3%BCller":           "shop/caller:bb",
		"text=order.*":               "",
		"text=aaPOST":                "",
		"text=aa%0APOST":             "",
		"text=host-7001":             "",
		"text=sent-8001":             "default/order-7002",
	} {
		if found, _, _, _ := ts.searchAllPages(query); found != want {
			t.Errorf("%s finds %q, want %q", query, found, want)
		}
	}

	for _, query := range []string{
		"", "text=", "text=+", "text=" + strings.Repeat("a", 257), "text=a&status=done", "text=a&prefix=/", "text=a&limit=0",
		"text=a&cursor=", "text=a&cursor=shop", "text=a&cursor=shop~/", "text=a&cursor=~a", "text=a&namespace=shop&cursor=default~a",
	} {
		ts.request("GET", "/v1/search?"+query, "").wantProblem(400, idem.CodeInvalidRequest)
	}
	ts.request("GET", "/v1/search?text=a&namespace=shpo", "").
		wantProblem(404, idem.CodeNamespaceNotFound).wantDetail("shpo")

	ts.request("DELETE", "/v1/namespaces/shop?force=true", "")
	if found, scanned, total, _ := ts.searchAllPages("text=caller"); found != "" || scanned != 3 || total != 3 {
		t.Errorf("search after a namespace was deleted finds %q in %d of %d records, want nothing in 3 of 3",
			found, scanned, total)
	}
}

func TestSearchReachesTheLastOfManyNamespaces(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	var want []string
	for i := range maxSearchedNamespaces + 2 {
		name := fmt.Sprintf("shop-%03d", i)
		ts.putNamespace(name, `{}`)
		if i >= maxSearchedNamespaces-3 {
			ts.request("POST", "/v1/namespaces/"+name+"/reserve", `{"key":"order-7001"}`).wantStatus(201)
			want = append(want, name+"/order-7001")
		}
	}
	if found, _, _, pages := ts.searchAllPages("text=7001"); found != strings.Join(want, " ") || pages != 2 {
		t.Errorf("the search took %d pages and found %s, want 2 pages with %v", pages, found, want)
	}
}

func TestSearchCoversOnlyTheCallersNamespaces(t *testing.T) {
	t.Parallel()
	ts, root := startServerWithAuth(t)
	for _, ns := range []string{"a", "b", "default"} {
		ts.request("POST", "/v1/namespaces/"+ns+"/reserve", `{"key":"order-7001"}`, bearerHeader(root)...).
			wantStatus(201)
	}
	support := bearerHeader(ts.createAPIToken(root, "support", "read", "b"))
	if found, scanned, total, _ := ts.searchAllPages("text=order&limit=1", support...); found != "b/order-7001" ||
		scanned != 1 || total != 1 {
		t.Errorf("a reader of b finds %q in %d of %d records, want b/order-7001 in 1 of 1", found, scanned, total)
	}
	for _, cursor := range []string{"a~", "default~"} {
		if resp := ts.request("GET", "/v1/search?text=order&cursor="+cursor, "", support...).
			wantStatus(200); strings.Contains(resp.raw, `"a"`) || strings.Contains(resp.raw, "default") {
			t.Errorf("the cursor %s opens another namespace: %s", cursor, resp.raw)
		}
	}
	for _, ns := range []string{"a", "nowhere"} {
		ts.request("GET", "/v1/search?text=order&namespace="+ns, "", support...).wantProblem(403, idem.CodeForbidden)
	}
	if resp := ts.request("GET", "/v1/search?text=order", "", bearerHeader(root)...).wantStatus(200); strings.Contains(resp.raw, `"token"`) {
		t.Errorf("a search shows fencing tokens: %s", resp.raw)
	}
}

func TestSearchLeavesOutLargeResponses(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	for key, response := range map[string]string{"order-small": "ch_81", "order-large": strings.Repeat("x", 5000)} {
		ts.postOp("commit", `{"key":"`+key+`","token":"`+ts.reserveKey(key, attemptA)+`","response":"`+response+`"}`).
			wantStatus(200)
	}
	if resp := ts.request("GET", "/v1/search?text=order", ""); !strings.Contains(resp.raw, "ch_81") ||
		strings.Count(resp.raw, `"responseLeftOut":true`) != 1 {
		t.Errorf("search = %s, want the small response shown and the large one left out", resp.raw)
	}
}

func TestSearchMatchesSentKeysOnlyForThoseWhoMaySeeThem(t *testing.T) {
	t.Parallel()
	ts, root := startServerWithAuth(t)
	if _, err := ts.node.Propose(t.Context(), []*fsm.Command{{Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level}}, 0); err != nil {
		t.Fatal(err)
	}
	tokens := map[string]string{
		"a/digest-0001 a/digest-0002": root,
		"a/digest-0001":               ts.createAPIToken(root, "ann", "operator", "a"),
		"":                            ts.createAPIToken(root, "shop", "write", "a"),
	}
	for key, lease := range map[string]string{"digest-0001": "1s", "digest-0002": "1h"} {
		ts.request("POST", "/v1/namespaces/a/reserve", `{"key":"`+key+`","sentKey":"Zoë’s basket","lease":"`+lease+`"}`,
			bearerHeader(root)...).wantStatus(201)
	}
	ts.node.advanceClock(time.Minute)

	for want, token := range tokens {
		if got, _, _, _ := ts.searchAllPages("text="+url.QueryEscape("ë’s BASK"), bearerHeader(token)...); got != want {
			t.Errorf("the search for a part of the sent key finds %q, want %q", got, want)
		}
		page := ts.request("GET", "/v1/search?text=digest", "", bearerHeader(token)...).raw
		if strings.Count(page, "basket") != len(strings.Fields(want)) || strings.Contains(page, `"token"`) {
			t.Errorf("the search shows %s, want no fencing token, and the sent keys of only %q", page, want)
		}
	}
}
