package httpapi

import (
	"bufio"
	"context"
	"encoding/json/v2"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/events"
)

// openEventStream reads server-sent events, except gaps and comments.
func (ts *testServer) openEventStream(path string, headers ...string) (next func() idem.Event) {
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

func TestEventStreamDeliversEventsAndResumes(t *testing.T) {
	t.Parallel()
	ts, _ := startServerWithEventLog(t)
	next := ts.openEventStream("/v1/events")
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
	again := ts.openEventStream("/v1/events?kind=conflict", "Last-Event-ID", first.ID)
	if ev := again(); ev.Kind != "conflict" {
		t.Errorf("first event of a stream resumed with kind=conflict = %+v, want the conflict", ev)
	}
	ts.request("GET", "/v1/events?kind=surprise", "").wantProblem(400, idem.CodeInvalidRequest).wantDetail("kind")
	// A typo must not look like a namespace without events.
	ts.request("GET", "/v1/events?namespace=nowhere", "").wantProblem(404, idem.CodeNamespaceNotFound)
	ts.request("GET", "/v1/events", "", "Last-Event-ID", "x").
		wantProblem(400, idem.CodeInvalidRequest).wantDetail("Last-Event-ID")
}

// Readers of a node that was cut off took its silence for a quiet cluster. Those with a
// filter got no event about it.
func TestEventStreamReportsAMissingLeader(t *testing.T) {
	t.Parallel()
	ts, log := startServerWithEventLog(t)
	next := ts.openEventStream("/v1/events?kind=uncertain")
	log.See(ts.node.clock, events.NoLeader, "no leader is known")
	if ev := next(); ev.Kind != "no_leader" {
		t.Errorf("event on a filtered stream after the leader was lost = %+v, want no_leader", ev)
	}
	ts.node.withLock(func() { ts.node.leader = "" })
	if ev := ts.openEventStream("/v1/events?namespace=default")(); ev.Kind != "no_leader" || ev.ID != "" {
		t.Errorf("first event of a stream opened without a leader = %+v, want no_leader without an id", ev)
	}
}

// After a restore the log is shorter than the one that the reader knows. Readers got no
// events until the new log was as long.
func TestEventStreamRestartsWithAGapAfterARestore(t *testing.T) {
	t.Parallel()
	ts, _ := startServerWithEventLog(t)
	next := ts.openEventStream("/v1/events", "Last-Event-ID", "5000000-0")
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
func TestFilteredEventStreamKeepsUpWithABusyLog(t *testing.T) {
	t.Parallel()
	log := events.New()
	reader, _ := log.Read(nil)
	for range 3 * maxEventsPerWrite {
		log.See(1, events.NodeLost, "n2 does not answer")
	}
	log.See(1, events.NodeBack, "n2 answers")
	s := &eventStream{reader: reader, want: func(e *events.Event) bool { return e.Kind == events.NodeBack }}
	if found, missed, more := s.collectEvents(); len(found) != 1 || missed != 0 || more == nil {
		t.Errorf("collectEvents with a filter found %d and missed %d, want 1 and 0 and the end of the log reached",
			len(found), missed)
	}
}

// The number of events that a reader has missed would show how busy other namespaces
// are.
func TestMissedEventCountIsHiddenFromFilteredStreams(t *testing.T) {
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
			t.Errorf("missed events reported for the namespaces %v and the query %v = %d, want %d",
				c.namespaces, c.query, got, c.want)
		}
		if got := s.missedCountToReport(events.UnknownMissedCount); got != 0 {
			t.Errorf("an unknown number of missed events is reported as %d, want 0", got)
		}
	}
}

func TestEventStreamsAreLimitedPerNodeAndCredential(t *testing.T) {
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
	ts.openEventStream("/v1/events")
}

// Events are encoded by hand, with the same bytes as other responses have.
func TestEventEncodingMatchesTheJSONLibrary(t *testing.T) {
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
