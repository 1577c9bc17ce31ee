package archive

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/sleep"
)

// segmentWriter copies the log into segments. See Writer.
type segmentWriter struct {
	sharedWriterDeps
	bookmark segmentBookmark
	encoder  segmentEncoder

	owner   Owner
	end     logPosition // of the last segment; zero until the node has a position
	phase   float64     // Position.Phase
	pending *segmentAwaitingUpload

	idleUpTo uint64    // no entry after end and up to this one decides anything
	wroteAt  time.Time // of the last segment
}

// segmentAwaitingUpload is sent again and again, until the target has confirmed it.
type segmentAwaitingUpload struct {
	name   Name
	object []byte
	seen   time.Time // when the node had nothing later
}

func (w *segmentWriter) run(ctx context.Context) {
	for {
		err := w.archiveNewEntries(ctx, idleSegmentEvery)
		if ctx.Err() != nil {
			return
		}
		w.progress.recordJobResult(jobSegments, err)
		if w.bookmark.isSaveDue() {
			w.saveBookmark()
		}
		if sleep.For(ctx, w.timeUntilNextWrite()) != nil {
			return
		}
	}
}

// timeUntilNextWrite returns the time until this node's moment in the next second.
func (w *segmentWriter) timeUntilNextWrite() time.Duration {
	if w.end.index == 0 {
		return segmentEvery / 10 // a new node should get its base at once
	}
	offset := time.Duration(w.phase * float64(segmentEvery))
	return segmentEvery - (time.Duration(time.Now().UnixNano())-offset)%segmentEvery
}

// archiveNewEntries archives the entries that the node has applied so far. If none of them decides
// anything, they wait until the last segment is as old as maxIdleWait.
func (w *segmentWriter) archiveNewEntries(ctx context.Context, maxIdleWait time.Duration) error {
	seen := time.Now()
	p, ok := w.source.Position()
	w.progress.setNodeBehind(!ok || p.Behind)
	if !ok {
		return nil
	}

	w.owner, w.phase = p.Owner, p.Phase
	if w.end.index == 0 {
		w.resumeFromBookmark(p)
	}

	mayWait := time.Since(w.wroteAt) < maxIdleWait || w.end.index >= p.Index
	if w.pending == nil && mayWait && w.hasOnlyTicksToArchive(p) {
		w.progress.recordIdleUpTo(w.idleUpTo, seen)
		return nil
	}

	for w.pending != nil || w.end.index < min(p.Index, p.Committed) {
		if err := w.writeNextSegment(ctx, p, seen); err != nil {
			return err
		}
		w.progress.recordJobResult(jobSegments, nil) // a backlog can take long
		if w.bookmark.isSaveDue() {
			w.saveBookmark()
		}
	}
	return nil
}

// hasOnlyTicksToArchive reports whether the entries that are not archived yet decide nothing.
func (w *segmentWriter) hasOnlyTicksToArchive(p Position) bool {
	for w.idleUpTo = max(w.idleUpTo, w.end.index); w.idleUpTo < p.Index; w.idleUpTo++ {
		var l raft.Log
		if w.idleUpTo >= p.Committed || w.source.Entry(w.idleUpTo+1, &l) != nil || isNonTickCommand(&l) {
			return false
		}
	}
	return true
}

// isNonTickCommand reports whether an entry has a command other than a tick. The probes and checks of
// an idle cluster are only ticks.
func isNonTickCommand(l *raft.Log) bool {
	const longestTick = 128 // bytes; it spares the decoding of large entries
	if l.Type != raft.LogCommand {
		return false
	}
	if len(l.Data) > longestTick {
		return true
	}
	e, err := fsm.DecodeEntry(l.Data)
	return err != nil || slices.ContainsFunc(e.Commands, func(c *fsm.Command) bool { return c.GetOp() != fsmpb.Op_OP_TICK })
}

// resumeFromBookmark begins the first run of this process.
func (w *segmentWriter) resumeFromBookmark(p Position) {
	end, ok := w.bookmark.positionFor(p.Owner)
	// A state is never far behind its log. So if neither has the bookmark's entry, it is wrong.
	if ok && end.index > p.Index {
		ok = w.source.Entry(end.index, &raft.Log{}) == nil
	}
	if !ok {
		end = logPosition{p.Index, p.Time}
	}
	w.startSegmentsAfter(end)
}

func (w *segmentWriter) startSegmentsAfter(from logPosition) {
	w.end, w.wroteAt = from, time.Now()
	w.progress.beginContiguousSegments(from)
	w.saveBookmark()
}

// writeNextSegment writes one segment, or passes over a gap in the log.
func (w *segmentWriter) writeNextSegment(ctx context.Context, p Position, seen time.Time) error {
	if w.pending == nil {
		s, err := w.buildNextSegment(p)
		if errors.Is(err, raft.ErrLogNotFound) {
			w.log.Warn("the log no longer has the entries that the archive lacks: a new base follows",
				"from", w.end.index+1, "to", p.Index)
			w.startSegmentsAfter(logPosition{p.Index, p.Time})
			return nil
		}
		if err != nil {
			return err
		}

		w.pending = &segmentAwaitingUpload{s.Name(), w.encoder.encode(s), seen.Add(-p.Time.Sub(s.Time))}
		w.progress.recordSegmentUploadStart()
		if slices.ContainsFunc(s.Entries, func(l raft.Log) bool { return isNonTickCommand(&l) }) {
			w.progress.recordSegmentWithDecisions(w.pending.name.Last)
		}
	}

	if w.sharesDataDiskLowOnSpace(ctx) {
		return errDataDiskLow
	}
	s := w.pending
	if err := w.putObject(ctx, s.name, bytes.NewReader(s.object), int64(len(s.object))); err != nil {
		w.encoder.object = nil // a call that was given up may still read it
		return err
	}

	w.end, w.pending, w.wroteAt = logPosition{s.name.Last, s.name.Time}, nil, time.Now()
	w.progress.recordSegmentWritten(w.end, s.seen)
	return nil
}

// buildNextSegment reads the entries of the next segment.
func (w *segmentWriter) buildNextSegment(p Position) (*Segment, error) {
	s := &Segment{Owner: p.Owner, Time: w.end.time}
	size := 0
	for index := w.end.index + 1; index <= min(p.Index, p.Committed); index++ {
		var l raft.Log
		if err := w.source.Entry(index, &l); err != nil {
			return nil, err
		}
		size += len(l.Data) + entryOverhead
		if size > maxSegmentBytes && len(s.Entries) > 0 {
			break
		}
		s.Entries = append(s.Entries, l)
	}

	if s.Name().Last == p.Index {
		s.Time, s.StateHash = p.Time, p.StateHash
		return s, nil
	}

	for _, l := range slices.Backward(s.Entries) {
		if at, ok := EntryTime(&l); ok {
			s.Time = max(s.Time, at)
			break
		}
	}
	return s, nil
}

func (w *segmentWriter) saveBookmark() {
	if w.end.index == 0 {
		return
	}
	if err := w.bookmark.save(w.owner, w.end); err != nil {
		w.log.Warn("the bookmark of the archive cannot be written", "error", err)
	}
}
