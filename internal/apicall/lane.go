package apicall

import (
	"container/list"
	"context"
	"slices"
	"sync"
	"time"
)

// A slow cluster gets larger requests, not more of them: each request under way needs a
// connection, and a handshake costs a node several times as much as a call.
const (
	// linger is how long a request that is under way holds back the next one. Each further one of
	// the same kind holds it back four times as long, and one beyond the width for longestLinger.
	linger        = 10 * time.Millisecond
	longestLinger = time.Second
	// stalled is the time without a decision which suggests that the cluster does not decide.
	stalled = 100 * time.Millisecond

	fullFlights = 8  // of one kind; so many full batches leave without lingering
	mostFlights = 16 // of one kind

	batchItems  = 128
	batchBytes  = 96 << 10 // a node reads requests of up to 128 KiB on its fast path
	largestItem = 16 << 10
)

// lanes are the lanes of one endpoint.
type lanes struct {
	mu     sync.Mutex       // guards all below, the lanes, and where their riders are
	inUse  map[laneID]*lane // those with a request under way
	closed time.Time        // until then all tries go alone
	width  width

	soon, patient alarm // see shortly
}

// alarm is a timer that many riders share.
type alarm struct {
	rings chan struct{}
	at    time.Time
}

// after returns a channel that is closed within d to twice d.
func (a *alarm) after(now time.Time, d time.Duration) <-chan struct{} {
	if a.at.Sub(now) < d {
		rings := make(chan struct{})
		time.AfterFunc(2*d, func() { close(rings) })
		a.rings, a.at = rings, now.Add(2*d)
	}
	return a.rings
}

// laneID names a lane. Renewals have one of their own, so that nothing else delays them.
type laneID struct {
	path     string // of the namespace, with a slash at the end
	renewals bool
}

// lane gathers the tries for one namespace at one endpoint while requests are under way.
type lane struct {
	laneID
	s *Caller
	e *endpoint

	claims, outcomes line
	flights          []*flight // oldest first
	claiming         int       // claims in the flights
	parked           bool      // a request that may wait at the node for another attempt is under way
	timer            *time.Timer
	timerEnds        time.Time // zero: it is not set
}

// line holds the tries of one kind that wait for a request.
type line struct {
	riders list.List // oldest first
	bytes  int
	wait   time.Duration // the least longestWait of its riders since it was last empty
}

// flight is a request that is under way.
type flight struct {
	began    time.Time
	claims   int
	patience time.Duration // the most of its claims

	// Of a batch.
	stalled bool // the lane was stalled when it left
	aboard  int  // riders whose callers still wait
	late    bool // the try of a rider has timed out
	cancel  context.CancelCauseFunc
}

func (s *Caller) lane(e *endpoint, id laneID) *lane {
	l := e.lanes.inUse[id]
	if l == nil {
		if e.lanes.inUse == nil {
			e.lanes.inUse = map[laneID]*lane{}
		}
		l = &lane{laneID: id, s: s, e: e}
		e.lanes.inUse[id] = l
	}
	return l
}

// shortly returns a channel that is closed well before a try with this limit ends. Most riders have
// their answer by then, so they share its timer and need none of their own. It needs the lock.
func (ls *lanes) shortly(now time.Time, limit time.Duration) <-chan struct{} {
	if limit > 4*stalled {
		return ls.patient.after(now, stalled)
	}
	return ls.soon.after(now, linger)
}

// closeFor makes all tries go alone for d.
func (ls *lanes) closeFor(d time.Duration) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.closed = time.Now().Add(d)
}

func (l *lane) line(claims bool) *line {
	if claims {
		return &l.claims
	}
	return &l.outcomes
}

// add reports whether x makes the line due earlier than before.
func (q *line) add(x *rider) (sooner bool) {
	sooner = q.riders.Len() == 0 || x.longestWait() < q.wait
	if sooner {
		q.wait = x.longestWait()
	}
	x.place = q.riders.PushBack(x)
	q.bytes += x.size()
	return sooner || q.isFull()
}

func (q *line) isFull() bool { return q.riders.Len() >= batchItems || q.bytes >= batchBytes }

func (q *line) remove(x *rider) {
	q.riders.Remove(x.place)
	x.place = nil
	q.bytes -= x.size()
}

// lingered returns when the requests under way stop holding back one of a kind, and how many of
// that kind there are. Claims hold back outcomes only for the shortest time.
func (l *lane) lingered(claims bool) (at time.Time, same int) {
	var newest time.Time
	for _, f := range l.flights {
		at = f.began.Add(linger)
		if (f.claims > 0) == claims {
			newest = f.began
			same++
		}
	}
	switch {
	case same > l.e.lanes.width.spare:
		at = later(at, newest.Add(longestLinger))
	case same > 1:
		at = later(at, newest.Add(linger<<(2*(same-1))))
	}
	return at, same
}

// isOpen reports whether a try of a kind may leave now, in a request of its own.
func (l *lane) isOpen(claims bool, now time.Time) bool {
	if l.line(claims).riders.Len() > 0 {
		return false
	}
	at, same := l.lingered(claims)
	return !now.Before(at) && l.hasRoom(claims, same) && (same == 0 || !l.e.liveness.isCrowded())
}

func (l *lane) hasRoom(claims bool, same int) bool {
	return same < mostFlights && (!claims || l.s.window.room(l.claiming) > 0)
}

// due returns when the waiting tries of a kind leave. ok is false if there are none, or if a
// request must end first. A crowded node gets a second request of a kind only if that is full.
func (l *lane) due(claims bool) (at time.Time, ok bool) {
	q := l.line(claims)
	if q.riders.Len() == 0 {
		return at, false
	}
	at, same := l.lingered(claims)
	switch {
	case !l.hasRoom(claims, same):
		return at, false
	case same < fullFlights && q.isFull():
		return time.Time{}, true
	case same > 0 && l.e.liveness.isCrowded():
		return at, false
	}
	// A node that decides nothing can still replay, so no try spends all its time here.
	oldest := q.riders.Front().Value.(*rider)
	return earlier(at, l.e.waitEnds(oldest.queued, q.wait)), true
}

// advance sends all that is due, and sets the timer for the rest. It needs the lock of the lanes.
func (l *lane) advance(now time.Time) {
	var next time.Time
	for _, claims := range [...]bool{true, false} {
		at, ok := l.due(claims)
		for ; ok && !now.Before(at); at, ok = l.due(claims) {
			l.depart(claims, now)
		}
		if ok && (next.IsZero() || at.Before(next)) {
			next = at
		}
	}
	switch {
	case next.Equal(l.timerEnds):
	case !next.IsZero() && l.timer == nil:
		l.timer = time.AfterFunc(next.Sub(now), l.tick)
	case !next.IsZero():
		l.timer.Reset(next.Sub(now))
	case l.timer != nil:
		l.timer.Stop()
	}
	l.timerEnds = next
	if len(l.flights) == 0 && !l.parked && l.e.lanes.inUse[l.laneID] == l {
		delete(l.e.lanes.inUse, l.laneID)
	}
}

func (l *lane) tick() {
	l.e.lanes.mu.Lock()
	defer l.e.lanes.mu.Unlock()
	l.timerEnds = time.Time{}
	l.advance(time.Now())
}

// depart sends one batch. Outcomes go first, and the oldest of them. They share a request with
// claims only while the cluster decides, because in an outage they wait much longer.
//
// Of the claims the newest go first. If more come than the cluster can decide, those are answered
// in time, and the excess ends here without costing the cluster anything.
func (l *lane) depart(claims bool, now time.Time) {
	f := &flight{began: now}
	f.stalled = len(l.flights) > 0 && !now.Before(l.e.waitEnds(l.flights[0].began, stalled)) && !l.s.window.limits()
	riders := make([]*rider, 0, min(batchItems, l.outcomes.riders.Len()+l.claims.riders.Len()))
	bytes := 0
	take := func(q *line, next func() *list.Element, most int) {
		for ; most > 0 && q.riders.Len() > 0 && len(riders) < batchItems && bytes < batchBytes; most-- {
			x := next().Value.(*rider)
			q.remove(x)
			x.flight, x.ends = f, x.endsAt(l.e)
			riders = append(riders, x)
			bytes += x.size()
		}
	}
	if !claims || !f.stalled {
		take(&l.outcomes, l.outcomes.riders.Front, batchItems)
	}
	if claims {
		outcomes := len(riders)
		// Another endpoint may just have shrunk the window, and a batch without riders never ends.
		room := max(1, l.s.window.room(l.claiming))
		take(&l.claims, l.claims.riders.Back, room)
		slices.Reverse(riders[outcomes:])
		f.claims = len(riders) - outcomes
		for _, x := range riders[outcomes:] {
			f.patience = max(f.patience, x.patience)
		}
	}
	var ctx context.Context
	ctx, f.cancel = context.WithCancelCause(context.Background())
	f.aboard = len(riders)
	l.takeOff(f)
	go func() {
		again, a, err := l.carry(ctx, riders, replaysFirst)
		if len(again) > 0 {
			_, a, err = l.carry(ctx, again, decideAll)
		}
		// Once every caller has its answer, many have made their next call. Larger batches
		// cost the nodes less.
		<-ctx.Done()
		l.land(f, a, err)
	}()
}

func (l *lane) takeOff(f *flight) {
	l.flights = append(l.flights, f)
	l.claiming += f.claims
}

// land ends f, which got a or err, and sends the tries that have waited for it.
func (l *lane) land(f *flight, a *Answer, err error) {
	l.e.lanes.mu.Lock()
	defer l.e.lanes.mu.Unlock()
	now := time.Now()
	if f.claims > 0 {
		l.s.window.hear(f, l.claiming, now, a, err)
	}
	held := l.line(f.claims > 0).riders.Len() > 0
	l.e.lanes.width.hear(now.Sub(f.began), held, a, err)
	i := slices.Index(l.flights, f)
	l.flights = slices.Delete(l.flights, i, i+1)
	l.claiming -= f.claims
	l.advance(now)
}

func (l *lane) unpark() {
	l.e.lanes.mu.Lock()
	defer l.e.lanes.mu.Unlock()
	l.parked = false
	l.advance(time.Now())
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
