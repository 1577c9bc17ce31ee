package storage

import (
	"sync"
	"time"

	"github.com/onced/onced/fsm"
)

// purgeBacklogAge knows since when cleared spans have waited for a purge. After a start that is
// counted from the start.
type purgeBacklogAge struct {
	mu        sync.Mutex
	since     time.Time // of the oldest span that no purge has begun with; zero: none
	begun     time.Time // of the oldest span of an unfinished purge
	requested bool      // a redaction or a deleted namespace is among the spans that no purge has begun with
}

func (b *purgeBacklogAge) addSpan(span fsm.Span) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.since.IsZero() {
		b.since = time.Now()
	}
	_, expired := fsm.ExpiringLater(span.To, 0)
	b.requested = b.requested || !expired
}

// reconcileWithDisk corrects the backlog by whether the state has pending purges, which may be older
// than this process.
func (b *purgeBacklogAge) reconcileWithDisk(pending bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case !pending:
		b.since, b.begun, b.requested = time.Time{}, time.Time{}, false
	case b.since.IsZero() && b.begun.IsZero():
		b.since = time.Now()
	}
}

// beginPurge must be called before a purge looks for its spans.
func (b *purgeBacklogAge) beginPurge() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.begun.IsZero() {
		b.begun = b.since
	}
	b.since, b.requested = time.Time{}, false
}

func (b *purgeBacklogAge) endPurge() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.begun = time.Time{}
}

// PurgeBacklog returns how long the oldest cleared span has waited for a purge, or 0.
// requested reports that a redaction or a deleted namespace waits, and not only what has expired.
func (s *States) PurgeBacklog() (waited time.Duration, requested bool) {
	_ = s.withDiskState(func(d *diskState) error {
		b := &d.backlog
		b.mu.Lock()
		defer b.mu.Unlock()
		for _, since := range []time.Time{b.since, b.begun} {
			if !since.IsZero() {
				waited = max(waited, time.Since(since))
			}
		}
		requested = b.requested
		return nil
	})
	return waited, requested
}

// Written returns how many bytes of tables the present state has written since it was opened.
func (s *States) Written() (bytes uint64) {
	_ = s.withDiskState(func(d *diskState) error {
		for _, level := range d.db.Metrics().Levels {
			bytes += level.TableBytesCompacted + level.TableBytesFlushed
		}
		return nil
	})
	return bytes
}

// FlushCost returns the share of one flush in the compaction that follows on many. Each purge
// flushes, however little there is.
func (s *States) FlushCost() (bytes uint64) {
	_ = s.withDiskState(func(d *diskState) error {
		bytes = d.largestCompactionBytes() / uint64(d.levels.flushes)
		return nil
	})
	return bytes
}

// HeldByViews returns roughly how much space would become free if no view were open: the tables that
// compactions have replaced, and the spans that wait for a purge.
func (s *States) HeldByViews() (bytes uint64) {
	_ = s.withDiskState(func(d *diskState) error {
		bytes = d.db.Metrics().Table.ZombieSize
		for _, span := range append(d.spansAwaitingPurge(), d.forgottenSpans()...) {
			size, _ := d.db.EstimateDiskUsage(span.From, span.To) // a purge reports the error
			bytes += size
		}
		return nil
	})
	return bytes
}
