package httpapi

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/events"
	"github.com/onced/onced/internal/lab/nodetest"
)

// startServerWithEventLog returns a server whose node reports the events that it applies.
func startServerWithEventLog(t *testing.T) (*testServer, *events.Log) {
	t.Helper()
	log := events.New()
	ts := startTestServer(t, func(o *Options) { o.Events = log })
	ts.node.onApplied = log.Applied
	return ts, log
}

func decodeResponseAs[T any](t *testing.T, resp *testResponse) (v T) {
	t.Helper()
	if err := json.Unmarshal([]byte(resp.raw), &v); err != nil {
		t.Fatalf("%s: decoding the response as %T: %v: %s", resp.request, v, err, resp.raw)
	}
	return v
}

// Once, the first command of the runbook printed "no such keys" while 3,007 were waiting in other
// namespaces.
func TestUncertainIsOfAllNamespacesOldestFirst(t *testing.T) {
	t.Parallel()
	ts, _ := startServerWithEventLog(t)
	for i, ns := range []string{"payments", "mail", "mail"} {
		ts.putNamespace(ns, `{}`)
		for range i {
			ts.node.advanceClock(time.Second)
		}
		ts.request("POST", "/v1/namespaces/"+ns+"/reserve",
			fmt.Sprintf(`{"key":"order-000%d","operation":"op-%s","holder":"gw-%d","lease":"%ds"}`, i, ns, i, 10+i)).wantStatus(201)
	}
	ts.postOp("reserve", `{"key":"held-long","lease":"1m"}`).wantStatus(201)
	if got := decodeResponseAs[idem.UncertainList](t, ts.request("GET", "/v1/uncertain", "").wantStatus(200)); got.Total != 0 || len(got.Records) != 0 || got.Oldest != "" {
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
		page := decodeResponseAs[idem.UncertainList](t, ts.request("GET", "/v1/uncertain?limit=1"+query, "").wantStatus(200))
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
func TestUncertainMergesManyNamespaces(t *testing.T) {
	t.Parallel()
	ts, _ := startServerWithEventLog(t)
	each := nodetest.Length(50, 150) // more than a page in all
	for _, ns := range []string{"a1", "b1", "c1"} {
		ts.putNamespace(ns, `{}`)
	}
	for i := range each {
		for _, ns := range []string{"a1", "b1", "c1"} {
			ts.request("POST", "/v1/namespaces/"+ns+"/reserve", fmt.Sprintf(`{"key":"order-%04d","lease":"%ds"}`, i, 1+(i*7)%60)).wantStatus(201)
		}
	}
	ts.node.advanceClock(2 * time.Minute)

	seen, last := map[string]bool{}, ""
	for query := ""; ; {
		page := decodeResponseAs[idem.UncertainList](t, ts.request("GET", "/v1/uncertain?limit=100"+query, "").wantStatus(200))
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

// A caller that may see one namespace learns nothing of the others, from any of the
// monitoring calls.
func TestWatchersSeeTheirNamespacesAlone(t *testing.T) {
	t.Parallel()
	log := events.New()
	ts, root := startServerWithAuth(t, func(o *Options) { o.Events = log })
	ts.node.onApplied = log.Applied
	mine := bearerHeader(ts.createAPIToken(root, "support", "read", "a"))
	for _, ns := range []string{"a", "b"} {
		ts.request("POST", "/v1/namespaces/"+ns+"/reserve",
			`{"key":"order-0001","operation":"of-`+ns+`","holder":"gw-`+ns+`","lease":"1s"}`, bearerHeader(root)...).wantStatus(201)
	}
	ts.node.advanceClock(time.Minute)
	ts.request("POST", "/v1/namespaces/b/reserve", `{"key":"order-0002"}`, bearerHeader(root)...).wantStatus(201)

	for _, path := range []string{"/v1/uncertain", "/v1/find?key=order-0001", "/v1/search?text=order", "/v1/activity"} {
		resp := ts.request("GET", path, "", mine...).wantStatus(200)
		if strings.Contains(resp.raw, `"b"`) || strings.Contains(resp.raw, "of-b") || !strings.Contains(resp.raw, `"a"`) {
			t.Errorf("GET %s by a reader of a = %s, want namespace a and nothing of b", path, resp.raw)
		}
		if strings.Contains(resp.raw, "gw-a") || strings.Contains(resp.raw, `"token"`) {
			t.Errorf("GET %s reveals the holder or the fencing token to the role read: %s", path, resp.raw)
		}
	}

	for _, path := range []string{"/v1/uncertain?namespace=b", "/v1/events?namespace=b"} {
		ts.request("GET", path, "", mine...).wantProblem(403, idem.CodeForbidden)
	}
	who := decodeResponseAs[idem.Identity](t, ts.request("GET", "/v1/whoami", "", mine...).wantStatus(200))
	if who.Name != "support" || who.Role != "read" || !who.Credentials || len(who.Namespaces) != 1 {
		t.Errorf("whoami = %+v, want the credential support with the role read in one namespace", who)
	}
	ts.request("GET", "/v1/uncertain?holder=gw-a", "", mine...).wantProblem(403, idem.CodeForbidden) // otherwise holders could be guessed

	next := ts.followEvents("/v1/events", append(mine, "Last-Event-ID", "0-0")...)
	for range 2 { // one event for the claim and one for the uncertain key
		if ev := next(); ev.Namespace != "a" {
			t.Errorf("a reader of namespace a got an event of another namespace: %+v", ev)
		}
	}
}

// followEvents reads server-sent events, except gaps and comments.
func (ts *testServer) followEvents(path string, headers ...string) (next func() idem.Event) {
	ts.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	ts.t.Cleanup(cancel)
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, ts.url+path, nil)
	if err != nil {
		ts.t.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}

	res, err := ts.client.Do(r)
	if err != nil || res.StatusCode != http.StatusOK || res.Header.Get("Content-Type") != "text/event-stream" {
		ts.t.Fatalf("GET %s = %+v, %v, want 200 with text/event-stream", path, res, err)
	}
	ts.t.Cleanup(func() { res.Body.Close() })

	lines := bufio.NewScanner(res.Body)
	return func() (ev idem.Event) {
		ts.t.Helper()
		for lines.Scan() {
			data, ok := strings.CutPrefix(lines.Text(), "data: ")
			if !ok {
				continue
			}
			if err := json.Unmarshal([]byte(data), &ev); err != nil {
				ts.t.Fatal(err)
			}
			return ev
		}
		ts.t.Fatalf("the event stream ended before the next event: %v", lines.Err())
		return ev
	}
}

func TestEventsAreFollowedAndTakenUpAgain(t *testing.T) {
	t.Parallel()
	ts, _ := startServerWithEventLog(t)
	next := ts.followEvents("/v1/events")
	token := ts.postOp("reserve", `{"key":"order-0001","operation":"charge"}`).wantStatus(201).stringAt("token")
	first := next()
	if first.Kind != "granted" || first.Key != "order-0001" || first.Operation != "charge" || first.Count != 1 {
		t.Errorf("event after a reserve = %+v, want one grant of order-0001 for charge", first)
	}
	ts.postOp("commit", `{"key":"order-0001","token":"`+token+`"}`).wantStatus(200)
	ts.postOp("reserve", `{"key":"order-0001","operation":"other"}`).wantProblem(422, idem.CodeKeyConflict)
	for _, want := range []string{"committed", "conflict"} {
		if ev := next(); ev.Kind != want {
			t.Errorf("next event = %+v, want the kind %s", ev, want)
		}
	}
	again := ts.followEvents("/v1/events?kind=conflict", "Last-Event-ID", first.ID)
	if ev := again(); ev.Kind != "conflict" {
		t.Errorf("first event of a stream resumed with kind=conflict = %+v, want the conflict", ev)
	}
	ts.request("GET", "/v1/events?kind=surprise", "").wantProblem(400, idem.CodeInvalidRequest).wantDetail("kind")
	ts.request("GET", "/v1/events?namespace=nowhere", "").wantProblem(404, idem.CodeNamespaceNotFound) // a typo must not look like a namespace without events
	ts.request("GET", "/v1/events", "", "Last-Event-ID", "x").wantProblem(400, idem.CodeInvalidRequest).wantDetail("Last-Event-ID")
}

// Readers of a node that was cut off took its silence for a quiet cluster. Those with a
// filter got no event about it.
func TestReadersGetAnEventWhenNobodyLeads(t *testing.T) {
	t.Parallel()
	ts, log := startServerWithEventLog(t)
	next := ts.followEvents("/v1/events?kind=uncertain")
	log.See(ts.node.clock, events.NoLeader, "no leader is known")
	if ev := next(); ev.Kind != "no_leader" {
		t.Errorf("event on a filtered stream after the leader was lost = %+v, want no_leader", ev)
	}
	ts.node.withLock(func() { ts.node.leader = "" })
	if ev := ts.followEvents("/v1/events?namespace=default")(); ev.Kind != "no_leader" || ev.ID != "" {
		t.Errorf("first event of a stream opened without a leader = %+v, want no_leader without an id", ev)
	}
}

// After a restore the log is shorter than the one that the reader knows. Readers got no
// events until the new log was as long.
func TestReadersOfAnotherLogBeginAnew(t *testing.T) {
	t.Parallel()
	ts, _ := startServerWithEventLog(t)
	next := ts.followEvents("/v1/events", "Last-Event-ID", "5000000-0")
	ts.postOp("reserve", `{"key":"order-0001"}`).wantStatus(201)
	if ev := next(); ev.Kind != "" {
		t.Errorf("first event for a Last-Event-ID beyond the log = %+v, want a gap", ev)
	}
	if ev := next(); ev.Kind != "granted" {
		t.Errorf("event after the gap = %+v, want granted", ev)
	}
}

// On a busy cluster, a reader with a filter was always told that it had missed events:
// it read only 5,000 events per second, wanted or not.
func TestFewEventsAreFoundAmongMany(t *testing.T) {
	t.Parallel()
	log := events.New()
	reader, _ := log.Read(nil)
	for range 3 * maxEventsPerWrite {
		log.See(1, events.NodeLost, "n2 does not answer")
	}
	log.See(1, events.NodeBack, "n2 answers")
	s := &eventStream{reader: reader, want: func(e *events.Event) bool { return e.Kind == events.NodeBack }}
	if found, missed, more := s.collectEvents(); len(found) != 1 || missed != 0 || more == nil {
		t.Errorf("collectEvents with a filter found %d and missed %d, want 1 and 0 and the end of the log reached", len(found), missed)
	}
}

// The number of events that a reader has missed would show how busy other namespaces
// are.
func TestMissedEventsOfOthersAreNotCounted(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		namespaces []string
		query      map[string]string
		want       uint64
	}{
		{[]string{"*"}, nil, 7},
		{[]string{"a"}, nil, 0},
		{[]string{"*"}, map[string]string{"kind": "granted"}, 0},
	} {
		s := &eventStream{call: &call{credential: &fsm.Credential{Credential: &fsmpb.Credential{Namespaces: c.namespaces}}, query: c.query}}
		if got := s.missedCountToReport(7); got != c.want {
			t.Errorf("missed events reported for the namespaces %v and the query %v = %d, want %d", c.namespaces, c.query, got, c.want)
		}
		if got := s.missedCountToReport(events.UnknownMissedCount); got != 0 {
			t.Errorf("an unknown number of missed events is reported as %d, want 0", got)
		}
	}
}

// Apply waits while uncertain keys are counted. With 2,000 namespaces that took 60 ms,
// and every gateway asks. So the oldest keys are looked up in a view.
func TestUncertainCountsWithoutReading(t *testing.T) {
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
		t.Errorf("%d uncertain keys, the oldest since %q, with %d scans that block Apply, want %d, a time and 0", got.Total, got.Oldest, n, many)
	}
}

func TestEventReadersAreCounted(t *testing.T) {
	t.Parallel()
	ts, _ := startServerWithEventLog(t)
	leave := make([]func(), maxEventStreams)
	for i := range leave {
		leave[i] = ts.srv.eventStreams.tryAddStream(fmt.Sprint("of ", i/maxEventStreamsPerCredential))
	}
	ts.request("GET", "/v1/events", "").wantProblem(429, idem.CodeTooManyRequests).wantDetail("another node")
	leave[0]()
	if ts.srv.eventStreams.tryAddStream("of 1") != nil {
		t.Error("a credential got more than maxEventStreamsPerCredential streams")
	}
	ts.followEvents("/v1/events")
}

func TestHistoryOfAKeyThatAPersonSettled(t *testing.T) {
	t.Parallel()
	ts, _ := startServerWithEventLog(t)
	token := ts.postOp("reserve", `{"key":"order-0001","holder":"gw-1","lease":"10s"}`).wantStatus(201).stringAt("token")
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

func TestAuditNewestFirstAndByKey(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	for i := range 5 {
		ts.postOp("cancel", fmt.Sprintf(`{"key":"order-000%d","reason":"sold out"}`, i%3)).wantStatus(200)
	}

	all := decodeResponseAs[auditPage](t, ts.request("GET", "/v1/audit", "").wantStatus(200)).Entries
	var back []uint64
	for query := "?order=newest&limit=2"; ; {
		page := decodeResponseAs[auditPage](t, ts.request("GET", "/v1/audit"+query, "").wantStatus(200))
		for _, a := range page.Entries {
			back = append(back, a.Sequence)
		}
		if page.NextCursor == "" {
			break
		}
		query = "?order=newest&limit=2&cursor=" + page.NextCursor
	}

	if len(back) != len(all) {
		t.Fatalf("audit entries, newest first = %v, want %d as with the oldest first", back, len(all))
	}
	for i, a := range all {
		if back[len(back)-1-i] != a.Sequence {
			t.Errorf("audit entries, newest first = %v, want the reverse of the default order", back)
		}
	}

	for query, want := range map[string]int{"key=order-0001": 1, "action=cancel": 3, "namespace=nowhere": 0} {
		if got := decodeResponseAs[auditPage](t, ts.request("GET", "/v1/audit?"+query, "").wantStatus(200)); len(got.Entries) != want {
			t.Errorf("%s: %d entries, want %d", query, len(got.Entries), want)
		}
	}
	ts.request("GET", "/v1/audit?order=upwards", "").wantProblem(400, idem.CodeInvalidRequest).wantDetail("order")
}

// A browser gets the console without a token, and learns nothing by that.
func TestBrowsersGetTheConsole(t *testing.T) {
	t.Parallel()
	ts, root := startServerWithAuth(t)
	page := ts.request("GET", "/", "", "Accept", "text/html,application/xhtml+xml").wantStatus(200)
	if !strings.Contains(page.raw, "console/main.js") || !strings.Contains(page.header.Get("Content-Security-Policy"), "default-src 'none'") {
		t.Errorf("GET / by a browser = %v\n%s\nwant the console with its content security policy", page.header, page.raw)
	}
	script := ts.request("GET", "/console/main.js", "").wantStatus(200)
	if len(script.raw) < 1000 || script.header.Get("Content-Type") != "text/javascript; charset=utf-8" {
		t.Errorf("GET /console/main.js = %v with %d bytes, want text/javascript of at least 1000", script.header, len(script.raw))
	}
	ts.request("GET", "/", "").wantProblem(401, idem.CodeUnauthorized)
	if text := ts.request("GET", "/", "", bearerHeader(root)...).wantStatus(200); !strings.HasPrefix(text.raw, "onced ") {
		t.Errorf("GET / without Accept: text/html = %s, want the text page", text.raw)
	}
	if resp := ts.request("GET", "/console/nothing.js", ""); resp.status != 404 {
		t.Errorf("GET of an unknown console file: status = %d, want 404", resp.status)
	}
}

// "Where is the charge that this response came from?" A replay has the span that did the work, not
// its own.
func TestReplayNamesTheSpanOfTheWork(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	const first, second = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01", "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	resp := ts.postOp("reserve", `{"key":"order-0001"}`, "Traceparent", first).wantStatus(201)
	ts.postOp("commit", `{"key":"order-0001","token":"`+resp.stringAt("token")+`"}`).wantStatus(200)
	if resp = ts.postOp("reserve", `{"key":"order-0001"}`, "Traceparent", second).wantStatus(200); resp.valueAt("record", "traceparent") != first {
		t.Errorf("replay = %s, want the first call's traceparent %s", resp.raw, first)
	}
	if resp = ts.postOp("reserve", `{"key":"order-0002"}`, "Traceparent", "00-nonsense").wantStatus(201); resp.valueAt("record", "traceparent") != nil {
		t.Errorf("reserve with an invalid Traceparent = %s, want none in the record", resp.raw)
	}
}

// Events are encoded by hand, with the same bytes as other responses have.
func TestAnEventIsWrittenAsTheLibraryWouldWriteIt(t *testing.T) {
	t.Parallel()
	for _, e := range []events.Event{
		{
			ID: events.ID{Index: 7, Number: 1}, Time: testStartTime, Kind: events.Granted, Namespace: "a", Key: "order-0001",
			Operation: "\"x\"\n", Holder: "gw\u2028", Count: 3, Detail: "d",
		},
		{ID: events.ID{Index: 8}, Time: testStartTime, Kind: events.Leader, Count: 1},
	} {
		for _, role := range []fsm.Role{fsm.RoleRead, fsm.RoleOperator} {
			c := &call{credential: &fsm.Credential{Credential: &fsmpb.Credential{Role: role}}}
			hand, library := &eventStream{call: c}, &eventStream{call: c}
			hand.writeLogEvent(&e)
			library.writeCustomEvent(string(e.Kind), e.ID.String(), c.toAPIEvent(&e))
			if string(hand.e.b) != string(library.e.b) || hand.e.err != nil {
				t.Errorf("writeLogEvent =\n%s\nwant what the JSON library writes:\n%s", hand.e.b, library.e.b)
			}
		}
	}
}

// Sequence numbers are used again after a restore, so a cursor is worth nothing without the cluster's id.
func TestEachAuditPageNamesItsCluster(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.node.machine.FenceRestore(testStartTime, "c2", false)
	for _, query := range []string{"", "?order=newest", "?cursor=99", "?action=unknown"} {
		if page := decodeResponseAs[auditPage](t, ts.request("GET", "/v1/audit"+query, "").wantStatus(200)); page.ClusterID != "c2" {
			t.Errorf("audit page for the query %q = %+v, want the cluster id c2", query, page)
		}
	}
}
