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
)

// segmentWriter copies the log into segments. The log is its only queue: it holds one segment.
type segmentWriter struct {
	shared
	bookmark bookmark
	encoder  segmentEncoder

	owner   Owner
	end     point   // of the last segment; zero until the node has a position
	turn    float64 // Position.Turn
	pending *pendingSegment

	idleUpTo uint64    // no entry after end and up to this one decides anything
	wroteAt  time.Time // of the last segment
}

// pendingSegment is sent again and again, until the target has confirmed it.
type pendingSegment struct {
	name   Name
	object []byte
	seen   time.Time // when the node had nothing later
}

func (w *segmentWriter) run(ctx context.Context) {
	for {
		err := w.catchUp(ctx, idleSegmentEvery)
		if ctx.Err() != nil {
			return
		}
		w.ledger.report(jobSegments, err)
		if w.bookmark.due() {
			w.saveBookmark()
		}
		if sleep(ctx, w.untilTurn()) {
			return
		}
	}
}

// untilTurn returns the time until this node's moment in the next second.
func (w *segmentWriter) untilTurn() time.Duration {
	if w.end.index == 0 {
		return segmentEvery / 10 // a new node should get its base at once
	}
	turn := time.Duration(w.turn * float64(segmentEvery))
	return segmentEvery - (time.Duration(time.Now().UnixNano())-turn)%segmentEvery
}

// catchUp archives the entries that the node has applied so far. If none of them decides
// anything, they wait until the last segment is as old as patience.
func (w *segmentWriter) catchUp(ctx context.Context, patience time.Duration) error {
	seen := time.Now()
	p, ok := w.source.Position()
	w.ledger.setBehind(!ok || p.Behind)
	if !ok {
		return nil
	}
	w.owner, w.turn = p.Owner, p.Turn
	if w.end.index == 0 {
		w.resume(p)
	}
	mayWait := time.Since(w.wroteAt) < patience || w.end.index >= p.Index
	if w.pending == nil && mayWait && w.isIdle(p) {
		w.ledger.idle(w.idleUpTo, seen)
		return nil
	}
	for w.pending != nil || w.end.index < min(p.Index, p.Committed) {
		if err := w.writeNext(ctx, p, seen); err != nil {
			return err
		}
		w.ledger.report(jobSegments, nil) // a backlog can take long
		if w.bookmark.due() {
			w.saveBookmark()
		}
	}
	return nil
}

// isIdle reports whether the entries that are not archived yet decide nothing.
func (w *segmentWriter) isIdle(p Position) bool {
	for w.idleUpTo = max(w.idleUpTo, w.end.index); w.idleUpTo < p.Index; w.idleUpTo++ {
		var l raft.Log
		if w.idleUpTo >= p.Committed || w.source.Entry(w.idleUpTo+1, &l) != nil || decides(&l) {
			return false
		}
	}
	return true
}

// decides reports whether an entry does more than tell the time, as the probes and checks of an
// idle cluster do.
func decides(l *raft.Log) bool {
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

// resume begins the first run of this process.
func (w *segmentWriter) resume(p Position) {
	end, ok := w.bookmark.of(p.Owner)
	// A state is never far behind its log. So if neither has the bookmark's entry, it is wrong.
	if ok && end.index > p.Index {
		ok = w.source.Entry(end.index, &raft.Log{}) == nil
	}
	if !ok {
		end = point{p.Index, p.Time}
	}
	w.beginRun(end)
}

func (w *segmentWriter) beginRun(from point) {
	w.end, w.wroteAt = from, time.Now()
	w.ledger.beginRun(from)
	w.saveBookmark()
}

// writeNext writes one segment, or passes over a gap in the log.
func (w *segmentWriter) writeNext(ctx context.Context, p Position, seen time.Time) error {
	if w.pending == nil {
		s, err := w.collect(p)
		if errors.Is(err, raft.ErrLogNotFound) {
			w.log.Warn("the log no longer has the entries that the archive lacks: a new base follows", "from", w.end.index+1, "to", p.Index)
			w.beginRun(point{p.Index, p.Time})
			return nil
		}
		if err != nil {
			return err
		}
		w.pending = &pendingSegment{s.Name(), w.encoder.encode(s), seen.Add(-p.Time.Sub(s.Time))}
		w.ledger.sending()
		if slices.ContainsFunc(s.Entries, func(l raft.Log) bool { return decides(&l) }) {
			w.ledger.deciding(w.pending.name.Last)
		}
	}
	if w.crowdsData(ctx) {
		return errCrowds
	}
	s := w.pending
	if err := w.put(ctx, s.name, bytes.NewReader(s.object), int64(len(s.object))); err != nil {
		w.encoder.object = nil // a call that was given up may still read it
		return err
	}
	w.end, w.pending, w.wroteAt = point{s.name.Last, s.name.Time}, nil, time.Now()
	w.ledger.extendRun(w.end, s.seen)
	return nil
}

// collect reads the entries of the next segment.
func (w *segmentWriter) collect(p Position) (*Segment, error) {
	s := &Segment{Owner: p.Owner, Time: w.end.time}
	size := 0
	for index := w.end.index + 1; index <= min(p.Index, p.Committed); index++ {
		var l raft.Log
		if err := w.source.Entry(index, &l); err != nil {
			return nil, err
		}
		size += len(l.Data) + entryBytes
		if size > segmentBytes && len(s.Entries) > 0 {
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
