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
	e := newEdge(t)
	for _, key := range []string{"list-a-0001", "list-a-0002", "list-b-0001", "list-b-0002", "other-0001"} {
		token := e.reserve(key, attemptA)
		if strings.HasPrefix(key, "list-a") {
			e.post("commit", `{"key":"`+key+`","token":"`+token+`"}`).ok(200)
		}
	}

	keys := func(query string) (string, string) {
		g := e.do("GET", "/v1/namespaces/default/records"+query, "").ok(200)
		var names []string
		for _, r := range g.at("records").([]any) {
			names = append(names, r.(map[string]any)["key"].(string))
		}
		return strings.Join(names, " "), g.str("nextCursor")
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
	e.namespace("wide", `{"maxResponseBytes":262144,"redact":false}`)
	for i := range 20 {
		key := "wide-key-00" + string(rune('a'+i))
		token := e.do("POST", "/v1/namespaces/wide/reserve", `{"key":"`+key+`"}`).ok(201).str("token")
		e.do("POST", "/v1/namespaces/wide/commit", `{"key":"`+key+`","token":"`+token+`","response":"`+strings.Repeat("w", 262142)+`"}`).ok(200)
	}

	g := e.do("GET", "/v1/namespaces/wide/records", "").ok(200)
	first := len(g.at("records").([]any))
	if first >= 20 || g.str("nextCursor") == "" {
		t.Fatalf("the first page of large records has %d records and %d bytes, want fewer than 20 and a cursor", first, len(g.raw))
	}
	g = e.do("GET", "/v1/namespaces/wide/records?cursor="+g.str("nextCursor"), "").ok(200)
	if n := len(g.at("records").([]any)); first+n != 20 {
		t.Errorf("the two pages have %d and %d records, want 20 in all", first, n)
	}
}

func TestSweepAndAudit(t *testing.T) {
	t.Parallel()
	e := newEdge(t)
	for _, key := range []string{"swept-key-0001", "swept-key-0002"} {
		token := e.reserve(key, attemptA)
		e.post("commit", `{"key":"`+key+`","token":"`+token+`","response":1}`).ok(200)
	}
	e.node.advance(9 * 24 * time.Hour)

	e.unchanged(func() {
		for body, says := range map[string]string{
			`{"limit":0}`: "limit", `{"limit":10001}`: "limit", `{"limit":"1"}`: "limit",
			`{"all":true}`: "all", `[]`: "body",
		} {
			e.do("POST", "/v1/sweep", body).problem(400, idem.CodeInvalidRequest).says(says)
		}
	})

	g := e.do("POST", "/v1/sweep", `{"limit":1}`).ok(200)
	if g.at("removed") != 1.0 || g.at("more") != true {
		t.Errorf("sweep of two records with limit 1 = %s, want 1 removed and more to come", g.raw)
	}
	g = e.do("POST", "/v1/sweep", "").ok(200)
	if g.at("removed") != 1.0 || g.at("more") != false {
		t.Errorf("second sweep = %s, want 1 removed and no more", g.raw)
	}

	for _, key := range []string{"audit-key-0001", "audit-key-0002", "audit-key-0003"} {
		e.post("cancel", `{"key":"`+key+`","reason":"because \"so\""}`, "X-Correlation-ID", "corr-"+key).ok(200)
	}
	g = e.do("GET", "/v1/audit?limit=2", "").ok(200)
	entries := g.at("entries").([]any)
	first := entries[0].(map[string]any)
	if len(entries) != 2 || first["action"] != "cancel" || first["key"] != "audit-key-0001" || first["reason"] != `because "so"` || first["correlationId"] != "corr-audit-key-0001" {
		t.Errorf("first audit page = %s, want 2 entries, the first cancel with its reason and request id first", g.raw)
	}

	g = e.do("GET", "/v1/audit?limit=2&cursor="+g.str("nextCursor"), "").ok(200)
	if n := len(g.at("entries").([]any)); n != 1 || g.at("nextCursor") != nil {
		t.Errorf("last audit page = %s, want 1 entry and no cursor", g.raw)
	}
}

func TestUpgrade(t *testing.T) {
	t.Parallel()
	e := newEdge(t)
	const path = "/v1/cluster/upgrade"
	e.unchanged(func() {
		for body, says := range map[string]string{
			`{}`: "action", `{"action":"start"}`: "action", `{"action":"finish","level":9}`: "level", `{"action":"hold","actor":""}`: "actor",
			`{"action":"hold","reason":" "}`: "reason", ``: "body",
		} {
			e.do("POST", path, body).problem(400, idem.CodeInvalidRequest).says(says)
		}
		e.node.set(func() { e.node.upgrade.Detail = "upgrade n2, which runs v0.1" })
		e.do("POST", path, `{"action":"finish"}`).problem(409, idem.CodeUpgradeNeeded).says("upgrade n2, which runs v0.1")
	})
	e.node.set(func() { e.node.upgrade.Possible = 2 })
	e.do("POST", path, `{"action":"hold"}`).ok(200)
	if g := e.do("POST", path, `{"action":"finish","actor":"ada","reason":"all are new"}`).ok(200); g.at("active") != 1.0 || g.at("held") != false {
		t.Errorf("finishing the upgrade = %s, want the status that the node reports: active 1, not held", g.raw)
	}
	if m := e.node.machine; m.Level() != 2 || m.LevelHeld() {
		t.Errorf("after finishing the upgrade: level = %d, held = %v, want 2 and false", m.Level(), m.LevelHeld())
	}
	g := e.do("GET", "/v1/audit", "").ok(200)
	if last := g.at("entries").([]any)[1].(map[string]any); last["action"] != "level" || last["actor"] != "ada" || last["reason"] != "all are new" {
		t.Errorf("audit trail = %s, want a second entry \"level\" with ada and her reason", g.raw)
	}
}

func TestHealthStatsCluster(t *testing.T) {
	t.Parallel()
	e := newEdge(t)
	if g := e.do("GET", "/healthz", "").ok(200); g.raw != `{"status":"ok"}`+"\n" {
		t.Errorf("GET /healthz = %s, want only the status ok", g.raw)
	}
	if g := e.do("GET", "/readyz", "").ok(200); g.str("status") != "ready" || g.at("checks") != nil {
		t.Errorf("GET /readyz = %s, want ready, without checks", g.raw)
	}

	e.node.set(func() {
		e.node.leader = ""
		e.node.checks[0] = idem.Check{Name: "leader", Detail: "none is known: 1 of 3 nodes reachable"}
	})
	g := e.do("GET", "/readyz", "").ok(503)
	if g.str("reason") != "leader: none is known: 1 of 3 nodes reachable" || g.header.Get("Retry-After") != "1" {
		t.Errorf("GET /readyz without a leader = %s, want the failed check as reason, and Retry-After 1", g.raw)
	}
	for _, q := range []string{"?verbose", "?verbose=true"} {
		g = e.do("GET", "/readyz"+q, "").ok(503)
		if checks, _ := g.at("checks").([]any); len(checks) != 2 {
			t.Errorf("GET /readyz%s = %s, want 2 checks", q, g.raw)
		}
	}
	e.do("GET", "/healthz", "").ok(200)
	if g = e.do("GET", "/v1/cluster", "").ok(200); !strings.Contains(g.raw, `"leader":null`) || !strings.Contains(g.raw, `"nodes":[]`) {
		t.Errorf("cluster status without a leader = %s, want a null leader and an empty list of nodes", g.raw)
	}

	e.node.set(func() { e.node.leader = "n1" })
	e.reserve("stats-key-0001", attemptA)
	g = e.do("GET", "/v1/stats", "").ok(200)
	if g.at("namespaces", "default", "pending") != 1.0 || g.at("appliedIndex") != 1.0 || len(g.str("stateHash")) != 16 || g.at("logBytes") != 4096.0 {
		t.Errorf("stats after one reserve = %s, want 1 pending, appliedIndex 1, a stateHash and logBytes 4096", g.raw)
	}

	g = e.do("GET", "/", "").ok(200)
	for _, part := range []string{"onced v0.0.0-test", "n1", "http://127.0.0.1:4747", "/openapi.json"} {
		if !strings.Contains(g.raw, part) {
			t.Errorf("the root page lacks %q: %s", part, g.raw)
		}
	}
}

// The number of series is limited: callers cannot create any.
func TestMetrics(t *testing.T) {
	t.Parallel()
	e := newEdge(t)
	e.namespace("known", `{}`)
	e.do("POST", "/v1/namespaces/known/reserve", `{"key":"metric-key-0001"}`).ok(201)
	e.do("POST", "/v1/namespaces/known/reserve", `{"key":"metric-key-0001"}`).ok(409)
	e.do("POST", "/v1/namespaces/known/reserve", `{"key":"x"}`).ok(400)
	e.do("POST", "/v1/namespaces/known/batch", `{"operations":[{"op":"reserve","key":"metric-key-0002"},{"op":"x"}]}`).ok(200)

	for _, ns := range []string{"made-up-1", "made-up-2"} {
		e.do("POST", "/v1/namespaces/"+ns+"/reserve", `{"key":"metric-key-0001"}`).ok(404)
		e.do("POST", "/v1/namespaces/"+ns+"/reserve", `{"key":"x"}`).ok(400)
		e.do("GET", "/v1/namespaces/"+ns+"/records", "").ok(404)
	}
	e.do("PUT", "/v1/namespaces/made-up-3", `{"lease":"2h"}`).ok(400)
	e.do("PUT", "/v1/namespaces/made-up-4", `{}`, "If-Match", `"1"`).ok(412)
	e.do("PUT", "/v1/namespaces/made-up-4", `{"surprise":1}`).ok(400)
	e.do("DELETE", "/v1/namespaces/made-up-4", "").ok(404)
	e.do("BREW", "/made/up", "").ok(404)

	e.namespace("brief", `{}`)
	e.do("DELETE", "/v1/namespaces/brief", "").ok(204)
	e.do("POST", "/v1/namespaces/brief/reserve", `{"key":"x"}`).ok(400) // no longer a label

	text := e.do("GET", "/metrics", "").ok(200).raw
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
	e := newEdge(t)
	e.node.set(func() { e.node.mutate = func(d *fsm.Decision) { d.Parked = time.Hour } })
	e.post("reserve", `{"key":"parked-key-0001","wait":"1s"}`).ok(201)
	text := e.do("GET", "/metrics", "").ok(200).raw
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
			e := newEdge(t)
			hold := make(chan struct{})
			e.node.set(func() { e.node.hold = hold })

			ctx, hangUp := context.WithCancel(context.Background())
			req, err := http.NewRequestWithContext(ctx, "POST", e.url+"/v1/namespaces/default/"+c.op, strings.NewReader(c.body))
			if err != nil {
				t.Fatal(err)
			}
			req.Header.Set("Content-Type", "application/json")
			gone := make(chan struct{})
			go func() {
				defer close(gone)
				if res, err := e.http.Do(req); err == nil {
					res.Body.Close()
				}
			}()

			waitFor(t, "the call to reach the node", func() bool {
				e.node.mu.Lock()
				defer e.node.mu.Unlock()
				return len(e.node.waits) == 1
			})
			hangUp()
			nodetest.Receive(t, gone)
			waitFor(t, "the server to notice the disconnect", func() bool {
				e.mu.Lock()
				defer e.mu.Unlock()
				return e.contexts[0].Err() != nil
			})

			decided := func() bool {
				e.node.mu.Lock()
				defer e.node.mu.Unlock()
				return len(e.node.ctxErrs) == 1
			}
			if c.ended {
				waitFor(t, "the disconnect to end the proposal", decided)
			} else if decided() {
				t.Error("the caller's disconnect ended the proposal of its commit")
			}

			close(hold)
			waitFor(t, "the node to decide the call", decided)
			e.node.mu.Lock()
			defer e.node.mu.Unlock()
			if ended := e.node.ctxErrs[0] == context.Canceled; ended != c.ended {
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
	e := newEdgeOnPipes(t, func(o *Options) { o.RequestTimeout = 300 * time.Millisecond })
	e.reserve("dead-key-0001", attemptA)
	// The held node decides nothing until the context ends, so the call ends by its own
	// deadline.
	e.node.set(func() { e.node.hold = make(chan struct{}) })
	for _, h := range [][]string{{"Onced-Timeout", "1ms"}, {"Onced-Timeout", "24h"}, nil} {
		e.post("commit", `{"key":"dead-key-0001","token":"5"}`, h...)
	}
	e.node.mu.Lock()
	defer e.node.mu.Unlock()
	for i, want := range []time.Duration{time.Millisecond, 300 * time.Millisecond, 300 * time.Millisecond} {
		if left := e.node.lefts[i+1]; left != want {
			t.Errorf("call %d has %v left, want %v", i, left, want)
		}
	}
	for _, err := range e.node.ctxErrs[1:] {
		if err != context.DeadlineExceeded {
			t.Errorf("the context of an undecided call ended with %v, want DeadlineExceeded", err)
		}
	}
}

// The node gets the wait that the caller has sent.
func TestWaitIsPassedOn(t *testing.T) {
	t.Parallel()
	e := newEdge(t)
	e.post("reserve", `{"key":"wait-key-0001","wait":"1m"}`).ok(201)
	e.post("reserve", `{"key":"wait-key-0002"}`).ok(201)
	e.node.mu.Lock()
	defer e.node.mu.Unlock()
	if e.node.waits[0] != time.Minute || e.node.waits[1] != 0 {
		t.Errorf("waits passed to the node = %v, want 1m and 0", e.node.waits)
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
	e := newEdge(t)
	e.reserve("fresh-key-0001", attemptA)
	last := func() fsm.ReadOptions {
		e.node.mu.Lock()
		defer e.node.mu.Unlock()
		o := e.node.reads[len(e.node.reads)-1]
		e.node.reads = nil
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
			e.do("GET", path+query, "").ok(200)
			if o := last(); o != want {
				t.Errorf("GET %s%s read the state with %+v, want %+v", path, query, o, want)
			}
		}
	}

	e.do("GET", "/v1/stats", "").ok(200)
	if o := last(); o.Strong {
		t.Error("stats used a strong read, want a local one")
	}

	e.post("commit", `{"key":"fresh-key-0001","token":"5","response":1}`).ok(409)
	if o := last(); o.Strong {
		t.Error("a commit looked up a known namespace with a strong read, want a local one")
	}
	e.do("POST", "/v1/namespaces/nobody/commit", `{"key":"fresh-key-0001","token":"5","response":1}`).ok(404)
	if o := last(); !o.Strong {
		t.Error("a commit looked up an unknown namespace only locally, want a strong read")
	}
}

func TestRedactRoute(t *testing.T) {
	t.Parallel()
	e := newEdge(t)
	token := e.reserve("order-0001", attemptA)
	e.post("redact", `{"key":"order-0001","reason":"x"}`).problem(409, idem.CodeInFlight)
	e.post("commit", `{"key":"order-0001","token":"`+token+`","response":{"name":"Ada"}}`).ok(200)
	e.unchanged(func() {
		e.post("redact", `{"key":"order-0001"}`).problem(400, idem.CodeInvalidRequest).says("reason")
		e.post("redact", `{"key":"order-0001","reason":"x"}`, "If-Match", `"2"`).problem(400, idem.CodeInvalidRequest).says("If-Match")
		e.post("redact", `{"key":"order-0002","reason":"x"}`).problem(404, idem.CodeNotFound)
	})
	g := e.post("redact", `{"key":"order-0001","reason":"the customer asked for it"}`).ok(200)
	if g.str("outcome") != "redacted" || g.at("record", "response") != nil || g.at("record", "responseOmitted") != true || g.header.Get("Idempotent-Replayed") != "false" {
		t.Errorf("redact = %s, want the outcome redacted, the response omitted, and Idempotent-Replayed false", g.raw)
	}
	if g := e.post("reserve", `{"key":"order-0001"}`).ok(200); strings.Contains(g.raw, "Ada") || g.at("record", "responseOmitted") != true || g.str("record", "status") != "committed" {
		t.Errorf("replay after redact = %s, want committed with the response omitted", g.raw)
	}
}

// Once a cluster has been restored, every response says so.
func TestGenerationHeader(t *testing.T) {
	t.Parallel()
	e := newEdge(t)
	all := func(want string) {
		t.Helper()
		for _, path := range []string{"/healthz", "/v1/cluster", "/v1/namespaces/default/records/order-0001", "/nowhere"} {
			if g := e.do("GET", path, ""); g.header.Get("Onced-Generation") != want {
				t.Errorf("%s: generation %q, want %q", path, g.header.Get("Onced-Generation"), want)
			}
		}
	}
	all("")
	e.node.set(func() { e.node.machine.FenceRestore(e.node.machine.Now().Add(time.Second), "cluster-2", true) })
	all("1")
	if g := e.do("GET", "/v1/stats", "").ok(200); !strings.Contains(g.raw, `"held":[{"namespace":"default","since":`) {
		t.Errorf("stats after a restore = %s, want the default namespace listed as held", g.raw)
	}
	if g := e.post("reserve", `{"key":"order-0001"}`).problem(409, idem.CodeHeld); g.header.Get("Onced-Generation") != "1" {
		t.Errorf("headers of a refusal after a restore = %v, want Onced-Generation 1", g.header)
	}
}
