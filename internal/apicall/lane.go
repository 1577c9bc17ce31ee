package apicall

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"
)

// Tries are joined, not calls: budget, retries and fail-over stay with each call.
const (
	// linger is how long a request that is under way holds back the next one. It bounds
	// what a slow link or a claim that cannot be decided costs the calls behind it.
	linger = 10 * time.Millisecond
	// A request of this age suggests that the cluster does not decide.
	stalled = 100 * time.Millisecond
	// shortestJoined is the timeout below which a try cannot afford to linger.
	shortestJoined = 5 * linger

	batchItems  = 128
	batchBytes  = 96 << 10 // a node reads requests of up to 128 KiB on its fast path
	largestItem = 16 << 10
)

// errStayed means that a try ended before it was sent.
var errStayed = errors.New("nothing was sent")

// lanes are the lanes of one endpoint.
type lanes struct {
	mu     sync.Mutex       // guards all below, the lanes, and where their riders are
	byPath map[string]*lane // only those in use
	closed time.Time        // until then all tries go alone
}

// lane gathers the tries for one namespace at one endpoint while a request is under way.
type lane struct {
	s    *Caller
	e    *endpoint
	path string // of the namespace, with a slash at the end

	flights []*flight // oldest first
	waiting []*rider
	bytes   int // of the waiting
	timer   *time.Timer
}

// flight is a request that is under way.
type flight struct {
	began  time.Time
	parks  bool // it may wait at the node for another attempt
	aboard int  // riders whose callers still wait
	cancel context.CancelFunc

	riders []*rider    // of a batch
	timer  *time.Timer // for the first of their tries that ends
}

// rider is a try in a lane. It does not refer to its Request, which the next try changes.
type rider struct {
	ctx    context.Context
	op     string
	body   []byte
	claims bool
	trace  string
	ends   time.Time

	flight *flight // nil while it waits
	sent   bool    // a node may apply it
	gone   bool

	woken bool          // done is closed, and those below no longer change
	done  chan struct{} // closed when those below are set
	// alone asks the caller to send the try itself. It may have an incomplete answer.
	alone  bool
	late   bool // the try has ended without an answer
	answer *Answer
	err    error
}

// wake ends the try with what x has. It needs the lock of the lanes.
func (x *rider) wake() {
	x.woken = true
	close(x.done)
}

// dispatch is send, in a batch with other tries if there are any.
func (s *Caller) dispatch(ctx context.Context, e *endpoint, r *Request, deadline time.Time, limit time.Duration) (*Answer, error) {
	if !s.Batch || r.Op == "" || len(r.Body) > largestItem || limit-r.Wait < shortestJoined {
		return s.send(ctx, e, r, deadline, limit)
	}
	now := time.Now()
	e.lanes.mu.Lock()
	if now.Before(e.lanes.closed) {
		e.lanes.mu.Unlock()
		return s.send(ctx, e, r, deadline, limit)
	}
	l := s.lane(e, strings.TrimSuffix(r.Path, r.Op))
	if len(l.waiting) == 0 && l.heldFor(now) <= 0 {
		f := &flight{began: now, parks: r.Wait > 0}
		l.flights = append(l.flights, f)
		e.lanes.mu.Unlock()
		defer l.land(f)
		return s.send(ctx, e, r, deadline, limit)
	}
	x := &rider{ctx: ctx, op: r.Op, body: r.Body, claims: r.Claims, trace: r.Trace, ends: now.Add(limit - r.Wait), done: make(chan struct{})}
	l.add(x, now)
	e.lanes.mu.Unlock()

	if err := l.await(x); err != nil {
		return nil, err
	}
	if !x.alone {
		return x.answer, x.err
	}
	r.Unsure = r.Unsure || x.sent
	if err := context.Cause(ctx); err != nil {
		return nil, errors.Join(err, errStayed)
	}
	if r.Renew != nil {
		if err := r.Renew(ctx); err != nil {
			return nil, err
		}
	}
	a, err := s.send(ctx, e, r, deadline, limit-time.Since(now))
	if err == nil && x.answer != nil && !r.Claims {
		a.Replayed = x.answer.Replayed // a repeat of its own does not count
	}
	return a, err
}

func (s *Caller) lane(e *endpoint, path string) *lane {
	l := e.lanes.byPath[path]
	if l == nil {
		if e.lanes.byPath == nil {
			e.lanes.byPath = map[string]*lane{}
		}
		l = &lane{s: s, e: e, path: path}
		e.lanes.byPath[path] = l
	}
	return l
}

// closeFor makes all tries go alone for d.
func (ls *lanes) closeFor(d time.Duration) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.closed = time.Now().Add(d)
}

// heldFor returns how much longer the next request must wait.
func (l *lane) heldFor(now time.Time) time.Duration {
	if len(l.flights) == 0 {
		return 0
	}
	return linger - now.Sub(l.flights[len(l.flights)-1].began)
}

func (l *lane) add(x *rider, now time.Time) {
	l.waiting = append(l.waiting, x)
	l.bytes += len(x.body) + itemOverhead
	switch {
	case len(l.waiting) >= batchItems || l.bytes >= batchBytes:
		l.depart(now)
	case len(l.waiting) == 1:
		l.timer = time.AfterFunc(l.heldFor(now), func() {
			l.e.lanes.mu.Lock()
			defer l.e.lanes.mu.Unlock()
			if len(l.waiting) > 0 && l.waiting[0] == x {
				l.depart(time.Now())
			}
		})
	}
}

// await waits until x is done, or its try ends, and takes it off the lane. A batch ends
// only when all of its callers have left.
func (l *lane) await(x *rider) (err error) {
	select {
	case <-x.done:
		if x.late {
			err = context.DeadlineExceeded
		}
	case <-x.ctx.Done():
		err = context.Cause(x.ctx)
	}
	l.e.lanes.mu.Lock()
	defer l.e.lanes.mu.Unlock()
	x.gone = true
	if f := x.flight; f != nil {
		if f.aboard--; f.aboard == 0 {
			f.cancel()
		}
	}
	if err != nil && !x.sent {
		return errors.Join(err, errStayed)
	}
	return err
}

// expire wakes the riders of f whose tries have ended, and sets one timer for the next. It
// needs the lock of the lanes. A rider needs no timer before it departs, because no try
// is as short as linger.
func (l *lane) expire(f *flight, now time.Time) {
	var next time.Time
	for _, x := range f.riders {
		switch {
		case x.woken || x.gone:
		case !now.Before(x.ends):
			x.late = true
			x.wake()
		case next.IsZero() || x.ends.Before(next):
			next = x.ends
		}
	}
	if !next.IsZero() {
		f.timer = time.AfterFunc(next.Sub(now), func() {
			l.e.lanes.mu.Lock()
			defer l.e.lanes.mu.Unlock()
			l.expire(f, time.Now())
		})
	}
}

// land ends f, and sends the tries that have waited for it.
func (l *lane) land(f *flight) {
	l.e.lanes.mu.Lock()
	defer l.e.lanes.mu.Unlock()
	if f.timer != nil {
		f.timer.Stop()
	}
	i := slices.Index(l.flights, f)
	l.flights = slices.Delete(l.flights, i, i+1)
	if now := time.Now(); len(l.waiting) > 0 && l.heldFor(now) <= 0 {
		l.depart(now)
	}
	if len(l.flights) == 0 {
		delete(l.e.lanes.byPath, l.path)
	}
}

// depart sends all waiting tries.
//
// A batch has the timeout of its most patient try. The others would give up before the
// node says that it cannot decide, and why. So while the lane is stalled, only tries that
// end at about the same time share a batch. The same holds until log time is known,
// without which a try has no deadline of its own.
func (l *lane) depart(now time.Time) {
	l.timer.Stop()
	riders := slices.DeleteFunc(l.waiting, func(x *rider) bool { return x.gone })
	l.waiting, l.bytes = make([]*rider, 0, len(riders)), 0
	oldest := slices.IndexFunc(l.flights, func(f *flight) bool { return !f.parks })
	apart := oldest >= 0 && now.Sub(l.flights[oldest].began) >= stalled || l.s.logTime.at(now).IsZero()
	if apart {
		slices.SortStableFunc(riders, func(a, b *rider) int { return a.ends.Compare(b.ends) })
	}
	for len(riders) > 0 {
		left := riders[0].ends.Sub(now)
		slack, n := (left-nodeTimeout(left))/2, 1
		for n < len(riders) && (!apart || riders[n].ends.Sub(riders[0].ends) <= slack) {
			n++
		}
		l.fly(riders[:n], now)
		riders = riders[n:]
	}
}

func (l *lane) fly(riders []*rider, now time.Time) {
	ctx, cancel := context.WithCancel(context.Background())
	f := &flight{began: now, aboard: len(riders), cancel: cancel, riders: slices.Clone(riders)}
	l.flights = append(l.flights, f)
	for _, x := range riders {
		x.flight = f
	}
	l.expire(f, now)
	go func() {
		l.carry(ctx, l.carry(ctx, riders, replaysFirst), decideAll)
		// Once every caller has its answer, many have made their next call. Larger batches
		// cost the nodes less.
		<-ctx.Done()
		l.land(f)
	}()
}
