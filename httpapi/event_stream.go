package httpapi

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/events"
	"github.com/onced/onced/internal/pace"
)

// EventsPath is the path of the event stream. A response lasts as long as its caller reads.
const EventsPath = "/v1/events"

// Streams are the paths whose responses a server must send while they are written.
var Streams = []string{BackupPath, EventsPath}

const (
	maxEventStreams              = 64 // event streams on a node
	maxEventStreamsPerCredential = 8  // event streams with one credential
	maxEventsPerWrite            = 2048
	maxEventBytesPerWrite        = 256 << 10 // of the texts in one write
	eventsPerScan                = 64        // events scanned in one step, because Apply waits for it
	eventSendBufferBytes         = 64 << 10  // bytes that the kernel buffers for a reader

	// eventWriteInterval is the time between two writes, so that many readers of a busy cluster cost little.
	eventWriteInterval = 100 * time.Millisecond
	// After eventKeepAliveInterval without events, a comment line shows that the stream is alive.
	eventKeepAliveInterval = 15 * time.Second
	eventWriteTimeout      = 20 * time.Second // then the connection is closed

	// eventPauseFactor is the pause after work for readers, as a multiple of its duration: other calls
	// need the processor.
	eventPauseFactor     = 9
	minEventWorkForPause = 100 * time.Microsecond // work shorter than this needs no pause
)

// eventStreamLimiter limits the event streams of a node and the work for them.
type eventStreamLimiter struct {
	mu           sync.Mutex
	total        int
	byCredential map[string]int // by credential
	shutdown     chan struct{}  // closed when the server stops
	workSlot     chan struct{}  // capacity 1: only one stream is served at a time
}

// runThrottled runs f when no other stream is working, and then pauses in proportion to the time
// that f took. It returns false if gone is closed first.
func (l *eventStreamLimiter) runThrottled(gone <-chan struct{}, f func()) bool {
	select {
	case l.workSlot <- struct{}{}:
	case <-gone:
		return false
	}
	defer func() { <-l.workSlot }()
	p := pace.Begin(eventPauseFactor)
	f()
	if p.Worked() > minEventWorkForPause {
		p.Rest(context.Background())
	}
	return true
}

// tryAddStream adds a reader and returns the function that removes it, or nil if there are too
// many.
func (l *eventStreamLimiter) tryAddStream(credential string) (leave func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.total == maxEventStreams || l.byCredential[credential] == maxEventStreamsPerCredential && credential != "" {
		return nil
	}
	l.total++
	l.byCredential[credential]++
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.total--
		if l.byCredential[credential]--; l.byCredential[credential] == 0 {
			delete(l.byCredential, credential)
		}
	}
}

// EndStreams ends all event streams. A server calls it when it shuts down, because they
// do not end on their own.
func (s *Server) EndStreams() {
	s.eventStreams.mu.Lock()
	defer s.eventStreams.mu.Unlock()
	select {
	case <-s.eventStreams.shutdown:
	default:
		close(s.eventStreams.shutdown)
	}
}

func (c *call) toAPIEvent(e *events.Event) idem.Event {
	v := idem.Event{
		ID: e.ID.String(), Time: formatTimestamp(e.Time), Kind: string(e.Kind), Namespace: e.Namespace, Key: e.Key,
		Operation: e.Operation, Count: e.Count, Detail: e.Detail,
	}
	if c.credential.Role >= fsm.RoleOperator {
		v.Holder = e.Holder
	}
	return v
}

// serveRecentActivity responds with the counts and notable events of the last ten minutes.
func (c *call) serveRecentActivity() *reply {
	index, at, err := c.readStateMachine(fsm.ReadOptions{}, func(*fsm.Machine, fsm.Moment) {})
	if err != nil {
		return c.errorReply(err)
	}
	counts, notable, since := c.srv.events.Activity(at, c.credential.Covers)
	body := &idem.Activity{
		Until: formatTimestamp(at), Since: formatTimestamp(since), StepSeconds: int(events.Step / time.Second),
		Namespaces: make(map[string]idem.NamespaceActivity, len(counts)), Events: make([]idem.Event, len(notable)),
	}
	for name, n := range counts {
		body.Namespaces[name] = idem.NamespaceActivity{
			Granted: n.Granted[:], Duplicates: n.Duplicates[:], Conflicts: n.Conflicts[:],
			Settled: n.Settled[:], Uncertain: n.Uncertain[:],
		}
	}
	for i := range notable {
		body.Events[i] = c.toAPIEvent(&notable[i])
	}
	return &reply{status: http.StatusOK, outcome: "ok", body: body, index: index, at: at}
}

// eventFilter returns a filter for the events that the caller wants and may see.
func (c *call) eventFilter() (func(*events.Event) bool, *idem.Error) {
	namespace, inOne := c.query["namespace"]
	kind, ofKind := c.query["kind"]
	key, ofKey := c.query["key"]
	if inOne {
		if err := idem.CheckNamespace(namespace); err != nil {
			return nil, err
		}
		if err := c.requireRole(fsm.RoleRead, namespace); err != nil {
			return nil, err
		}
		if err := c.checkNamespaceExists(namespace); err != nil { // a typo must not look like a namespace without events
			return nil, err
		}
	}
	if ofKind && !slices.Contains(events.Kinds, events.Kind(kind)) {
		return nil, invalidRequestError("kind is not one of those in docs/reference/api.md")
	}

	return func(e *events.Event) bool {
		if e.Kind == events.Leader || e.Kind == events.NoLeader {
			return true // without a leader there are no events, so every reader must know
		}
		return (!inOne || e.Namespace == namespace) && (!ofKind || string(e.Kind) == kind) && (!ofKey || e.Key == key) &&
			(e.Namespace == "" || c.credential.Covers(e.Namespace))
	}, nil
}

// checkNamespaceExists returns an error if the namespace does not exist or is retired. If this node
// does not know it, it may be new, so the leader is asked.
func (c *call) checkNamespaceExists(namespace string) (missing *idem.Error) {
	for _, strong := range []bool{false, true} {
		_, _, err := c.readStateMachine(fsm.ReadOptions{Strong: strong}, func(m *fsm.Machine, _ fsm.Moment) {
			_, missing = lookUpNamespace(m, namespace)
		})
		if err != nil || missing == nil {
			return nil
		}
	}
	return missing
}

// serveEvents streams events as server-sent events, the format that browsers read.
func (c *call) serveEvents() *reply {
	want, err := c.eventFilter()
	if err != nil {
		return c.errorReply(err)
	}

	var last *events.ID
	if lines := c.r.Header["Last-Event-Id"]; len(lines) > 0 && lines[0] != "" {
		id, err := events.ParseID(lines[0])
		if err != nil {
			return c.errorReply(invalidRequestError("Last-Event-ID: " + err.Error()))
		}
		last = &id
	}
	foreign := last != nil && c.isEventIDPastLogEnd(*last)

	removeStream := c.srv.eventStreams.tryAddStream(c.credential.Name)
	if removeStream == nil {
		return c.errorReply(&idem.Error{
			Code:   idem.CodeTooManyRequests,
			Detail: "too many event streams on this node: ask another node, or close a stream that is no longer read",
		})
	}
	defer removeStream()
	callerConnFrom(c.r.Context()).limitSendBuffer(eventSendBufferBytes)

	h := c.w.Header()
	c.setCommonHeaders(h)
	h["Content-Type"] = []string{"text/event-stream"}
	h["X-Accel-Buffering"] = []string{"no"} // otherwise nginx buffers the events
	c.status, c.outcome, c.sent = http.StatusOK, "ok", true
	c.w.WriteHeader(http.StatusOK)
	if c.r.Method == http.MethodHead {
		return nil
	}

	if foreign {
		last = nil
	}
	reader, whole := c.srv.events.Read(last)
	s := &eventStream{call: c, want: want, reader: reader, authorizedAt: time.Now()}
	s.e.writeRaw("retry: 1000\n\n") // sent at once, so that the caller knows that the stream is open
	if !whole || foreign {
		s.writeMissedEventsNotice(0)
	}
	if c.srv.node.Leader() == "" {
		s.writeCustomEvent(string(events.NoLeader), "", idem.Event{
			Time:   formatTimestamp(fsm.TimeOf(time.Now())),
			Kind:   string(events.NoLeader),
			Count:  1,
			Detail: "no leader is known",
		})
	}

	s.run()
	return nil
}

// isEventIDPastLogEnd reports whether an event's index is beyond the end of the cluster's log. Then it
// belongs to the log before a restore, and a reader that continued after it would receive nothing
// until the new log is as long. A node that only lags behind gets the length of the log from the
// leader.
func (c *call) isEventIDPastLogEnd(id events.ID) bool {
	for _, strong := range []bool{false, true} {
		index, _, err := c.readStateMachine(fsm.ReadOptions{Strong: strong}, func(*fsm.Machine, fsm.Moment) {})
		if err != nil || id.Index <= index {
			return false
		}
	}
	return true
}

// eventStream is the event stream of one reader.
type eventStream struct {
	call   *call
	want   func(*events.Event) bool
	reader *events.Reader
	e      jsonEncoder

	authorizedAt time.Time // when the caller's role was last checked
}

func (s *eventStream) run() {
	keepAlive := time.NewTimer(eventKeepAliveInterval)
	defer keepAlive.Stop()

	var more <-chan struct{}
	poll := func() {
		var found []events.Event
		var missed uint64
		found, missed, more = s.collectEvents()
		if missed > 0 {
			s.writeMissedEventsNotice(s.missedCountToReport(missed))
		}
		for i := range found {
			s.writeLogEvent(&found[i])
		}
	}

	for s.isStillAuthorized() && s.call.srv.eventStreams.runThrottled(s.call.r.Context().Done(), poll) {
		if len(s.e.b) > 0 {
			if !s.flush() {
				return
			}
			keepAlive.Reset(eventKeepAliveInterval)
		}
		if !s.waitForEvents(more, keepAlive) {
			return
		}
	}
}

// collectEvents searches until it has found enough events or reached the end. Otherwise a reader
// that wants few events would fall behind because of those that it does not want.
func (s *eventStream) collectEvents() (found []events.Event, missed uint64, more <-chan struct{}) {
	for bytes := 0; more == nil && len(found) < maxEventsPerWrite && bytes < maxEventBytesPerWrite; {
		var part []events.Event
		var lost uint64
		part, lost, more = s.reader.Next(eventsPerScan, s.want)
		found, missed = append(found, part...), missed+lost
		for _, e := range part {
			bytes += len(e.Namespace) + len(e.Key) + len(e.Operation) + len(e.Holder) + len(e.Detail)
		}
	}
	return found, missed, more
}

// missedCountToReport returns how many events the reader has missed, or 0 if that is not known: it may
// not want or may not see some of them.
func (s *eventStream) missedCountToReport(missed uint64) uint64 {
	if missed >= events.UnknownMissedCount || len(s.call.query) > 0 || !s.call.credential.Covers(fsm.AllNamespaces) {
		return 0
	}
	return missed
}

// isStillAuthorized reports whether the caller may still read events: its credential may have been
// removed.
func (s *eventStream) isStillAuthorized() bool {
	if now := time.Now(); now.Sub(s.authorizedAt) >= eventKeepAliveInterval {
		s.authorizedAt, s.call.credential = now, nil
		return s.call.requireRole(fsm.RoleRead, s.call.query["namespace"]) == nil
	}
	return true
}

// waitForEvents returns true when there may be something to write, and false when the stream
// must end.
func (s *eventStream) waitForEvents(more <-chan struct{}, keepAlive *time.Timer) bool {
	gone, end := s.call.r.Context().Done(), s.call.srv.eventStreams.shutdown
	select {
	case <-time.After(eventWriteInterval):
	case <-gone:
		return false
	case <-end:
		return false
	}
	if more == nil {
		return true
	}
	select {
	case <-more:
		return true
	case <-keepAlive.C:
		s.e.writeRaw(": nothing new\n\n")
		keepAlive.Reset(eventKeepAliveInterval)
		return s.flush()
	case <-gone:
		return false
	case <-end:
		return false
	}
}

// writeMissedEventsNotice tells the reader that events are missing. missed is 0 if their number is not known.
func (s *eventStream) writeMissedEventsNotice(missed uint64) {
	s.writeCustomEvent("gap", "", struct {
		Missed uint64 `json:"missed,omitzero"`
	}{missed})
}

// writeLogEvent writes an event of the log in the same format as writeCustomEvent, without reflection.
func (s *eventStream) writeLogEvent(e *events.Event) {
	id := e.ID.String()
	s.e.writeRaw("event: ")
	s.e.writeRaw(string(e.Kind))
	s.e.writeRaw("\nid: ")
	s.e.writeRaw(id)
	s.e.writeRaw("\ndata: {")
	s.e.stringField(`"id":`, id)
	s.e.timeField(`"time":`, e.Time)
	s.e.stringField(`"kind":`, string(e.Kind))
	s.e.stringFieldIfSet(`"namespace":`, e.Namespace)
	s.e.stringFieldIfSet(`"key":`, e.Key)
	s.e.stringFieldIfSet(`"operation":`, e.Operation)
	if s.call.credential.Role >= fsm.RoleOperator {
		s.e.stringFieldIfSet(`"holder":`, e.Holder)
	}
	s.e.uintField(`"count":`, uint64(e.Count))
	s.e.stringFieldIfSet(`"detail":`, e.Detail)
	s.e.writeRaw("}\n\n")
}

func (s *eventStream) writeCustomEvent(kind, id string, data any) {
	s.e.writeRaw("event: " + kind + "\n")
	if id != "" {
		s.e.writeRaw("id: " + id + "\n")
	}
	s.e.writeRaw("data: ")
	s.e.marshalAny(data)
	s.e.writeRaw("\n\n")
}

func (s *eventStream) flush() bool {
	to := http.NewResponseController(s.call.w)
	_ = to.SetWriteDeadline(time.Now().Add(eventWriteTimeout)) // every connection supports deadlines
	_, err := s.call.w.Write(s.e.b)
	s.e.b = s.e.b[:0]
	return err == nil && to.Flush() == nil
}
