package storage

import (
	"bytes"
	"context"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/onced/onced/fsm"
)

// A forget deletes records one by one, among others that stay. Each deletion takes space until a compaction
// brings it to its record, which pebble does late, and on a quiet node never. So the span of each step is
// recorded under this byte and the span's beginning, until it is compacted.
const kindForgotten = 0x02

// maxBytesOfForgetStep is what the deletions of one step can take: 1,000 keys of 256 bytes.
const maxBytesOfForgetStep = 256 << 10

func forgottenSpanKey(from []byte) []byte { return append([]byte{kindForgotten}, from...) }

// MarkForgotten implements fsm.ForgettingEngine.
func (s *diskState) MarkForgotten(span fsm.Span) {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	s.commitWriteBufferLocked()
	s.haltOnError(s.db.Set(forgottenSpanKey(span.From), span.To, pebble.NoSync))
}

// forgottenSpans returns the first spans that wait for their compaction.
func (s *diskState) forgottenSpans() (spans []fsm.Span) {
	scanSpan(s, s.db, fsm.Span{From: []byte{kindForgotten}, To: []byte{kindForgotten + 1}}, func(key, to []byte) bool {
		spans = append(spans, fsm.Span{From: bytes.Clone(key[1:]), To: bytes.Clone(to)})
		return len(spans) < maxSpansPerPurge
	})
	return spans
}

// HasSpaceToForget reports whether the disk can take the deletions of one more step of a forget. Those that wait for
// their compaction must leave it half of the space, or a forget would fill the disk that it is meant to free.
func (s *States) HasSpaceToForget(space Space) bool {
	var waiting uint64
	_ = s.withDiskState(func(d *diskState) error {
		waiting = uint64(len(d.forgottenSpans())) * maxBytesOfForgetStep
		return nil
	})
	return waiting == 0 || space.Free >= minFreeForMaintenance+2*waiting
}

// CompactForgotten frees the space of forgotten keys, and reports whether there were any. It begins
// no further compaction after atMost, and leaves the rest to the next call.
func (s *States) CompactForgotten(ctx context.Context, atMost time.Duration) (found bool, err error) {
	err = s.withDiskState(func(d *diskState) error {
		spans := d.forgottenSpans()
		if found = len(spans) > 0; !found {
			return nil
		}
		return d.compactForgotten(ctx, spans, atMost)
	})
	return found, err
}

func (s *diskState) compactForgotten(ctx context.Context, spans []fsm.Span, atMost time.Duration) error {
	if err := s.waitUntilViewsReleased(ctx); err != nil {
		return err
	}
	defer s.pacer.suspendPacing()() // as in compactAll

	for began := time.Now(); len(spans) > 0 && time.Since(began) < atMost; {
		step, n := s.joinSpansForOneCompaction(spans)
		if err := s.compactSpan(ctx, step); err != nil {
			return err
		}
		for _, span := range spans[:n] {
			s.haltOnError(s.db.Delete(forgottenSpanKey(span.From), pebble.NoSync))
		}
		spans = spans[n:]
	}
	return nil
}

// joinSpansForOneCompaction returns a span over the first n, which is no larger than a step of compactAll
// unless n is 1.
func (s *diskState) joinSpansForOneCompaction(spans []fsm.Span) (joined fsm.Span, n int) {
	joined, most := spans[0], s.compactAllStepBytes()
	for n = 1; n < len(spans); n++ {
		if bytes.Compare(spans[n].To, joined.To) <= 0 {
			continue
		}
		if size, err := s.db.EstimateDiskUsage(joined.From, spans[n].To); err != nil || size > most {
			break
		}
		joined.To = spans[n].To
	}
	return joined, n
}
