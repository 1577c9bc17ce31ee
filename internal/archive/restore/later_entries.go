package restore

import (
	"context"
	"errors"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/archive"
)

// ErrEnoughRead ends ReadAfter without an error, if its visitor returns it.
var ErrEnoughRead = errors.New("no further entry is needed")

// EntryVisitor is called with an entry of the log, which is empty if it is raft's own. The next call
// overwrites its commands.
type EntryVisitor func(index uint64, e *fsm.Entry) error

// ReadAfter calls visit with each readable entry after a point, up to the end of the archive, and returns the
// entries that it had to pass over. No fault of the archive is an error. With onRetry, it waits a few rounds for
// an archive that fails.
func (c *Cluster) ReadAfter(ctx context.Context, from Point, onRetry RetryNotifier, visit EntryVisitor) ([]Gap, error) {
	r := laterEntryReader{objectReader: newObjectReader(c), visit: visit, at: from.Index}
	r.OnRetry = onRetry
	err := c.ensureSegmentsListedAfter(ctx, from.Index)
	if err == nil {
		err = r.run(ctx)
	}

	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case !errors.Is(err, ErrEnoughRead):
		r.passOver(c.End.Index)
	}
	return r.gaps, nil
}

type laterEntryReader struct {
	*objectReader
	visit   EntryVisitor
	decoder fsm.EntryDecoder
	at      uint64 // the last entry that was read or passed over
	gaps    []Gap
}

func (r *laterEntryReader) run(ctx context.Context) error {
	for failedRounds := 0; r.at < r.End.Index; {
		route := r.findSegmentChain(Point{Index: r.at}, archive.Owner{}, Until{}, r.hasNoKnownFault)
		if len(route.segments) > 0 {
			err := fetchConcurrentlyInOrder(ctx, route.segments, segmentsAtOnce, r.readSegment, r.visitSegment)
			if ignoreObjectFault(err) != nil {
				return err
			}
			continue
		}

		fault := r.findRetryableFault(archive.KindSegment)
		switch {
		case fault == nil:
			r.passOver(r.gapAfter(r.at, r.hasNoKnownFault).Last)
		case failedRounds == maxFailedRounds:
			r.OnRetry = nil // from here on, maxUnreadable ends the work
		default:
			failedRounds++
			if err := r.waitAndClearRetryableFaults(ctx, fault); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *laterEntryReader) visitSegment(_ archive.Name, s *archive.Segment, err error) error {
	if err != nil {
		return err
	}
	for _, l := range s.Entries {
		if l.Index <= r.at {
			continue
		}
		e := &fsm.Entry{}
		if l.Type == raft.LogCommand {
			if e, err = r.decoder.Decode(l.Data); err != nil {
				r.passOver(l.Index)
				continue
			}
		}
		r.at = l.Index
		if err := r.visit(l.Index, e); err != nil {
			return err
		}
	}
	return nil
}

// passOver gives up the entries up to last.
func (r *laterEntryReader) passOver(last uint64) {
	switch n := len(r.gaps); {
	case last <= r.at:
		return
	case n > 0 && r.gaps[n-1].Last == r.at:
		r.gaps[n-1].Last = last
	default:
		r.gaps = append(r.gaps, Gap{r.at + 1, last})
	}
	r.at = last
}

// Reach returns how far a restore of the cluster would come, as far as the listing and the lists of its bases
// tell. It is zero if there is no whole base.
func (c *Cluster) Reach(ctx context.Context) (Point, error) {
	return newObjectReader(c).restorablePointWithoutInstance(ctx, "")
}
