package archive

import (
	"cmp"
	"fmt"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

const (
	warnAfterFailure = 10 * time.Second
	warnAfterLag     = time.Minute
)

var errNoResponse = fmt.Errorf("segments: a write has not ended within %v", warnAfterFailure)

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
	p := w.progress
	p.mu.Lock()
	defer p.mu.Unlock()
	s := Status{Index: p.restorable.index, Time: p.restorable.time, Lag: w.lagBehindNode()}
	if !p.behindSince.IsZero() {
		s.Lag = max(s.Lag, time.Since(p.behindSince))
	}
	for _, f := range p.currentFailures() {
		if s.Err == nil {
			s.Err = f.err
		}
	}
	return s
}

// currentFailures counts a segment as failing from its first try, also while the target has not
// responded. The restorablePointTracker must be locked.
func (p *restorablePointTracker) currentFailures() [jobCount]jobFailure {
	all := p.failures
	if !p.sentSince.IsZero() && time.Since(p.sentSince) >= warnAfterFailure {
		all[jobSegments] = jobFailure{cmp.Or(all[jobSegments].err, errNoResponse), p.sentSince}
	}
	return all
}

// lagBehindNode returns for how long this node has had more than the archive. The restorablePointTracker must
// be locked.
func (w *Writer) lagBehindNode() time.Duration {
	p := w.progress
	if p.hasBaseForSegments() && max(p.restorable.index, p.idleUpTo) >= w.segments.source.Index() {
		return 0
	}
	return time.Since(p.restorableSeen)
}

// Warnings returns what an operator must know about the archive. It waits for nothing.
func (w *Writer) Warnings() []idem.Warning {
	p := w.progress
	p.mu.Lock()
	defer p.mu.Unlock()

	reach := "no base is whole yet"
	if p.restorable.index > 0 {
		reach = "a restore would end at " + idem.Timestamp(p.restorable.time.Std())
	}

	for j, f := range p.currentFailures() {
		if f.err == nil || time.Since(f.since) < warnAfterFailure {
			continue
		}
		detail := f.err.Error()
		if jobKind(j) != jobRemoval {
			detail += "; " + reach
		}
		return []idem.Warning{{
			Kind: "archive_fails", Summary: "archiving fails", Detail: detail,
			Remedy: fmt.Sprintf("remove that cause; the node must be able to write, list, read and delete in %s, "+
				"and tries again by itself", w.bases.Target),
		}}
	}

	if p.runEnd.index > 0 && w.lagBehindNode() >= warnAfterLag {
		return []idem.Warning{{
			Kind: "archive_lags", Summary: "the archive is behind", Detail: reach,
			Remedy: fmt.Sprintf("wait while onced_archive_written_bytes_total rises, as during the first base; "+
				"otherwise check that %s responds", w.bases.Target),
		}}
	}
	return nil
}
