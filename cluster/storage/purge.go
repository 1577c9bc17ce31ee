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

// A deletion only hides bytes. They stay in pebble's files until a compaction happens
// to pass, which in a quiet cluster is never. So each span that the state machine
// clears is noted in the same batch, under this byte and the span's beginning, until
// its files are rewritten. The state machine has no such keys, and never reads them.
const kindPurge = 0x01

// purgeAtOnce limits the notes that one Purge keeps in memory.
const purgeAtOnce = 10_000

const (
	// tableEndsAfter is longer than a flushed table waits for its compaction, so no purge
	// meets the table that follows. Each namespace may get one more table in that time.
	tableEndsAfter = 10 * time.Minute
	// mostTableEnds limits the additional tables of one flush. With 500, pebble would compact
	// all flushed tables.
	mostTableEnds = 256
)

var purgeNotes = fsm.Span{From: []byte{kindPurge}, To: []byte{kindPurge + 1}}

func purgeKey(span fsm.Span) []byte { return append([]byte{kindPurge}, span.From...) }

// Purge rewrites the files that hold expired or redacted responses, or the records of a
// deleted namespace. It waits for backups and transfers that may still read them.
func (s *States) Purge(ctx context.Context) error {
	return s.onDisk(func(d *diskState) error { return d.purge(ctx) })
}

// PurgeDue reports whether Purge has anything to do.
func (s *States) PurgeDue() (due bool) {
	err := s.onDisk(func(d *diskState) error {
		scan(d, d.db, purgeNotes, func(_, _ []byte) bool { due = true; return false })
		d.backlog.found(due)
		return nil
	})
	return due || err != nil
}

// Compact rewrites all files, a few at a time, which gives back the room of swept
// records.
func (s *States) Compact(ctx context.Context) error {
	return s.onDisk(func(d *diskState) error { return d.compact(ctx) })
}

// onDisk calls f with the present state, unless that is in memory.
func (s *States) onDisk(f func(*diskState) error) error {
	e, done := s.use()
	defer done()
	if e == nil {
		return pebble.ErrClosed
	}
	d, ok := e.(*diskState)
	if !ok {
		return nil
	}
	return oneLine(caught(func() error { return f(d) }))
}

// notedSpans returns the first spans that wait for a purge.
func (s *diskState) notedSpans() (spans []fsm.Span) {
	scan(s, s.db, purgeNotes, func(key, to []byte) bool {
		spans = append(spans, fsm.Span{From: bytes.Clone(key[1:]), To: bytes.Clone(to)})
		return len(spans) < purgeAtOnce
	})
	return spans
}

func (s *diskState) purge(ctx context.Context) error {
	s.backlog.begin()
	spans := s.notedSpans()
	if len(spans) == 0 {
		s.backlog.end()
		return nil
	}
	if err := s.awaitViews(ctx); err != nil {
		return err
	}
	defer s.pacer.hurry()()
	s.endTablesAfter(spans)
	for _, span := range spans {
		s.clearAgain(span)
	}
	// From then on pebble drops the tables that lie within a span, even if no compaction fits.
	if err := s.Flush(); err != nil {
		return err
	}
	for _, span := range spans {
		if err := s.rewrite(ctx, span); err != nil {
			return err
		}
		s.purged(span)
	}
	if len(spans) < purgeAtOnce {
		s.backlog.end()
	}
	return nil
}

// endTablesAfter makes new tables end around what is cleared. A flush would otherwise put a
// deletion into one table with all recent changes, and to compact that table is to rewrite the
// whole state. If there are too many spans, neighbours share a table, but never with records.
func (s *diskState) endTablesAfter(spans []fsm.Span) {
	responses := fsm.ResponseKeys()
	ends := [][]byte{responses.From, responses.To}
	step := 1 + (len(spans)-1)/mostTableEnds
	for i := step - 1; i < len(spans); i += step {
		if end, expired := fsm.ExpiringLater(spans[i].To, tableEndsAfter); expired {
			ends = append(ends, end)
		} else if len(spans) <= mostTableEnds/2 {
			ends = append(ends, spans[i].From, spans[i].To)
		}
	}
	slices.SortFunc(ends, bytes.Compare)
	s.tableEnds.Store(&ends)
}

// endOfTable is a pebble.SpanPolicyFunc: it says where a table that begins with first ends.
func (s *diskState) endOfTable(first []byte) (_ pebble.SpanPolicy, end []byte, _ error) {
	if ends := s.tableEnds.Load(); ends != nil {
		if i := slices.IndexFunc(*ends, func(e []byte) bool { return bytes.Compare(first, e) < 0 }); i >= 0 {
			end = (*ends)[i]
		}
	}
	return pebble.SpanPolicy{}, end, nil
}

// awaitViews waits until the views that exist now are released.
func (s *diskState) awaitViews(ctx context.Context) error {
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

// clearAgain repeats the deletion of a span that is still empty. For the sake of a view,
// the first one may have reached the lowest level together with what it hides, and
// pebble rewrites a file there only if something comes from above.
func (s *diskState) clearAgain(span fsm.Span) {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	s.write()
	empty := true
	scan(s, s.db, span, func(_, _ []byte) bool { empty = false; return false })
	if empty {
		s.must(s.db.DeleteRange(span.From, span.To, pebble.NoSync))
	}
}

// purged removes the note of a span, unless the span has grown since.
func (s *diskState) purged(span fsm.Span) {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	if to, _ := get(s, s.db, purgeKey(span), nil); bytes.Equal(to, span.To) {
		s.must(s.db.Delete(purgeKey(span), pebble.NoSync))
	}
}

func (s *diskState) rewrite(ctx context.Context, span fsm.Span) error {
	if err := s.files.room(upkeepRoom); err != nil {
		return err
	}
	s.drain()
	ctx, stop := s.files.compactions.untilGivenUp(ctx)
	defer stop()
	err := s.db.Compact(ctx, span.From, span.To, false)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// compactStep returns how many bytes of the lowest level compact takes at a time. Each step
// may flush, and compact the levels above.
func (s *diskState) compactStep() uint64 {
	step := uint64(s.levels.base / 2)
	if disk, err := s.files.GetDiskUsage(s.files.dir); err == nil {
		step = min(step, disk.AvailBytes/8)
	}
	return step
}

// compact goes by the files of the lowest level. All at once would need room for a second
// copy of the state.
func (s *diskState) compact(ctx context.Context) error {
	if err := s.awaitViews(ctx); err != nil {
		return err
	}
	defer s.pacer.hurry()() // purges wait for it, and so may a full disk
	levels, err := s.db.SSTables()
	if err != nil {
		return err
	}
	from := []byte{0}
	var size uint64
	for _, table := range levels[len(levels)-1] {
		size += table.Size
		if to := table.Largest.UserKey; size >= s.compactStep() && bytes.Compare(from, to) < 0 {
			size = 0
			if err := s.rewrite(ctx, fsm.Span{From: from, To: to}); err != nil {
				return err
			}
			from = append(bytes.Clone(to), 0) // pebble includes the end
		}
	}
	return s.rewrite(ctx, fsm.Span{From: from, To: []byte{0xff}})
}
