package httpapi

import (
	"strings"
	"testing"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

func TestRecordListFiltersAndPaginates(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	for _, key := range []string{"list-a-0001", "list-a-0002", "list-b-0001", "list-b-0002", "other-0001"} {
		token := ts.reserveKey(key, attemptA)
		if strings.HasPrefix(key, "list-a") {
			ts.postOp("commit", `{"key":"`+key+`","token":"`+token+`"}`).wantStatus(200)
		}
	}

	keys := func(query string) (string, string) {
		resp := ts.request("GET", "/v1/namespaces/default/records"+query, "").wantStatus(200)
		var names []string
		for _, r := range resp.valueAt("records").([]any) {
			names = append(names, r.(map[string]any)["key"].(string))
		}
		return strings.Join(names, " "), resp.stringAt("nextCursor")
	}

	for query, want := range map[string]string{
		"":                          "list-a-0001 list-a-0002 list-b-0001 list-b-0002 other-0001",
		"?prefix=list-":             "list-a-0001 list-a-0002 list-b-0001 list-b-0002",
		"?status=committed":         "list-a-0001 list-a-0002",
		"?status=pending&limit=10":  "list-b-0001 list-b-0002 other-0001",
		"?prefix=zzz":               "",
		"?consistency=local":        "list-a-0001 list-a-0002 list-b-0001 list-b-0002 other-0001",
		"?prefix=list-b&minIndex=1": "list-b-0001 list-b-0002",
	} {
		if got, next := keys(query); got != want || next != "" {
			t.Errorf("GET records%s = %q with the cursor %q, want %q and no cursor", query, got, next, want)
		}
	}

	var all []string
	for cursor, pages := "", 0; pages < 9; pages++ {
		query := "?limit=2"
		if cursor != "" {
			query += "&cursor=" + cursor
		}
		page, next := keys(query)
		all = append(all, page)
		if cursor = next; next == "" {
			break
		}
	}
	if got := strings.Join(all, " "); got != "list-a-0001 list-a-0002 list-b-0001 list-b-0002 other-0001" {
		t.Errorf("keys listed in pages of 2 = %q, want all five in order", got)
	}

	// A page ends early before it gets too large, and the next one continues there.
	ts.putNamespace("wide", `{"maxResponseBytes":262144,"redact":false}`)
	for i := range 20 {
		key := "wide-key-00" + string(rune('a'+i))
		token := ts.request("POST", "/v1/namespaces/wide/reserve", `{"key":"`+key+`"}`).
			wantStatus(201).stringAt("token")
		ts.request("POST", "/v1/namespaces/wide/commit",
			`{"key":"`+key+`","token":"`+token+`","response":"`+strings.Repeat("w", 262142)+`"}`).wantStatus(200)
	}

	resp := ts.request("GET", "/v1/namespaces/wide/records", "").wantStatus(200)
	first := len(resp.valueAt("records").([]any))
	if first >= 20 || resp.stringAt("nextCursor") == "" {
		t.Fatalf("the first page of large records has %d records and %d bytes, want fewer than 20 and a cursor",
			first, len(resp.raw))
	}
	resp = ts.request("GET", "/v1/namespaces/wide/records?cursor="+resp.stringAt("nextCursor"), "").wantStatus(200)
	if n := len(resp.valueAt("records").([]any)); first+n != 20 {
		t.Errorf("the two pages have %d and %d records, want 20 in all", first, n)
	}
}

// Reads are linearizable unless the caller asks for local ones. minIndex works with
// both. The lookup for redaction is local, and strong if the namespace is not known.
func TestReadsAreStrongUnlessLocalIsRequested(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.reserveKey("fresh-key-0001", attemptA)
	lastReadOptions := func() fsm.ReadOptions {
		ts.node.mu.Lock()
		defer ts.node.mu.Unlock()
		o := ts.node.reads[len(ts.node.reads)-1]
		ts.node.reads = nil
		return o
	}

	for _, path := range []string{
		"/v1/namespaces/default/records/fresh-key-0001", "/v1/namespaces/default/records",
		"/v1/namespaces", "/v1/namespaces/default", "/v1/audit",
	} {
		for query, want := range map[string]fsm.ReadOptions{
			"":                              {Strong: true},
			"?consistency=strong":           {Strong: true},
			"?consistency=local":            {},
			"?minIndex=7":                   {Strong: true, MinIndex: 7},
			"?consistency=local&minIndex=7": {MinIndex: 7},
		} {
			ts.request("GET", path+query, "").wantStatus(200)
			if o := lastReadOptions(); o != want {
				t.Errorf("GET %s%s read the state with %+v, want %+v", path, query, o, want)
			}
		}
	}

	ts.request("GET", "/v1/stats", "").wantStatus(200)
	if o := lastReadOptions(); o.Strong {
		t.Error("stats used a strong read, want a local one")
	}

	ts.postOp("commit", `{"key":"fresh-key-0001","token":"5","response":1}`).wantStatus(409)
	if o := lastReadOptions(); o.Strong {
		t.Error("a commit looked up a known namespace with a strong read, want a local one")
	}
	ts.request("POST", "/v1/namespaces/nobody/commit", `{"key":"fresh-key-0001","token":"5","response":1}`).
		wantStatus(404)
	if o := lastReadOptions(); !o.Strong {
		t.Error("a commit looked up an unknown namespace only locally, want a strong read")
	}
}

// Only one listing runs at a time, so that listings never use all processors. One that
// waits too long is refused.
func TestListingsRunOneAtATime(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.srv.listingSlot <- struct{}{} // another listing is running
	for _, path := range []string{"/v1/namespaces", "/v1/namespaces/default/records", "/v1/search?text=order"} {
		ts.request("GET", path, "", "Onced-Timeout", "20ms").
			wantProblem(503, idem.CodeOverloaded).wantDetail("busy with other listings")
	}
	ts.postOp("reserve", `{"key":"order-key-0001"}`).wantStatus(201)
	nodetest.Receive(t, ts.srv.listingSlot)
	ts.request("GET", "/v1/namespaces/default/records", "").wantStatus(200)
}

// A page of records contains only what there is memory for, and its bytes are counted before it is
// encoded. Before that, 1,500 listings at once increased a node's memory from 0.1 to 1.6 GB.
func TestRecordPageShrinksToTheFreeMemoryBudget(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	for _, key := range []string{"page-key-0001", "page-key-0002", "page-key-0003"} {
		ts.request("POST", "/v1/namespaces/default/reserve", `{"key":"`+key+`"}`).wantStatus(201)
	}
	const all = maxUnsentResponseBytes - approxRecordBytes
	for taken, want := range map[int]int{all: 1, all - approxRecordBytes: 2, all - 2*approxRecordBytes: 3, 0: 3} {
		got := ts.srv.responseBudget.acquireUpTo("default", taken)
		page := ts.request("GET", "/v1/namespaces/default/records", "").wantStatus(200)
		if n := strings.Count(page.raw, `"key":`); n != want || strings.Contains(page.raw, "nextCursor") != (want < 3) {
			t.Errorf("with %d bytes of the budget taken, the page has %d records, want %d, and a cursor if under 3: %s",
				taken, n, want, page.raw)
		}
		ts.srv.responseBudget.release("default", got)
		waitFor(t, "the page to release its memory", func() bool { return ts.srv.responseBudget.usedBytes() == 0 })
	}
}
