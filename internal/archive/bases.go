package archive

import (
	"context"
	"errors"
	"math"
	"time"
)

const (
	firstRetry = time.Second
	lastRetry  = time.Minute
	// hurriedRetry is the pause after a failure once there is news. It keeps a target that comes and
	// goes from causing a checkpoint each second.
	hurriedRetry = 5 * time.Second

	// The newest base is compared with the target this often. Each time costs three requests or more.
	checkEvery     = time.Minute
	idleCheckEvery = 10 * time.Minute
)

// baseWriter writes bases and removes old objects. One goroutine does both, so that nothing is
// removed during a base.
type baseWriter struct {
	shared
	nodeID string

	// hashes has the SHA-256 of the files of the last base or attempt, by their stamps.
	hashes map[string]string
	// newest is the newest base that was whole when it was last looked at.
	newest   point
	surveyed bool
	// checked is when it was last compared with the target. The run then ended at checkedAt.
	checked   time.Time
	checkedAt uint64

	base, removal schedule
}

// schedule says when a job is due.
type schedule struct {
	next  time.Time
	retry time.Duration // the last pause after a failure; 0: the last try worked
}

func (s *schedule) due() bool { return !time.Now().Before(s.next) }

func (s *schedule) worked(pause time.Duration) {
	s.next, s.retry = time.Now().Add(pause), 0
}

func (s *schedule) failed(longest time.Duration) {
	s.retry = min(max(2*s.retry, firstRetry), longest)
	s.next = time.Now().Add(s.retry)
}

// hurry shortens the pause after a failure.
func (s *schedule) hurry() {
	if s.retry > hurriedRetry {
		s.next, s.retry = s.next.Add(hurriedRetry-s.retry), hurriedRetry
	}
}

func (w *baseWriter) run(ctx context.Context) {
	select {
	case <-w.ledger.news: // the first run has begun
	case <-ctx.Done():
		return
	}
	w.checked = time.Now()
	for {
		p, ok := w.source.Position()
		if !ok {
			return // the node has halted
		}
		if w.newest.index > 0 && w.untilCheck() <= 0 {
			w.checkBase(ctx, p)
		}
		if w.baseIsDue() {
			w.tryBase(ctx, p)
		}
		if w.removal.due() || w.crowdsData(ctx) {
			w.tryRemoval(ctx, p)
		}
		pause := min(time.Until(w.base.next), time.Until(w.removal.next))
		if w.newest.index > 0 {
			pause = min(pause, w.untilCheck())
		}
		select {
		case <-time.After(pause):
		case <-w.ledger.news:
			w.base.hurry()
			w.removal.hurry()
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return
		}
	}
}

func (w *baseWriter) baseIsDue() bool {
	_, anchored := w.ledger.run()
	return w.base.due() || !anchored && w.base.retry == 0
}

func (w *baseWriter) tryBase(ctx context.Context, p Position) {
	before := w.newest
	pause, err := w.renewBase(ctx, p)
	if ctx.Err() != nil {
		return
	}
	if _, anchored := w.ledger.run(); errors.Is(err, errTooLong) && !anchored {
		w.log.Info("the base is not whole yet", "reason", err) // the first of a large state takes hours
		w.base.worked(0)
		return
	}
	w.ledger.report(jobBase, err)
	if err != nil {
		w.base.failed(min(lastRetry, w.BaseEvery))
		return
	}
	w.base.worked(pause)
	if w.newest != before || w.removal.retry > 0 {
		w.removal.next = time.Now()
	}
}

// renewBase writes a base, unless the newest is good enough. It returns when the next is due.
func (w *baseWriter) renewBase(ctx context.Context, p Position) (pause time.Duration, err error) {
	// After a start, and while nothing is decided, the objects that are there may do.
	if !w.surveyed || p.Index == w.newest.index {
		if err := w.survey(ctx, p.Owner); err != nil {
			return 0, err
		}
		_, anchored := w.ledger.run()
		age := max(0, p.Now.Sub(w.newest.time))
		switch {
		case anchored && p.Index == w.newest.index:
			return w.BaseEvery, nil
		case anchored && age < w.BaseEvery:
			return w.BaseEvery - age, nil
		}
	}
	began := time.Now()
	if err := w.writeBase(ctx, p.Owner); err != nil {
		return 0, err
	}
	return w.BaseEvery - time.Since(began), nil
}

// tryRemoval also runs while bases fail: the target may be full.
func (w *baseWriter) tryRemoval(ctx context.Context, p Position) {
	before := p.Now.Add(-w.Keep)
	if w.crowdsData(ctx) {
		before = math.MaxInt64
	}
	err := w.remove(ctx, p.Owner, before)
	if ctx.Err() != nil {
		return
	}
	if errors.Is(err, errGaveWay) {
		w.ledger.report(jobRemoval, nil)
		w.removal.worked(0)
		return
	}
	w.ledger.report(jobRemoval, err)
	if err != nil {
		w.removal.failed(min(lastRetry, w.BaseEvery))
		return
	}
	// The next base should come first. Its removal then takes the place of this one.
	w.removal.worked(w.BaseEvery + w.BaseEvery/10)
}
