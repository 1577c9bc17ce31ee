package archive

import (
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/onced/onced/fsm"
)

// point is a place in the log.
type point struct {
	index uint64
	time  fsm.Time
}

// job is a part of the writer's work that can fail by itself.
type job int

const (
	jobSegments job = iota
	jobBase
	jobRemoval
	jobCount
)

var jobNames = [jobCount]string{"segments", "base", "removal"}

type failure struct {
	err   error
	since time.Time
}

// ledger knows how far a restore would reach. The writers of segments and of bases report to it.
// Its lock is never held during I/O.
type ledger struct {
	log *slog.Logger
	// news holds a value for the writer of bases: a run has begun that no base leads up to, or the
	// segments have begun or ceased to fail.
	news chan struct{}

	mu sync.Mutex
	// A run is the segments since the start or the last gap. It has all entries after runFrom, up
	// to runEnd. Those were all that the node had at runSeen.
	runFrom uint64
	runEnd  point
	runSeen time.Time
	// reach is where a restore would end. The node had nothing more at reachSeen.
	reach     point
	reachSeen time.Time
	idleUpTo  uint64 // no entry after the run and up to this one decides anything
	decided   uint64 // the end of the last segment that decides something

	behindSince time.Time // zero: the node keeps up with the cluster
	sentSince   time.Time // of the first try of a segment that is not confirmed yet; zero: none
	failures    [jobCount]failure
}

func newLedger(log *slog.Logger) *ledger {
	return &ledger{log: log, news: make(chan struct{}, 1), reachSeen: time.Now()}
}

// anchored reports whether a restore would get to the run, and so to its end.
func (l *ledger) anchored() bool { return l.reach.index > 0 && l.reach.index >= l.runFrom }

// beginRun notes that the next segment follows from, and that those before may be missing.
func (l *ledger) beginRun(from point) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.runFrom, l.runEnd, l.runSeen = from.index, from, time.Time{}
	if !l.anchored() {
		l.tell()
	}
}

func (l *ledger) tell() {
	select {
	case l.news <- struct{}{}:
	default:
	}
}

// extendRun notes that the run ends at end, and that the node had nothing more at seen.
func (l *ledger) extendRun(end point, seen time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.runEnd, l.runSeen, l.sentSince = end, seen, time.Time{}
	l.followRun()
}

// sending notes the first try of a segment.
func (l *ledger) sending() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sentSince = time.Now()
}

// idle notes that the node was at index at seen, and had decided nothing after the run.
func (l *ledger) idle(index uint64, seen time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.idleUpTo = index
	if l.anchored() {
		l.reachSeen = later(l.reachSeen, seen)
	}
}

func (l *ledger) followRun() {
	if l.anchored() && l.runEnd.index >= l.reach.index {
		l.reach = l.runEnd
		l.reachSeen = later(l.reachSeen, l.runSeen)
	}
}

// addBase notes a whole base of the state as it was at seen.
func (l *ledger) addBase(base point, seen time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if base.index >= l.reach.index {
		l.reach, l.reachSeen = base, later(l.reachSeen, seen)
	}
	l.followRun()
}

// surveyed notes how far the objects in the target reach. The run ended at expected before the
// survey began. If the target lacks a part of that, the run counts only from its present end.
func (l *ledger) surveyed(reach point, expected uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reach = reach
	if reach.index < expected {
		l.runFrom = l.runEnd.index
	}
	l.followRun()
}

// lost notes that the base is gone, so that a restore would reach nothing.
func (l *ledger) lost() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reach, l.runFrom = point{}, l.runEnd.index
}

// deciding notes that the segment which ends at index does more than tell the time.
func (l *ledger) deciding(index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.decided = index
}

func (l *ledger) decidedAfter(index uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.decided > index
}

// run returns the last entry of the run, or 0 before the first run, and whether a restore would
// reach it.
func (l *ledger) run() (end uint64, anchored bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.runEnd.index, l.anchored()
}

func (l *ledger) setBehind(behind bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case !behind:
		l.behindSince = time.Time{}
	case l.behindSince.IsZero():
		l.behindSince = time.Now()
	}
}

// report notes how a job went. It logs the first failure of a series, and the end of the series.
func (l *ledger) report(j job, err error) {
	l.mu.Lock()
	was := l.failures[j]
	switch {
	case err == nil:
		l.failures[j] = failure{}
	case was.err == nil:
		l.failures[j] = failure{fmt.Errorf("%s: %w", jobNames[j], err), time.Now()}
	default:
		l.failures[j].err = fmt.Errorf("%s: %w", jobNames[j], err)
	}
	l.mu.Unlock()

	if j == jobSegments && (err == nil) != (was.err == nil) {
		l.tell()
	}
	switch {
	case err != nil && was.err == nil:
		l.log.Warn("archiving fails, and will be tried again", "part", jobNames[j], "error", err)
	case err == nil && was.err != nil:
		l.log.Info("archiving works again", "part", jobNames[j], "after", time.Since(was.since).Round(time.Second))
	}
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
