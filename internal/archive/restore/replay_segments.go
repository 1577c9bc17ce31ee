package restore

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/archive"
)

// logReplayer applies the segments after one base.
type logReplayer struct {
	*Job
	to      Replica
	machine *fsm.Machine
	base    archive.Name

	at      Point // the last applied entry
	checked Point // the last at which the state had the archived hash
	used    int   // segments
}

var errTargetReached = errors.New("the next entry is after the target")

// run applies entries up to the target. At a segment that cannot be used it looks for another route.
func (r *logReplayer) run(ctx context.Context) error {
	owner := r.base.Owner
	for {
		route, err := r.segmentChainOrRefusal(ctx, r.at, owner)
		if err != nil {
			return err
		}

		total := int64(min(route.reach.Index, r.Until.lastIndex()) - r.base.Last)
		err = fetchConcurrentlyInOrder(ctx, route.segments, segmentsAtOnce, r.readSegment,
			func(name archive.Name, s *archive.Segment, err error) error {
				if err != nil {
					return err
				}
				owner = name.Owner
				err = r.applySegment(ctx, s)
				r.reportProgress(Replaying, int64(r.at.Index-r.base.Last), total)
				return err
			})
		if errors.Is(err, errTargetReached) {
			return nil
		}
		if !isObjectFault(err) {
			return err
		}
	}
}

func (r *logReplayer) applySegment(ctx context.Context, s *archive.Segment) error {
	r.used++
	whole := r.Until.includes(logPointAtObjectEnd(s.Name()))
	for i := range s.Entries {
		l := &s.Entries[i]
		switch {
		case l.Index <= r.at.Index:
			continue
		case ctx.Err() != nil:
			return ctx.Err()
		case !whole && r.isPastUntilPoint(l):
			return errTargetReached
		}

		if r.BeforeEntry != nil {
			r.BeforeEntry(l, r.machine)
		}
		if err := r.to.Apply(l); err != nil {
			return newRestoreLimitRefusal(r.at, fmt.Sprintf("%s: %v", s.Name(), err))
		}
		r.at = Point{l.Index, r.machine.Now()}
		if index, ours, theirs, differs := r.machine.Diverged(); differs {
			return r.newHashMismatchError(s, fmt.Sprintf("at index %d is %016x, and the leader had %016x", index, ours, theirs))
		}
	}

	switch hash := r.machine.StateHash(); s.StateHash {
	case 0:
	case hash:
		r.checked = r.at
	default:
		return r.newHashMismatchError(s, fmt.Sprintf("is %016x, and its node had %016x", hash, s.StateHash))
	}
	return nil
}

func (r *logReplayer) isPastUntilPoint(l *raft.Log) bool {
	at, _ := archive.EntryTime(l) // an entry without a time decides nothing
	return !r.Until.includes(Point{l.Index, at})
}

func (r *logReplayer) newHashMismatchError(s *archive.Segment, how string) error {
	return hashMismatchError{newRestoreLimitRefusal(r.checked,
		fmt.Sprintf("from %s on, with %s, the state hash %s", r.base, s.Name(), how))}
}
