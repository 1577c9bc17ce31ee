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

// EventsPath is the path of the event stream. An answer lasts as long as its caller
// reads.
const EventsPath = "/v1/events"

// Streams are the paths whose answers a server must send while they are written.
var Streams = []string{BackupPath, EventsPath}

const (
	mostReaders      = 64 // event streams on a node
	mostReadersEach  = 8  // event streams with one credential
	eventsAtOnce     = 2048
	eventsBytes      = 256 << 10              // of the texts in one write
	eventsLook       = 64                     // events looked at in one step, because Apply waits for it
	eventsUnread     = 64 << 10               // bytes that the kernel buffers for a reader
	eventsPause      = 100 * time.Millisecond // between two writes, so that many readers of a busy cluster cost little
	eventsSilence    = 15 * time.Second       // after this time without events, a comment line shows that the stream is alive
	eventsReadWithin = 20 * time.Second       // then the connection is closed
	eventsRest       = 9                      // pause after work for readers, as a multiple of its duration: other calls need the processor
	eventsSoon       = 100 * time.Microsecond // work shorter than this needs no pause
)

// readers limits the event streams of a node and the work for them.
type readers struct {
	mu   sync.Mutex
	all  int
	each map[string]int // by credential
	end  chan struct{}  // closed when the server stops
	turn chan struct{}  // holds one: only one reader is served at a time
}

// work waits for its turn and runs f. It returns false if gone is closed first.
func (r *readers) work(gone <-chan struct{}, f func()) bool {
	select {
	case r.turn <- struct{}{}:
	case <-gone:
		return false
	}
	defer func() { <-r.turn }()
	p := pace.Begin(eventsRest)
	f()
	if p.Worked() > eventsSoon {
		p.Rest(context.Background())
	}
	return true
}

// enter adds a reader and returns the function that removes it, or nil if there are too
// many.
func (r *readers) enter(credential string) (leave func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.all == mostReaders || r.each[credential] == mostReadersEach && credential != "" {
		return nil
	}
	r.all++
	r.each[credential]++
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.all--
		if r.each[credential]--; r.each[credential] == 0 {
			delete(r.each, credential)
		}
	}
}

// EndStreams ends all event streams. A server calls it when it shuts down, because they
// do not end on their own.
func (s *Server) EndStreams() {
	s.readers.mu.Lock()
	defer s.readers.mu.Unlock()
	select {
	case <-s.readers.end:
	default:
		close(s.readers.end)
	}
}

func (c *call) eventView(e *events.Event) idem.Event {
	v := idem.Event{
		ID: e.ID.String(), Time: stamp(e.Time), Kind: string(e.Kind), Namespace: e.Namespace, Key: e.Key,
		Operation: e.Operation, Count: e.Count, Detail: e.Detail,
	}
	if c.by.Role >= fsm.RoleOperator {
		v.Holder = e.Holder
	}
	return v
}

// serveActivity answers with the counts and notable events of the last ten minutes.
func (c *call) serveActivity() *reply {
	index, at, err := c.read(fsm.ReadOptions{}, func(*fsm.Machine, fsm.Moment) {})
	if err != nil {
		return c.refuse(err)
	}
	counts, notable, since := c.srv.events.Activity(at, c.by.Covers)
	body := &idem.Activity{
		Until: stamp(at), Since: stamp(since), StepSeconds: int(events.Step / time.Second),
		Namespaces: make(map[string]idem.NamespaceActivity, len(counts)), Events: make([]idem.Event, len(notable)),
	}
	for name, n := range counts {
		body.Namespaces[name] = idem.NamespaceActivity{
			Granted: n.Granted[:], Duplicates: n.Duplicates[:], Conflicts: n.Conflicts[:], Settled: n.Settled[:], Uncertain: n.Uncertain[:],
		}
	}
	for i := range notable {
		body.Events[i] = c.eventView(&notable[i])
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
		if err := c.need(fsm.RoleRead, namespace); err != nil {
			return nil, err
		}
		if err := c.nowhere(namespace); err != nil { // a typo must not look like a namespace without events
			return nil, err
		}
	}
	if ofKind && !slices.Contains(events.Kinds, events.Kind(kind)) {
		return nil, invalid("kind is not one of those in docs/API.md")
	}
	return func(e *events.Event) bool {
		if e.Kind == events.Leader || e.Kind == events.NoLeader {
			return true // without a leader there are no events, so every reader must know
		}
		return (!inOne || e.Namespace == namespace) && (!ofKind || string(e.Kind) == kind) && (!ofKey || e.Key == key) &&
			(e.Namespace == "" || c.by.Covers(e.Namespace))
	}, nil
}

// nowhere returns an error if the namespace does not exist or is retired. If this node
// does not know it, it may be new, so the leader is asked.
func (c *call) nowhere(namespace string) (missing *idem.Error) {
	for _, strong := range []bool{false, true} {
		_, _, err := c.read(fsm.ReadOptions{Strong: strong}, func(m *fsm.Machine, _ fsm.Moment) { _, missing = namespaceError(m, namespace) })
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
		return c.refuse(err)
	}
	var last *events.ID
	if lines := c.r.Header["Last-Event-Id"]; len(lines) > 0 && lines[0] != "" {
		id, err := events.ParseID(lines[0])
		if err != nil {
			return c.refuse(invalid("Last-Event-ID: " + err.Error()))
		}
		last = &id
	}
	foreign := last != nil && c.ahead(*last)
	leave := c.srv.readers.enter(c.by.Name)
	if leave == nil {
		return c.refuse(&idem.Error{Code: idem.CodeTooManyRequests, Detail: "too many event streams on this node: ask another node, or close a stream that is no longer read"})
	}
	defer leave()
	callerOf(c.r.Context()).keepLittle(eventsUnread)
	h := c.w.Header()
	c.headers(h)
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
	s := &stream{call: c, want: want, reader: reader, admitted: time.Now()}
	s.e.raw("retry: 1000\n\n") // sent at once, so that the caller knows that the stream is open
	if !whole || foreign {
		s.gap(0)
	}
	if c.srv.node.Leader() == "" {
		s.event(string(events.NoLeader), "", idem.Event{Time: stamp(fsm.TimeOf(time.Now())), Kind: string(events.NoLeader), Count: 1, Detail: "no leader is known"})
	}
	s.run()
	return nil
}

// ahead reports whether an event's index is beyond the end of the cluster's log. Then
// it belongs to the log before a restore, and a reader that continued after it would
// hear nothing until the new log is as long. A node that only lags behind learns the
// length of the log from the leader.
func (c *call) ahead(id events.ID) bool {
	for _, strong := range []bool{false, true} {
		index, _, err := c.read(fsm.ReadOptions{Strong: strong}, func(*fsm.Machine, fsm.Moment) {})
		if err != nil || id.Index <= index {
			return false
		}
	}
	return true
}

// stream is the event stream of one reader.
type stream struct {
	call   *call
	want   func(*events.Event) bool
	reader *events.Reader
	e      encoder

	admitted time.Time // when the caller's role was last checked
}

func (s *stream) run() {
	silence := time.NewTimer(eventsSilence)
	defer silence.Stop()
	var more <-chan struct{}
	look := func() {
		var found []events.Event
		var missed uint64
		found, missed, more = s.next()
		if missed > 0 {
			s.gap(s.told(missed))
		}
		for i := range found {
			s.happened(&found[i])
		}
	}
	for s.admit() && s.call.srv.readers.work(s.call.r.Context().Done(), look) {
		if len(s.e.b) > 0 {
			if !s.write() {
				return
			}
			silence.Reset(eventsSilence)
		}
		if !s.wait(more, silence) {
			return
		}
	}
}

// next searches until it has found enough events or reached the end. Otherwise a reader
// that wants few events would fall behind because of those that it does not want.
func (s *stream) next() (found []events.Event, missed uint64, more <-chan struct{}) {
	for bytes := 0; more == nil && len(found) < eventsAtOnce && bytes < eventsBytes; {
		var part []events.Event
		var lost uint64
		part, lost, more = s.reader.Next(eventsLook, s.want)
		found, missed = append(found, part...), missed+lost
		for _, e := range part {
			bytes += len(e.Namespace) + len(e.Key) + len(e.Operation) + len(e.Holder) + len(e.Detail)
		}
	}
	return found, missed, more
}

// told returns how many events the reader has missed, or 0 if that is not known: it may
// not want or may not see some of them.
func (s *stream) told(missed uint64) uint64 {
	if missed >= events.Unknown || len(s.call.query) > 0 || !s.call.by.Covers(fsm.AllNamespaces) {
		return 0
	}
	return missed
}

// admit reports whether the caller may still read events: its credential may have been
// removed.
func (s *stream) admit() bool {
	if now := time.Now(); now.Sub(s.admitted) >= eventsSilence {
		s.admitted, s.call.by = now, nil
		return s.call.need(fsm.RoleRead, s.call.query["namespace"]) == nil
	}
	return true
}

// wait returns true when there may be something to write, and false when the stream
// must end.
func (s *stream) wait(more <-chan struct{}, silence *time.Timer) bool {
	gone, end := s.call.r.Context().Done(), s.call.srv.readers.end
	select {
	case <-time.After(eventsPause):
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
	case <-silence.C:
		s.e.raw(": nothing new\n\n")
		silence.Reset(eventsSilence)
		return s.write()
	case <-gone:
		return false
	case <-end:
		return false
	}
}

// gap reports missing events. missed is 0 if their number is not known.
func (s *stream) gap(missed uint64) {
	s.event("gap", "", struct {
		Missed uint64 `json:"missed,omitzero"`
	}{missed})
}

// happened writes an event in the same format as event, without reflection.
func (s *stream) happened(e *events.Event) {
	id := e.ID.String()
	s.e.raw("event: ")
	s.e.raw(string(e.Kind))
	s.e.raw("\nid: ")
	s.e.raw(id)
	s.e.raw("\ndata: {")
	s.e.text(`"id":`, id)
	s.e.time(`"time":`, e.Time)
	s.e.text(`"kind":`, string(e.Kind))
	s.e.textIf(`"namespace":`, e.Namespace)
	s.e.textIf(`"key":`, e.Key)
	s.e.textIf(`"operation":`, e.Operation)
	if s.call.by.Role >= fsm.RoleOperator {
		s.e.textIf(`"holder":`, e.Holder)
	}
	s.e.number(`"count":`, uint64(e.Count))
	s.e.textIf(`"detail":`, e.Detail)
	s.e.raw("}\n\n")
}

func (s *stream) event(kind, id string, data any) {
	s.e.raw("event: " + kind + "\n")
	if id != "" {
		s.e.raw("id: " + id + "\n")
	}
	s.e.raw("data: ")
	s.e.any(data)
	s.e.raw("\n\n")
}

func (s *stream) write() bool {
	to := http.NewResponseController(s.call.w)
	_ = to.SetWriteDeadline(time.Now().Add(eventsReadWithin)) // every connection supports deadlines
	_, err := s.call.w.Write(s.e.b)
	s.e.b = s.e.b[:0]
	return err == nil && to.Flush() == nil
}
