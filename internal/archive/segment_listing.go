package archive

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/onced/onced/internal/archive/target"
)

const (
	// maxOlderSegments fits on one page of a listing.
	maxOlderSegments = 900
	// minOlderSegments is more than the segments that a restart writes again. So the listing also has a
	// segment that begins before older ones, and overlaps them.
	minOlderSegments = 32
)

var errTooManyOlderSegments = errors.New("the listing begins too early")

// ListedObject is an object of a listing, with its parsed name.
type ListedObject struct {
	Name   Name
	Object target.Object
}

// SegmentsAfter lists the owner's segments that end after an index, and the last few before them.
// all reports that it has left none out.
//
// Two days of segments are 173 pages. They are sorted by their first entries, and the one that
// spans the index may begin far before it. So the start of the listing is found by bisection.
func SegmentsAfter(ctx context.Context, in target.Target, owner Owner, index uint64) (found []ListedObject, all bool, err error) {
	tooEarly, start, tooLate := uint64(0), uint64(0), min(index, math.MaxInt64)+1
	for {
		found, older, err := listSegmentsFrom(ctx, in, owner, start, index, maxOlderSegments)
		switch {
		case errors.Is(err, errTooManyOlderSegments):
			tooEarly = start
		case err != nil || start == 0 || older >= minOlderSegments:
			return found, start == 0, err
		default:
			tooLate = start
		}
		if tooLate-tooEarly <= 1 {
			found, _, err := listSegmentsFrom(ctx, in, owner, tooLate, index, math.MaxInt)
			return found, false, err
		}
		start = tooEarly + (tooLate-tooEarly)/2
	}
}

// listSegmentsFrom lists the segments that begin at first or later. It counts those that end by index,
// and gives up at more than most of them.
func listSegmentsFrom(
	ctx context.Context, in target.Target, owner Owner, first, index uint64, most int,
) (found []ListedObject, older int, err error) {
	prefix := owner.Prefix(KindSegment)
	err = target.ListAfter(ctx, in, prefix, fmt.Sprintf("%s%020d", prefix, first), func(o target.Object) error {
		name, ok := ParseName(o.Name)
		if !ok {
			return nil
		}
		found = append(found, ListedObject{name, o})
		if name.Last <= index {
			older++
		}
		if older > most {
			return errTooManyOlderSegments
		}
		return nil
	})
	return found, older, err
}
