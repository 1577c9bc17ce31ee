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

// watching returns an edge whose node reports the events that it applies.
func watching(t *testing.T) (*edge, *events.Log) {
	t.Helper()
	log := events.New()
	e := newEdge(t, func(o *Options) { o.Events = log })
	e.node.applied = log.Applied
	return e, log
}

func into[T any](t *testing.T, g *got) (v T) {
	t.Helper()
	if err := json.Unmarshal([]byte(g.raw), &v); err != nil {
		t.Fatalf("%s: decoding the response as %T: %v: %s", g.request, v, err, g.raw)
	}
	return v
}

// Once, the first command of the runbook printed "no such keys" while 3,007 were waiting in other
// namespaces.
func TestUncertainIsOfAllNamespacesOldestFirst(t *testing.T) {
	t.Parallel()
	e, _ := watching(t)
	for i, ns := range []string{"payments", "mail", "mail"} {
		e.namespace(ns, `{}`)
		for range i {
			e.node.advance(time.Second)
		}
		e.do("POST", "/v1/namespaces/"+ns+"/reserve",
			fmt.Sprintf(`{"key":"order-000%d","operation":"op-%s","holder":"gw-%d","lease":"%ds"}`, i, ns, i, 10+i)).ok(201)
	}
	e.post("reserve", `{"key":"held-long","lease":"1m"}`).ok(201)
	if got := into[idem.UncertainList](t, e.do("GET", "/v1/uncertain", "").ok(200)); got.Total != 0 || len(got.Records) != 0 || got.Oldest != "" {
		t.Fatalf("uncertain keys before any lease ended = %+v, want none", got)
	}

	e.node.advance(30 * time.Second)
	got := into[idem.UncertainList](t, e.do("GET", "/v1/uncertain", "").ok(200))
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
		page := into[idem.UncertainList](t, e.do("GET", "/v1/uncertain?limit=1"+query, "").ok(200))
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
		if got := into[idem.UncertainList](t, e.do("GET", "/v1/uncertain?"+query, "").ok(200)); len(got.Records) != want {
			t.Errorf("%s: %d records, want %d", query, len(got.Records), want)
		}
	}

	// A typo must not look like a namespace without uncertain keys.
	e.do("GET", "/v1/uncertain?namespace=nowhere", "").problem(404, idem.CodeNamespaceNotFound)
	e.do("GET", "/v1/uncertain?cursor=x", "").problem(400, idem.CodeInvalidRequest).says("cursor")
	e.do("GET", "/v1/uncertain?olderThan=x", "").problem(400, idem.CodeInvalidRequest).says("olderThan")
}

// More claims than are read in one step, alternating between namespaces. Each is listed
// once.
func TestUncertainMergesManyNamespaces(t *testing.T) {
	t.Parallel()
	e, _ := watching(t)
	each := nodetest.Length(50, 150) // more than a page in all
	for _, ns := range []string{"a1", "b1", "c1"} {
		e.namespace(ns, `{}`)
	}
	for i := range each {
		for _, ns := range []string{"a1", "b1", "c1"} {
			e.do("POST", "/v1/namespaces/"+ns+"/reserve", fmt.Sprintf(`{"key":"order-%04d","lease":"%ds"}`, i, 1+(i*7)%60)).ok(201)
		}
	}
	e.node.advance(2 * time.Minute)

	seen, last := map[string]bool{}, ""
	for query := ""; ; {
		page := into[idem.UncertainList](t, e.do("GET", "/v1/uncertain?limit=100"+query, "").ok(200))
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
	e, root := guardedEdge(t, func(o *Options) { o.Events = log })
	e.node.applied = log.Applied
	mine := bearing(e.token(root, "support", "read", "a"))
	for _, ns := range []string{"a", "b"} {
		e.do("POST", "/v1/namespaces/"+ns+"/reserve",
			`{"key":"order-0001","operation":"of-`+ns+`","holder":"gw-`+ns+`","lease":"1s"}`, bearing(root)...).ok(201)
	}
	e.node.advance(time.Minute)
	e.do("POST", "/v1/namespaces/b/reserve", `{"key":"order-0002"}`, bearing(root)...).ok(201)

	for _, path := range []string{"/v1/uncertain", "/v1/find?key=order-0001", "/v1/search?text=order", "/v1/activity"} {
		g := e.do("GET", path, "", mine...).ok(200)
		if strings.Contains(g.raw, `"b"`) || strings.Contains(g.raw, "of-b") || !strings.Contains(g.raw, `"a"`) {
			t.Errorf("GET %s by a reader of a = %s, want namespace a and nothing of b", path, g.raw)
		}
		if strings.Contains(g.raw, "gw-a") || strings.Contains(g.raw, `"token"`) {
			t.Errorf("GET %s reveals the holder or the fencing token to the role read: %s", path, g.raw)
		}
	}

	for _, path := range []string{"/v1/uncertain?namespace=b", "/v1/events?namespace=b"} {
		e.do("GET", path, "", mine...).problem(403, idem.CodeForbidden)
	}
	who := into[idem.Identity](t, e.do("GET", "/v1/whoami", "", mine...).ok(200))
	if who.Name != "support" || who.Role != "read" || !who.Credentials || len(who.Namespaces) != 1 {
		t.Errorf("whoami = %+v, want the credential support with the role read in one namespace", who)
	}
	e.do("GET", "/v1/uncertain?holder=gw-a", "", mine...).problem(403, idem.CodeForbidden) // otherwise holders could be guessed

	next := e.follow("/v1/events", append(mine, "Last-Event-ID", "0-0")...)
	for range 2 { // one event for the claim and one for the uncertain key
		if ev := next(); ev.Namespace != "a" {
			t.Errorf("a reader of namespace a got an event of another namespace: %+v", ev)
		}
	}
}

// follow reads server-sent events, except gaps and comments.
func (e *edge) follow(path string, headers ...string) (next func() idem.Event) {
	e.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	e.t.Cleanup(cancel)
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, e.url+path, nil)
	if err != nil {
		e.t.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}

	res, err := e.http.Do(r)
	if err != nil || res.StatusCode != http.StatusOK || res.Header.Get("Content-Type") != "text/event-stream" {
		e.t.Fatalf("GET %s = %+v, %v, want 200 with text/event-stream", path, res, err)
	}
	e.t.Cleanup(func() { res.Body.Close() })

	lines := bufio.NewScanner(res.Body)
	return func() (ev idem.Event) {
		e.t.Helper()
		for lines.Scan() {
			data, ok := strings.CutPrefix(lines.Text(), "data: ")
			if !ok {
				continue
			}
			if err := json.Unmarshal([]byte(data), &ev); err != nil {
				e.t.Fatal(err)
			}
			return ev
		}
		e.t.Fatalf("the event stream ended before the next event: %v", lines.Err())
		return ev
	}
}

func TestEventsAreFollowedAndTakenUpAgain(t *testing.T) {
	t.Parallel()
	e, _ := watching(t)
	next := e.follow("/v1/events")
	token := e.post("reserve", `{"key":"order-0001","operation":"charge"}`).ok(201).str("token")
	first := next()
	if first.Kind != "granted" || first.Key != "order-0001" || first.Operation != "charge" || first.Count != 1 {
		t.Errorf("event after a reserve = %+v, want one grant of order-0001 for charge", first)
	}
	e.post("commit", `{"key":"order-0001","token":"`+token+`"}`).ok(200)
	e.post("reserve", `{"key":"order-0001","operation":"other"}`).problem(422, idem.CodeKeyConflict)
	for _, want := range []string{"committed", "conflict"} {
		if ev := next(); ev.Kind != want {
			t.Errorf("next event = %+v, want the kind %s", ev, want)
		}
	}
	again := e.follow("/v1/events?kind=conflict", "Last-Event-ID", first.ID)
	if ev := again(); ev.Kind != "conflict" {
		t.Errorf("first event of a stream resumed with kind=conflict = %+v, want the conflict", ev)
	}
	e.do("GET", "/v1/events?kind=surprise", "").problem(400, idem.CodeInvalidRequest).says("kind")
	e.do("GET", "/v1/events?namespace=nowhere", "").problem(404, idem.CodeNamespaceNotFound) // a typo must not look like a namespace without events
	e.do("GET", "/v1/events", "", "Last-Event-ID", "x").problem(400, idem.CodeInvalidRequest).says("Last-Event-ID")
}

// Readers of a node that was cut off took its silence for a quiet cluster. Those with a
// filter got no event about it.
func TestReadersGetAnEventWhenNobodyLeads(t *testing.T) {
	t.Parallel()
	e, log := watching(t)
	next := e.follow("/v1/events?kind=uncertain")
	log.See(e.node.clock, events.NoLeader, "no leader is known")
	if ev := next(); ev.Kind != "no_leader" {
		t.Errorf("event on a filtered stream after the leader was lost = %+v, want no_leader", ev)
	}
	e.node.set(func() { e.node.leader = "" })
	if ev := e.follow("/v1/events?namespace=default")(); ev.Kind != "no_leader" || ev.ID != "" {
		t.Errorf("first event of a stream opened without a leader = %+v, want no_leader without an id", ev)
	}
}

// After a restore the log is shorter than the one that the reader knows. Readers got no
// events until the new log was as long.
func TestReadersOfAnotherLogBeginAnew(t *testing.T) {
	t.Parallel()
	e, _ := watching(t)
	next := e.follow("/v1/events", "Last-Event-ID", "5000000-0")
	e.post("reserve", `{"key":"order-0001"}`).ok(201)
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
	e, _ := watching(t)
	const many = 50
	for i := range many {
		ns := fmt.Sprintf("team-%d", i)
		e.namespace(ns, `{}`)
		e.do("POST", "/v1/namespaces/"+ns+"/reserve", `{"key":"order-0001","lease":"1s"}`).ok(201)
	}
	e.node.advance(time.Minute)
	before := e.node.state.scans.Load()
	got := into[idem.UncertainList](t, e.do("GET", "/v1/uncertain?limit=1", "").ok(200))
	if n := e.node.state.scans.Load() - before; got.Total != many || got.Oldest == "" || n != 0 {
		t.Errorf("%d uncertain keys, the oldest since %q, with %d scans that block Apply, want %d, a time and 0", got.Total, got.Oldest, n, many)
	}
}

func TestEventReadersAreCounted(t *testing.T) {
	t.Parallel()
	e, _ := watching(t)
	leave := make([]func(), maxEventStreams)
	for i := range leave {
		leave[i] = e.srv.eventStreams.tryAddStream(fmt.Sprint("of ", i/maxEventStreamsPerCredential))
	}
	e.do("GET", "/v1/events", "").problem(429, idem.CodeTooManyRequests).says("another node")
	leave[0]()
	if e.srv.eventStreams.tryAddStream("of 1") != nil {
		t.Error("a credential got more than maxEventStreamsPerCredential streams")
	}
	e.follow("/v1/events")
}

func TestHistoryOfAKeyThatAPersonSettled(t *testing.T) {
	t.Parallel()
	e, _ := watching(t)
	token := e.post("reserve", `{"key":"order-0001","holder":"gw-1","lease":"10s"}`).ok(201).str("token")
	e.node.advance(time.Minute)
	story := func() string {
		var kinds []string
		for _, l := range into[idem.Story](t, e.do("GET", "/v1/namespaces/default/records/order-0001/events", "").ok(200)).Events {
			kinds = append(kinds, l.Kind)
		}
		return strings.Join(kinds, " ")
	}
	if got, want := story(), "claimed lapsed"; got != want {
		t.Errorf("history of a key after its lease = %s, want %s", got, want)
	}
	e.post("doubt", `{"key":"order-0001","token":"`+token+`","reason":"no answer"}`).ok(200)
	e.post("resolve", `{"key":"order-0001","token":"`+token+`","verdict":"committed","actor":"ada","reason":"in the ledger"}`).ok(200)
	if got, want := story(), "claimed lapsed doubted resolved"; got != want && got != "claimed doubted resolved" {
		t.Errorf("history of a resolved key = %s, want %s", got, want)
	}
	e.do("GET", "/v1/namespaces/default/records/order-0002/events", "").problem(404, idem.CodeNotFound)
}

func TestAuditNewestFirstAndByKey(t *testing.T) {
	t.Parallel()
	e := newEdge(t)
	for i := range 5 {
		e.post("cancel", fmt.Sprintf(`{"key":"order-000%d","reason":"sold out"}`, i%3)).ok(200)
	}

	all := into[auditPage](t, e.do("GET", "/v1/audit", "").ok(200)).Entries
	var back []uint64
	for query := "?order=newest&limit=2"; ; {
		page := into[auditPage](t, e.do("GET", "/v1/audit"+query, "").ok(200))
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
		if got := into[auditPage](t, e.do("GET", "/v1/audit?"+query, "").ok(200)); len(got.Entries) != want {
			t.Errorf("%s: %d entries, want %d", query, len(got.Entries), want)
		}
	}
	e.do("GET", "/v1/audit?order=upwards", "").problem(400, idem.CodeInvalidRequest).says("order")
}

// A browser gets the console without a token, and learns nothing by that.
func TestBrowsersGetTheConsole(t *testing.T) {
	t.Parallel()
	e, root := guardedEdge(t)
	page := e.do("GET", "/", "", "Accept", "text/html,application/xhtml+xml").ok(200)
	if !strings.Contains(page.raw, "console/main.js") || !strings.Contains(page.header.Get("Content-Security-Policy"), "default-src 'none'") {
		t.Errorf("GET / by a browser = %v\n%s\nwant the console with its content security policy", page.header, page.raw)
	}
	script := e.do("GET", "/console/main.js", "").ok(200)
	if len(script.raw) < 1000 || script.header.Get("Content-Type") != "text/javascript; charset=utf-8" {
		t.Errorf("GET /console/main.js = %v with %d bytes, want text/javascript of at least 1000", script.header, len(script.raw))
	}
	e.do("GET", "/", "").problem(401, idem.CodeUnauthorized)
	if text := e.do("GET", "/", "", bearing(root)...).ok(200); !strings.HasPrefix(text.raw, "onced ") {
		t.Errorf("GET / without Accept: text/html = %s, want the text page", text.raw)
	}
	if g := e.do("GET", "/console/nothing.js", ""); g.status != 404 {
		t.Errorf("GET of an unknown console file: status = %d, want 404", g.status)
	}
}

// "Where is the charge that this response came from?" A replay has the span that did the work, not
// its own.
func TestReplayNamesTheSpanOfTheWork(t *testing.T) {
	t.Parallel()
	e := newEdge(t)
	const first, second = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01", "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	g := e.post("reserve", `{"key":"order-0001"}`, "Traceparent", first).ok(201)
	e.post("commit", `{"key":"order-0001","token":"`+g.str("token")+`"}`).ok(200)
	if g = e.post("reserve", `{"key":"order-0001"}`, "Traceparent", second).ok(200); g.at("record", "traceparent") != first {
		t.Errorf("replay = %s, want the first call's traceparent %s", g.raw, first)
	}
	if g = e.post("reserve", `{"key":"order-0002"}`, "Traceparent", "00-nonsense").ok(201); g.at("record", "traceparent") != nil {
		t.Errorf("reserve with an invalid Traceparent = %s, want none in the record", g.raw)
	}
}

// Events are encoded by hand, with the same bytes as other responses have.
func TestAnEventIsWrittenAsTheLibraryWouldWriteIt(t *testing.T) {
	t.Parallel()
	for _, e := range []events.Event{
		{
			ID: events.ID{Index: 7, Number: 1}, Time: epoch, Kind: events.Granted, Namespace: "a", Key: "order-0001",
			Operation: "\"x\"\n", Holder: "gw\u2028", Count: 3, Detail: "d",
		},
		{ID: events.ID{Index: 8}, Time: epoch, Kind: events.Leader, Count: 1},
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
	e := newEdge(t)
	e.node.machine.FenceRestore(epoch, "c2", false)
	for _, query := range []string{"", "?order=newest", "?cursor=99", "?action=unknown"} {
		if page := into[auditPage](t, e.do("GET", "/v1/audit"+query, "").ok(200)); page.ClusterID != "c2" {
			t.Errorf("audit page for the query %q = %+v, want the cluster id c2", query, page)
		}
	}
}
