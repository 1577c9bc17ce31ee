package archive

import (
	"context"
	"errors"
	"math"
	"time"
)

const (
	minRetryDelay = time.Second
	maxRetryDelay = time.Minute
	// shortenedRetryDelay is the pause after a failure once restorablePointTracker has woken the writer. It keeps
	// a target that comes and goes from causing a checkpoint each second.
	shortenedRetryDelay = 5 * time.Second

	// The newest base is compared with the target this often. Each time costs three requests or more.
	checkEvery     = time.Minute
	idleCheckEvery = 10 * time.Minute
)

// baseWriter writes bases and removes old objects. See Writer.
type baseWriter struct {
	sharedWriterDeps
	nodeID string

	// hashes has the SHA-256 of the files of the last base or attempt, by their stamps.
	hashes map[string]string
	// newest is the newest base that was whole when it was last checked.
	newest           logPosition
	hasScannedTarget bool
	// checkedAt is when it was last compared with the target. The run then ended at checkedAtIndex.
	checkedAt      time.Time
	checkedAtIndex uint64

	base, removal jobSchedule
}

// jobSchedule says when a job is due.
type jobSchedule struct {
	next  time.Time
	retry time.Duration // the last pause after a failure; 0: the last try worked
}

func (s *jobSchedule) isDue() bool { return !time.Now().Before(s.next) }

func (s *jobSchedule) scheduleAfterSuccess(pause time.Duration) {
	s.next, s.retry = time.Now().Add(pause), 0
}

func (s *jobSchedule) backOffAfterFailure(longest time.Duration) {
	s.retry = min(max(2*s.retry, minRetryDelay), longest)
	s.next = time.Now().Add(s.retry)
}

// shortenBackoff shortens the pause after a failure.
func (s *jobSchedule) shortenBackoff() {
	if s.retry > shortenedRetryDelay {
		s.next, s.retry = s.next.Add(shortenedRetryDelay-s.retry), shortenedRetryDelay
	}
}

func (w *baseWriter) run(ctx context.Context) {
	select {
	case <-w.progress.wake: // the first run has begun
	case <-ctx.Done():
		return
	}

	w.checkedAt = time.Now()
	for {
		p, ok := w.source.Position()
		if !ok {
			return // the node has halted
		}

		if w.newest.index > 0 && w.timeUntilBasePresenceCheck() <= 0 {
			w.checkNewestBaseExists(ctx, p)
		}
		if w.isBaseDue() {
			w.runBaseJob(ctx, p)
		}
		if w.removal.isDue() || w.sharesDataDiskLowOnSpace(ctx) {
			w.runRetentionJob(ctx, p)
		}

		pause := min(time.Until(w.base.next), time.Until(w.removal.next))
		if w.newest.index > 0 {
			pause = min(pause, w.timeUntilBasePresenceCheck())
		}
		select {
		case <-time.After(pause):
		case <-w.progress.wake:
			w.base.shortenBackoff()
			w.removal.shortenBackoff()
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return
		}
	}
}

func (w *baseWriter) isBaseDue() bool {
	_, hasBase := w.progress.lastArchivedLogIndex()
	return w.base.isDue() || !hasBase && w.base.retry == 0
}

func (w *baseWriter) runBaseJob(ctx context.Context, p Position) {
	before := w.newest
	pause, err := w.writeBaseIfNeeded(ctx, p)
	if ctx.Err() != nil {
		return
	}
	if _, hasBase := w.progress.lastArchivedLogIndex(); errors.Is(err, errCheckpointTooOld) && !hasBase {
		w.log.Info("the base is not whole yet", "reason", err) // the first of a large state takes hours
		w.base.scheduleAfterSuccess(0)
		return
	}
	w.progress.recordJobResult(jobBase, err)
	if err != nil {
		w.base.backOffAfterFailure(min(maxRetryDelay, w.BaseEvery))
		return
	}
	w.base.scheduleAfterSuccess(pause)
	if w.newest != before || w.removal.retry > 0 {
		w.removal.next = time.Now()
	}
}

// writeBaseIfNeeded writes a base, unless the newest is good enough. It returns when the next is due.
func (w *baseWriter) writeBaseIfNeeded(ctx context.Context, p Position) (pause time.Duration, err error) {
	// After a start, and while nothing is decided, the objects in the target may be enough.
	if !w.hasScannedTarget || p.Index == w.newest.index {
		if err := w.scanTargetForRestorablePoint(ctx, p.Owner); err != nil {
			return 0, err
		}
		_, hasBase := w.progress.lastArchivedLogIndex()
		age := max(0, p.Now.Sub(w.newest.time))
		switch {
		case hasBase && p.Index == w.newest.index:
			return w.BaseEvery, nil
		case hasBase && age < w.BaseEvery:
			return w.BaseEvery - age, nil
		}
	}
	began := time.Now()
	if err := w.writeBase(ctx, p.Owner); err != nil {
		return 0, err
	}
	return w.BaseEvery - time.Since(began), nil
}

// runRetentionJob also runs while bases fail: the target may be full.
func (w *baseWriter) runRetentionJob(ctx context.Context, p Position) {
	before := p.Now.Add(-w.Keep)
	if w.sharesDataDiskLowOnSpace(ctx) {
		before = math.MaxInt64
	}
	err := w.removeExpiredObjects(ctx, p.Owner, before)
	if ctx.Err() != nil {
		return
	}
	if errors.Is(err, errBaseDue) {
		w.progress.recordJobResult(jobRemoval, nil)
		w.removal.scheduleAfterSuccess(0)
		return
	}
	w.progress.recordJobResult(jobRemoval, err)
	if err != nil {
		w.removal.backOffAfterFailure(min(maxRetryDelay, w.BaseEvery))
		return
	}
	// The next base should come first. Its removal then replaces this one.
	w.removal.scheduleAfterSuccess(w.BaseEvery + w.BaseEvery/10)
}
