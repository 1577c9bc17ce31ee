package archive

import (
	"cmp"
	"fmt"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

const (
	warnOfFailure = 10 * time.Second
	warnOfLag     = time.Minute
)

var errNoResponse = fmt.Errorf("segments: a write has not ended within %v", warnOfFailure)

// Status says how far a restore from this node's part of the archive would reach.
type Status struct {
	Index uint64 // 0: no base is known to be whole
	Time  fsm.Time
	// Lag is for how long there have been decisions that a restore would lose. It also counts
	// while the node is behind the cluster, because then it cannot know.
	Lag time.Duration
	Err error // of the segments, or else of the base, or else of the removal
}

// Status waits for neither the target nor the node.
func (w *Writer) Status() Status {
	l := w.ledger
	l.mu.Lock()
	defer l.mu.Unlock()
	s := Status{Index: l.reach.index, Time: l.reach.time, Lag: w.ownLag()}
	if !l.behindSince.IsZero() {
		s.Lag = max(s.Lag, time.Since(l.behindSince))
	}
	for _, f := range l.presentFailures() {
		if s.Err == nil {
			s.Err = f.err
		}
	}
	return s
}

// presentFailures counts a segment as failing from its first try, also while the target has not
// responded. The ledger must be locked.
func (l *ledger) presentFailures() [jobCount]failure {
	all := l.failures
	if !l.sentSince.IsZero() && time.Since(l.sentSince) >= warnOfFailure {
		all[jobSegments] = failure{cmp.Or(all[jobSegments].err, errNoResponse), l.sentSince}
	}
	return all
}

// ownLag returns for how long this node has had more than the archive. The ledger must be locked.
func (w *Writer) ownLag() time.Duration {
	l := w.ledger
	if l.anchored() && max(l.reach.index, l.idleUpTo) >= w.segments.source.Index() {
		return 0
	}
	return time.Since(l.reachSeen)
}

// Warnings returns what an operator must know about the archive. It waits for nothing.
func (w *Writer) Warnings() []idem.Warning {
	l := w.ledger
	l.mu.Lock()
	defer l.mu.Unlock()
	reach := "no base is whole yet"
	if l.reach.index > 0 {
		reach = "a restore would end at " + idem.Timestamp(l.reach.time.Std())
	}
	for j, f := range l.presentFailures() {
		if f.err == nil || time.Since(f.since) < warnOfFailure {
			continue
		}
		detail := f.err.Error()
		if job(j) != jobRemoval {
			detail += "; " + reach
		}
		return []idem.Warning{{
			Kind: "archive_fails", Summary: "archiving fails", Detail: detail,
			Remedy: fmt.Sprintf("remove that cause; the node must be able to write, list, read and delete in %s, and tries again by itself", w.bases.Target),
		}}
	}
	if l.runEnd.index > 0 && w.ownLag() >= warnOfLag {
		return []idem.Warning{{
			Kind: "archive_lags", Summary: "the archive is behind", Detail: reach,
			Remedy: fmt.Sprintf("wait while onced_archive_written_bytes_total rises, as during the first base; otherwise check that %s responds", w.bases.Target),
		}}
	}
	return nil
}
