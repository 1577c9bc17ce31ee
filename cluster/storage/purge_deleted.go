package storage

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/onced/onced/fsm"
)

// A deletion only hides bytes. They stay in pebble's files until a compaction happens to pass, which
// in a quiet cluster is never. So each span that the state machine clears is recorded in the same
// batch, under this byte and the span's beginning, until its files are rewritten. The state machine
// has no such keys, and never reads them.
const kindPurge = 0x01

// maxSpansPerPurge limits the spans that one Purge keeps in memory.
const maxSpansPerPurge = 10_000

const (
	// tableEndsAfter is longer than a flushed table waits for its compaction, so no purge
	// meets the table that follows. Each namespace may get one more table in that time.
	tableEndsAfter = 10 * time.Minute
	// maxTableEnds limits the additional tables of one flush. With 500, pebble would compact
	// all flushed tables.
	maxTableEnds = 256
)

var pendingPurgeKeys = fsm.Span{From: []byte{kindPurge}, To: []byte{kindPurge + 1}}

func pendingPurgeKey(span fsm.Span) []byte { return append([]byte{kindPurge}, span.From...) }

// Purge rewrites the files that hold expired or redacted responses, or the records of a
// deleted namespace. It waits for backups and transfers that may still read them.
func (s *States) Purge(ctx context.Context) error {
	return s.withDiskState(func(d *diskState) error { return d.purge(ctx) })
}

// PurgeDue reports whether Purge has anything to do.
func (s *States) PurgeDue() (due bool) {
	err := s.withDiskState(func(d *diskState) error {
		scanSpan(d, d.db, pendingPurgeKeys, func(_, _ []byte) bool { due = true; return false })
		d.backlog.reconcileWithDisk(due)
		return nil
	})
	return due || err != nil
}

// Compact rewrites all files, a few at a time, which frees the space of swept records.
func (s *States) Compact(ctx context.Context) error {
	return s.withDiskState(func(d *diskState) error { return d.compactAll(ctx) })
}

// withDiskState calls f with the present state, unless that is in memory.
func (s *States) withDiskState(f func(*diskState) error) error {
	e, done := s.acquireEngine()
	defer done()
	if e == nil {
		return pebble.ErrClosed
	}
	d, ok := e.(*diskState)
	if !ok {
		return nil
	}
	return trimErrorToFirstLine(catchPanic(func() error { return f(d) }))
}

// spansAwaitingPurge returns the first spans that wait for a purge.
func (s *diskState) spansAwaitingPurge() (spans []fsm.Span) {
	scanSpan(s, s.db, pendingPurgeKeys, func(key, to []byte) bool {
		spans = append(spans, fsm.Span{From: bytes.Clone(key[1:]), To: bytes.Clone(to)})
		return len(spans) < maxSpansPerPurge
	})
	return spans
}

func (s *diskState) purge(ctx context.Context) error {
	s.backlog.beginPurge()
	spans := s.spansAwaitingPurge()
	if len(spans) == 0 {
		s.backlog.endPurge()
		return nil
	}

	if err := s.waitUntilViewsReleased(ctx); err != nil {
		return err
	}
	defer s.pacer.suspendPacing()()
	s.endTablesAroundClearedSpans(spans)
	for _, span := range spans {
		s.repeatRangeDeletion(span)
	}
	// From then on pebble drops the tables that lie within a span, even if no compaction fits.
	if err := s.Flush(); err != nil {
		return err
	}

	for _, span := range spans {
		if err := s.compactSpan(ctx, span); err != nil {
			return err
		}
		s.markSpanPurged(span)
	}
	if len(spans) < maxSpansPerPurge {
		s.backlog.endPurge()
	}
	return nil
}

// endTablesAroundClearedSpans makes new tables end around what is cleared. A flush would otherwise put a
// deletion into one table with all recent changes, and to compact that table is to rewrite the
// whole state. If there are too many spans, neighbours share a table, but never with records.
func (s *diskState) endTablesAroundClearedSpans(spans []fsm.Span) {
	responses := fsm.ResponseKeys()
	ends := [][]byte{responses.From, responses.To}
	step := 1 + (len(spans)-1)/maxTableEnds
	for i := step - 1; i < len(spans); i += step {
		if end, expired := fsm.ExpiringLater(spans[i].To, tableEndsAfter); expired {
			ends = append(ends, end)
		} else if len(spans) <= maxTableEnds/2 {
			ends = append(ends, spans[i].From, spans[i].To)
		}
	}
	slices.SortFunc(ends, bytes.Compare)
	s.tableEnds.Store(&ends)
}

// nextTableBoundary is a pebble.SpanPolicyFunc: it says where a table that begins with first ends.
// Responses are soon erased, and may be encrypted, so their tables are not worth a slow compression.
func (s *diskState) nextTableBoundary(first []byte) (policy pebble.SpanPolicy, end []byte, _ error) {
	if ends := s.tableEnds.Load(); ends != nil {
		if i := slices.IndexFunc(*ends, func(e []byte) bool { return bytes.Compare(first, e) < 0 }); i >= 0 {
			end = (*ends)[i]
			policy.PreferFastCompression = bytes.Compare(end, fsm.ResponseKeys().To) <= 0
		}
	}
	return policy, end, nil
}

// waitUntilViewsReleased waits until the views that exist now are released.
func (s *diskState) waitUntilViewsReleased(ctx context.Context) error {
	s.mu.Lock()
	views := slices.Collect(maps.Values(s.views))
	s.mu.Unlock()
	for _, released := range views {
		select {
		case <-released:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// repeatRangeDeletion repeats the deletion of a span that is still empty. For the sake of a view,
// the first one may have reached the lowest level together with what it hides, and
// pebble rewrites a file there only if something comes from above.
func (s *diskState) repeatRangeDeletion(span fsm.Span) {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	s.commitWriteBufferLocked()
	empty := true
	scanSpan(s, s.db, span, func(_, _ []byte) bool { empty = false; return false })
	if empty {
		s.haltOnError(s.db.DeleteRange(span.From, span.To, pebble.NoSync))
	}
}

// markSpanPurged removes the pending purge of a span, unless the span has grown since.
func (s *diskState) markSpanPurged(span fsm.Span) {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	if to, _ := getValue(s, s.db, pendingPurgeKey(span), nil); bytes.Equal(to, span.To) {
		s.haltOnError(s.db.Delete(pendingPurgeKey(span), pebble.NoSync))
	}
}

func (s *diskState) compactSpan(ctx context.Context, span fsm.Span) error {
	if err := s.fs.checkFreeSpace(minFreeForMaintenance); err != nil {
		return err
	}
	s.commitWriteBuffer()
	ctx, stop := s.fs.compactions.contextUntilAbort(ctx)
	defer stop()
	err := s.db.Compact(ctx, span.From, span.To, false)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// compactAllStepBytes returns how many bytes of the lowest level compactAll takes at a time. Each step
// may flush, and compact the levels above.
func (s *diskState) compactAllStepBytes() uint64 {
	step := uint64(s.levels.base / 2)
	if disk, err := s.fs.GetDiskUsage(s.fs.dir); err == nil {
		step = min(step, disk.AvailBytes/8)
	}
	return step
}

// compactAll compacts the whole state in steps, which follow the files of the lowest level. All at
// once would need space for a second copy of the state.
func (s *diskState) compactAll(ctx context.Context) error {
	if err := s.waitUntilViewsReleased(ctx); err != nil {
		return err
	}
	defer s.pacer.suspendPacing()() // purges wait for it, and so may a full disk
	levels, err := s.db.SSTables()
	if err != nil {
		return err
	}
	from := []byte{0}
	var size uint64
	for _, table := range levels[len(levels)-1] {
		size += table.Size
		if to := table.Largest.UserKey; size >= s.compactAllStepBytes() && bytes.Compare(from, to) < 0 {
			size = 0
			if err := s.compactSpan(ctx, fsm.Span{From: from, To: to}); err != nil {
				return err
			}
			from = append(bytes.Clone(to), 0) // pebble includes the end
		}
	}
	return s.compactSpan(ctx, fsm.Span{From: from, To: []byte{0xff}})
}
