package restore

import (
	"errors"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/archive"
)

// Until is the last entry that a restore includes, by its index or by log time. The zero
// value stands for the end of the archive.
type Until struct {
	Index uint64
	Time  fsm.Time
}

// ParseUntil reads an index, or a time in the form of RFC 3339.
func ParseUntil(text string) (Until, error) {
	if index, err := strconv.ParseUint(text, 10, 63); err == nil && index > 0 {
		return Until{Index: index}, nil
	}
	if at, err := time.Parse(time.RFC3339, text); err == nil && at.Unix() > 0 {
		return Until{Time: fsm.Time(at.UnixMicro())}, nil
	}
	return Until{}, errors.New("use an index, or a time with its zone as in 2026-12-17T13:00:00Z")
}

func (u Until) String() string {
	if u.Time != 0 {
		return idem.Timestamp(u.Time.Std())
	}
	return "index " + strconv.FormatUint(u.Index, 10)
}

// includes reports whether a restore includes everything up to p.
func (u Until) includes(p Point) bool {
	return (u.Index == 0 || p.Index <= u.Index) && (u.Time == 0 || p.Time <= u.Time)
}

// lastIndex returns the highest index that a restore may include.
func (u Until) lastIndex() uint64 {
	if u.Index == 0 {
		return math.MaxUint64
	}
	return u.Index
}

// segmentChain is the segments that lead on from a point, without a gap.
type segmentChain struct {
	segments []archive.Name
	reach    Point // the end of the last of them
	complete bool  // they lead to the target
}

// findSegmentChain finds the segments from a point to until, among those that usable accepts. It stays with
// one owner for as long as that has the next entry, and begins with owner.
func (c *Cluster) findSegmentChain(from Point, owner archive.Owner, until Until, usable func(archive.Name) bool) segmentChain {
	r := segmentChain{reach: from}
	rest := c.segments
	var open []archive.Name // they have the next entry
	for {
		if r.reach.Index >= min(c.End.Index, until.lastIndex()) || !until.includes(r.reach) {
			r.complete = true
			return r
		}

		open = slices.DeleteFunc(open, func(s archive.Name) bool { return s.Last <= r.reach.Index })
		for ; len(rest) > 0 && rest[0].First <= r.reach.Index+1; rest = rest[1:] {
			if rest[0].Last > r.reach.Index && usable(rest[0]) {
				open = append(open, rest[0])
			}
		}
		if len(open) == 0 {
			return r
		}

		best := open[0]
		for _, s := range open[1:] {
			same, bestSame := s.Owner == owner, best.Owner == owner
			if same && !bestSame || same == bestSame && s.Last > best.Last {
				best = s
			}
		}
		r.segments = append(r.segments, best)
		r.reach, owner = logPointAtObjectEnd(best), best.Owner
	}
}

// gapAfter returns the entries after index up to the next usable segment, or to the end.
func (c *Cluster) gapAfter(index uint64, usable func(archive.Name) bool) Gap {
	for _, s := range c.segments {
		if s.First > index+1 && usable(s) {
			return Gap{index + 1, s.First - 1}
		}
	}
	return Gap{index + 1, c.End.Index}
}
