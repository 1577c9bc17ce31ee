package httpapi

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

func TestRecordList(t *testing.T) {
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
		token := ts.request("POST", "/v1/namespaces/wide/reserve", `{"key":"`+key+`"}`).wantStatus(201).stringAt("token")
		ts.request("POST", "/v1/namespaces/wide/commit", `{"key":"`+key+`","token":"`+token+`","response":"`+strings.Repeat("w", 262142)+`"}`).wantStatus(200)
	}

	resp := ts.request("GET", "/v1/namespaces/wide/records", "").wantStatus(200)
	first := len(resp.valueAt("records").([]any))
	if first >= 20 || resp.stringAt("nextCursor") == "" {
		t.Fatalf("the first page of large records has %d records and %d bytes, want fewer than 20 and a cursor", first, len(resp.raw))
	}
	resp = ts.request("GET", "/v1/namespaces/wide/records?cursor="+resp.stringAt("nextCursor"), "").wantStatus(200)
	if n := len(resp.valueAt("records").([]any)); first+n != 20 {
		t.Errorf("the two pages have %d and %d records, want 20 in all", first, n)
	}
}

func TestSweepAndAudit(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	for _, key := range []string{"swept-key-0001", "swept-key-0002"} {
		token := ts.reserveKey(key, attemptA)
		ts.postOp("commit", `{"key":"`+key+`","token":"`+token+`","response":1}`).wantStatus(200)
	}
	ts.node.advanceClock(9 * 24 * time.Hour)

	ts.assertStateUnchanged(func() {
		for body, says := range map[string]string{
			`{"limit":0}`: "limit", `{"limit":10001}`: "limit", `{"limit":"1"}`: "limit",
			`{"all":true}`: "all", `[]`: "body",
		} {
			ts.request("POST", "/v1/sweep", body).wantProblem(400, idem.CodeInvalidRequest).wantDetail(says)
		}
	})

	resp := ts.request("POST", "/v1/sweep", `{"limit":1}`).wantStatus(200)
	if resp.valueAt("removed") != 1.0 || resp.valueAt("more") != true {
		t.Errorf("sweep of two records with limit 1 = %s, want 1 removed and more to come", resp.raw)
	}
	resp = ts.request("POST", "/v1/sweep", "").wantStatus(200)
	if resp.valueAt("removed") != 1.0 || resp.valueAt("more") != false {
		t.Errorf("second sweep = %s, want 1 removed and no more", resp.raw)
	}

	for _, key := range []string{"audit-key-0001", "audit-key-0002", "audit-key-0003"} {
		ts.postOp("cancel", `{"key":"`+key+`","reason":"because \"so\""}`, "X-Correlation-ID", "corr-"+key).wantStatus(200)
	}
	resp = ts.request("GET", "/v1/audit?limit=2", "").wantStatus(200)
	entries := resp.valueAt("entries").([]any)
	first := entries[0].(map[string]any)
	if len(entries) != 2 || first["action"] != "cancel" || first["key"] != "audit-key-0001" || first["reason"] != `because "so"` || first["correlationId"] != "corr-audit-key-0001" {
		t.Errorf("first audit page = %s, want 2 entries, the first cancel with its reason and request id first", resp.raw)
	}

	resp = ts.request("GET", "/v1/audit?limit=2&cursor="+resp.stringAt("nextCursor"), "").wantStatus(200)
	if n := len(resp.valueAt("entries").([]any)); n != 1 || resp.valueAt("nextCursor") != nil {
		t.Errorf("last audit page = %s, want 1 entry and no cursor", resp.raw)
	}
}

func TestUpgrade(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	const path = "/v1/cluster/upgrade"
	ts.assertStateUnchanged(func() {
		for body, says := range map[string]string{
			`{}`: "action", `{"action":"start"}`: "action", `{"action":"finish","level":9}`: "level", `{"action":"hold","actor":""}`: "actor",
			`{"action":"hold","reason":" "}`: "reason", ``: "body",
		} {
			ts.request("POST", path, body).wantProblem(400, idem.CodeInvalidRequest).wantDetail(says)
		}
		ts.node.withLock(func() { ts.node.upgrade.Detail = "upgrade n2, which runs v0.1" })
		ts.request("POST", path, `{"action":"finish"}`).wantProblem(409, idem.CodeUpgradeNeeded).wantDetail("upgrade n2, which runs v0.1")
	})
	ts.node.withLock(func() { ts.node.upgrade.Possible = 2 })
	ts.request("POST", path, `{"action":"hold"}`).wantStatus(200)
	if resp := ts.request("POST", path, `{"action":"finish","actor":"ada","reason":"all are new"}`).wantStatus(200); resp.valueAt("active") != 1.0 || resp.valueAt("held") != false {
		t.Errorf("finishing the upgrade = %s, want the status that the node reports: active 1, not held", resp.raw)
	}
	if m := ts.node.machine; m.Level() != 2 || m.LevelHeld() {
		t.Errorf("after finishing the upgrade: level = %d, held = %v, want 2 and false", m.Level(), m.LevelHeld())
	}
	resp := ts.request("GET", "/v1/audit", "").wantStatus(200)
	if last := resp.valueAt("entries").([]any)[1].(map[string]any); last["action"] != "level" || last["actor"] != "ada" || last["reason"] != "all are new" {
		t.Errorf("audit trail = %s, want a second entry \"level\" with ada and her reason", resp.raw)
	}
}

func TestHealthStatsCluster(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	if resp := ts.request("GET", "/healthz", "").wantStatus(200); resp.raw != `{"status":"ok"}`+"\n" {
		t.Errorf("GET /healthz = %s, want only the status ok", resp.raw)
	}
	if resp := ts.request("GET", "/readyz", "").wantStatus(200); resp.stringAt("status") != "ready" || resp.valueAt("checks") != nil {
		t.Errorf("GET /readyz = %s, want ready, without checks", resp.raw)
	}

	ts.node.withLock(func() {
		ts.node.leader = ""
		ts.node.checks[0] = idem.Check{Name: "leader", Detail: "none is known: 1 of 3 nodes reachable"}
	})
	resp := ts.request("GET", "/readyz", "").wantStatus(503)
	if resp.stringAt("reason") != "leader: none is known: 1 of 3 nodes reachable" || resp.header.Get("Retry-After") != "1" {
		t.Errorf("GET /readyz without a leader = %s, want the failed check as reason, and Retry-After 1", resp.raw)
	}
	for _, q := range []string{"?verbose", "?verbose=true"} {
		resp = ts.request("GET", "/readyz"+q, "").wantStatus(503)
		if checks, _ := resp.valueAt("checks").([]any); len(checks) != 2 {
			t.Errorf("GET /readyz%s = %s, want 2 checks", q, resp.raw)
		}
	}
	ts.request("GET", "/healthz", "").wantStatus(200)
	if resp = ts.request("GET", "/v1/cluster", "").wantStatus(200); !strings.Contains(resp.raw, `"leader":null`) || !strings.Contains(resp.raw, `"nodes":[]`) {
		t.Errorf("cluster status without a leader = %s, want a null leader and an empty list of nodes", resp.raw)
	}

	ts.node.withLock(func() { ts.node.leader = "n1" })
	ts.reserveKey("stats-key-0001", attemptA)
	resp = ts.request("GET", "/v1/stats", "").wantStatus(200)
	if resp.valueAt("namespaces", "default", "pending") != 1.0 || resp.valueAt("appliedIndex") != 1.0 || len(resp.stringAt("stateHash")) != 16 || resp.valueAt("logBytes") != 4096.0 {
		t.Errorf("stats after one reserve = %s, want 1 pending, appliedIndex 1, a stateHash and logBytes 4096", resp.raw)
	}

	resp = ts.request("GET", "/", "").wantStatus(200)
	for _, part := range []string{"onced v0.0.0-test", "n1", "http://127.0.0.1:4747", "/openapi.json"} {
		if !strings.Contains(resp.raw, part) {
			t.Errorf("the root page lacks %q: %s", part, resp.raw)
		}
	}
}

// The number of series is limited: callers cannot create any.
func TestMetrics(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.putNamespace("known", `{}`)
	ts.request("POST", "/v1/namespaces/known/reserve", `{"key":"metric-key-0001"}`).wantStatus(201)
	ts.request("POST", "/v1/namespaces/known/reserve", `{"key":"metric-key-0001"}`).wantStatus(409)
	ts.request("POST", "/v1/namespaces/known/reserve", `{"key":"x"}`).wantStatus(400)
	ts.request("POST", "/v1/namespaces/known/batch", `{"operations":[{"op":"reserve","key":"metric-key-0002"},{"op":"x"}]}`).wantStatus(200)

	for _, ns := range []string{"made-up-1", "made-up-2"} {
		ts.request("POST", "/v1/namespaces/"+ns+"/reserve", `{"key":"metric-key-0001"}`).wantStatus(404)
		ts.request("POST", "/v1/namespaces/"+ns+"/reserve", `{"key":"x"}`).wantStatus(400)
		ts.request("GET", "/v1/namespaces/"+ns+"/records", "").wantStatus(404)
	}
	ts.request("PUT", "/v1/namespaces/made-up-3", `{"lease":"2h"}`).wantStatus(400)
	ts.request("PUT", "/v1/namespaces/made-up-4", `{}`, "If-Match", `"1"`).wantStatus(412)
	ts.request("PUT", "/v1/namespaces/made-up-4", `{"surprise":1}`).wantStatus(400)
	ts.request("DELETE", "/v1/namespaces/made-up-4", "").wantStatus(404)
	ts.request("BREW", "/made/up", "").wantStatus(404)

	ts.putNamespace("brief", `{}`)
	ts.request("DELETE", "/v1/namespaces/brief", "").wantStatus(204)
	ts.request("POST", "/v1/namespaces/brief/reserve", `{"key":"x"}`).wantStatus(400) // no longer a label

	text := ts.request("GET", "/metrics", "").wantStatus(200).raw
	for _, line := range []string{
		`onced_requests_total{namespace="known",operation="reserve",outcome="reserved"} 2`,
		`onced_requests_total{namespace="known",operation="reserve",outcome="idempotency_in_flight"} 1`,
		`onced_requests_total{namespace="known",operation="reserve",outcome="idempotency_key_invalid"} 1`,
		`onced_requests_total{namespace="known",operation="batch",outcome="batch"} 1`,
		`onced_requests_total{namespace="",operation="reserve",outcome="namespace_not_found"} 2`,
		`onced_requests_total{namespace="",operation="unrouted",outcome="route_not_found"} 1`,
		`onced_request_duration_seconds_count{operation="reserve"} 8`,
		`onced_build_info{version="v0.0.0-test"} 1`,
	} {
		if !strings.Contains(text, line+"\n") {
			t.Errorf("the metrics lack the line %s", line)
		}
	}

	if strings.Contains(text, `{namespace="brief",operation="reserve"`) {
		t.Error("a deleted namespace is still a label")
	}
	if strings.Contains(text, "made-up") || strings.Contains(text, "BREW") || strings.Contains(text, "metric-key") {
		t.Error("a caller's text became a label")
	}
}

// The time that a call waits for another attempt is not part of its latency.
func TestParkedTimeIsNotMeasured(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.node.withLock(func() { ts.node.mutateDecision = func(d *fsm.Decision) { d.Parked = time.Hour } })
	ts.postOp("reserve", `{"key":"parked-key-0001","wait":"1s"}`).wantStatus(201)
	text := ts.request("GET", "/metrics", "").wantStatus(200).raw
	for _, line := range []string{`_sum{operation="reserve"} 0`, `_count{operation="reserve"} 1`} {
		if !strings.Contains(text, "onced_request_duration_seconds"+line+"\n") {
			t.Errorf("after a reserve that only waited, the metrics lack onced_request_duration_seconds%s", line)
		}
	}
}

// If a caller disconnects, its reserve is withdrawn, but its commit is not: once a
// commit has arrived it should be recorded (B48).
func TestB48_HangUp(t *testing.T) {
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
			req, err := http.NewRequestWithContext(ctx, "POST", ts.url+"/v1/namespaces/default/"+c.op, strings.NewReader(c.body))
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

// The deadline is the shorter of the server's and the caller's, plus the wait.
func TestDeadlines(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testDeadlines)
}

func testDeadlines(t *testing.T) {
	ts := startServerOnPipes(t, func(o *Options) { o.RequestTimeout = 300 * time.Millisecond })
	ts.reserveKey("dead-key-0001", attemptA)
	// The held node decides nothing until the context ends, so the call ends by its own
	// deadline.
	ts.node.withLock(func() { ts.node.blockProposals = make(chan struct{}) })
	for _, h := range [][]string{{"Onced-Timeout", "1ms"}, {"Onced-Timeout", "24h"}, nil} {
		ts.postOp("commit", `{"key":"dead-key-0001","token":"5"}`, h...)
	}
	ts.node.mu.Lock()
	defer ts.node.mu.Unlock()
	for i, want := range []time.Duration{time.Millisecond, 300 * time.Millisecond, 300 * time.Millisecond} {
		if left := ts.node.timesToDeadline[i+1]; left != want {
			t.Errorf("call %d has %v left, want %v", i, left, want)
		}
	}
	for _, err := range ts.node.ctxErrs[1:] {
		if err != context.DeadlineExceeded {
			t.Errorf("the context of an undecided call ended with %v, want DeadlineExceeded", err)
		}
	}
}

// The node gets the wait that the caller has sent.
func TestWaitIsPassedOn(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.postOp("reserve", `{"key":"wait-key-0001","wait":"1m"}`).wantStatus(201)
	ts.postOp("reserve", `{"key":"wait-key-0002"}`).wantStatus(201)
	ts.node.mu.Lock()
	defer ts.node.mu.Unlock()
	if ts.node.waits[0] != time.Minute || ts.node.waits[1] != 0 {
		t.Errorf("waits passed to the node = %v, want 1m and 0", ts.node.waits)
	}
}

// The idle and header limits are set, and the server listens on the given address.
func TestHTTPServerLimits(t *testing.T) {
	t.Parallel()
	s := NewHTTPServer(New(Options{Node: newFakeNode(), RequestTimeout: time.Minute}))
	if s.ReadHeaderTimeout != 5*time.Second || s.IdleTimeout != time.Minute || s.WriteTimeout <= 2*time.Minute || s.ReadTimeout != 0 {
		t.Errorf("server = %+v, want timeouts of 5s for headers, 1m when idle, over 2m to write, and none to read", s)
	}
	if s = NewHTTPServer(http.NotFoundHandler()); s.WriteTimeout <= MaxWait+DefaultRequestTimeout {
		t.Errorf("WriteTimeout = %v, want more than the longest wait plus the request timeout", s.WriteTimeout)
	}
}

// Reads are linearizable unless the caller asks for local ones. minIndex works with
// both. The lookup for redaction is local, and strong if the namespace is not known.
func TestFreshness(t *testing.T) {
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
	ts.request("POST", "/v1/namespaces/nobody/commit", `{"key":"fresh-key-0001","token":"5","response":1}`).wantStatus(404)
	if o := lastReadOptions(); !o.Strong {
		t.Error("a commit looked up an unknown namespace only locally, want a strong read")
	}
}

func TestRedactRoute(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	token := ts.reserveKey("order-0001", attemptA)
	ts.postOp("redact", `{"key":"order-0001","reason":"x"}`).wantProblem(409, idem.CodeInFlight)
	ts.postOp("commit", `{"key":"order-0001","token":"`+token+`","response":{"name":"Ada"}}`).wantStatus(200)
	ts.assertStateUnchanged(func() {
		ts.postOp("redact", `{"key":"order-0001"}`).wantProblem(400, idem.CodeInvalidRequest).wantDetail("reason")
		ts.postOp("redact", `{"key":"order-0001","reason":"x"}`, "If-Match", `"2"`).wantProblem(400, idem.CodeInvalidRequest).wantDetail("If-Match")
		ts.postOp("redact", `{"key":"order-0002","reason":"x"}`).wantProblem(404, idem.CodeNotFound)
	})
	resp := ts.postOp("redact", `{"key":"order-0001","reason":"the customer asked for it"}`).wantStatus(200)
	if resp.stringAt("outcome") != "redacted" || resp.valueAt("record", "response") != nil || resp.valueAt("record", "responseOmitted") != true || resp.header.Get("Idempotent-Replayed") != "false" {
		t.Errorf("redact = %s, want the outcome redacted, the response omitted, and Idempotent-Replayed false", resp.raw)
	}
	if resp := ts.postOp("reserve", `{"key":"order-0001"}`).wantStatus(200); strings.Contains(resp.raw, "Ada") || resp.valueAt("record", "responseOmitted") != true || resp.stringAt("record", "status") != "committed" {
		t.Errorf("replay after redact = %s, want committed with the response omitted", resp.raw)
	}
}

// Once a cluster has been restored, every response says so.
func TestGenerationHeader(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	assertGeneration := func(want string) {
		t.Helper()
		for _, path := range []string{"/healthz", "/v1/cluster", "/v1/namespaces/default/records/order-0001", "/nowhere"} {
			if resp := ts.request("GET", path, ""); resp.header.Get("Onced-Generation") != want {
				t.Errorf("%s: generation %q, want %q", path, resp.header.Get("Onced-Generation"), want)
			}
		}
	}
	assertGeneration("")
	ts.node.withLock(func() { ts.node.machine.FenceRestore(ts.node.machine.Now().Add(time.Second), "cluster-2", true) })
	assertGeneration("1")
	if resp := ts.request("GET", "/v1/stats", "").wantStatus(200); !strings.Contains(resp.raw, `"held":[{"namespace":"default","since":`) {
		t.Errorf("stats after a restore = %s, want the default namespace listed as held", resp.raw)
	}
	if resp := ts.postOp("reserve", `{"key":"order-0001"}`).wantProblem(409, idem.CodeHeld); resp.header.Get("Onced-Generation") != "1" {
		t.Errorf("headers of a refusal after a restore = %v, want Onced-Generation 1", resp.header)
	}
}
