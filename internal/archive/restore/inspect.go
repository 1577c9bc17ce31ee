package restore

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"time"

	"github.com/onced/onced/internal/archive"
)

// inactiveAfter is how far a part of the archive must be behind the rest to count as inactive.
const inactiveAfter = time.Hour

// Overview describes the archive of one cluster. It is based on the listing and a few lists, so it
// does not know of damage inside a file or a segment.
type Overview struct {
	ClusterID string
	Earliest  Point // the oldest whole base; zero if there is none
	Reach     Point // of a restore
	End       Point // beyond Reach if a gap comes before it
	Gaps      []Gap
	Faults    []*Fault
	Instances []Instance
	Bytes     int64
	Inactive  bool // it ended before another cluster began, or long before another's end

	ListedAfter uint64 // if not 0, gaps, counts and sizes leave out segments before this index
}

// Instance describes what one data directory has archived.
type Instance struct {
	ID              string
	NodeID          string // "" without a readable list
	Bases, Segments int
	Bytes           int64
	End             Point
	Inactive        bool // its node has a newer instance, or it ended long before the others
	Needed          bool // only if Left: without it, a restore would end earlier
}

// Inspect returns an overview of each of the clusters that Scan has returned.
func Inspect(ctx context.Context, clusters []*Cluster) ([]Overview, error) {
	var all []Overview
	for _, c := range clusters {
		o, err := newObjectReader(c).buildOverview(ctx)
		if err != nil {
			return nil, err
		}
		all = append(all, o)
	}
	for i := range all {
		end := all[i].End.Time
		all[i].Inactive = slices.ContainsFunc(all, func(other Overview) bool {
			return end < other.Earliest.Time || end.Add(inactiveAfter) < other.End.Time
		})
	}
	return all, nil
}

func (r *objectReader) buildOverview(ctx context.Context) (o Overview, err error) {
	o = Overview{ClusterID: r.ID, End: r.End}
	if o.Reach, err = r.restorablePointWithoutInstance(ctx, ""); err != nil {
		return o, err
	}
	o.Gaps, o.ListedAfter = r.Gaps(), r.ListedAfter()

	oldest, err := r.firstCompleteBase(ctx, slices.Backward(r.bases), "")
	if err != nil {
		return o, err
	}
	o.Earliest = logPointAtObjectEnd(oldest)

	for _, in := range r.instances {
		described, err := r.summarizeNodeInstance(ctx, in)
		if err != nil {
			return o, err
		}
		o.Instances = append(o.Instances, described)
		o.Bytes += described.Bytes
	}
	slices.SortFunc(o.Instances, func(a, b Instance) int {
		return cmp.Or(cmp.Compare(a.NodeID, b.NodeID), cmp.Compare(a.End.Index, b.End.Index), cmp.Compare(a.ID, b.ID))
	})

	for i := range o.Instances {
		in := &o.Instances[i]
		in.Inactive = slices.ContainsFunc(o.Instances, func(other Instance) bool {
			replaced := in.NodeID != "" && other.NodeID == in.NodeID && other.End.Index > in.End.Index
			return replaced || in.End.Time.Add(inactiveAfter) < other.End.Time && in.Bases+in.Segments > 0
		})
		if !in.Inactive {
			continue
		}
		reach, err := r.restorablePointWithoutInstance(ctx, in.ID)
		if err != nil {
			return o, err
		}
		in.Needed = reach.Index < o.Reach.Index
	}

	o.Faults = r.allFaults()
	return o, nil
}

// restorablePointWithoutInstance returns how far a restore would come without the objects of an instance, which may be "".
func (r *objectReader) restorablePointWithoutInstance(ctx context.Context, instance string) (Point, error) {
	base, err := r.firstCompleteBase(ctx, slices.All(r.bases), instance)
	if err != nil || base == (archive.Name{}) {
		return Point{}, err
	}
	if err := r.ensureSegmentsListedAfter(ctx, base.Last); err != nil {
		return Point{}, err
	}
	others := func(s archive.Name) bool { return s.Instance != instance }
	return r.findSegmentChain(logPointAtObjectEnd(base), base.Owner, Until{}, others).reach, nil
}

// firstCompleteBase returns the first whole base that is not of that instance, or the zero name.
func (r *objectReader) firstCompleteBase(
	ctx context.Context, bases iter.Seq2[int, archive.Name], except string,
) (archive.Name, error) {
	for _, name := range bases {
		if name.Instance == except {
			continue
		}
		if _, err := r.readCompleteBase(ctx, name); !isObjectFault(err) {
			return name, err
		}
	}
	return archive.Name{}, nil
}

func (r *objectReader) summarizeNodeInstance(ctx context.Context, in *nodeInstanceObjects) (Instance, error) {
	d := Instance{ID: in.owner.Instance, Bytes: in.bytes, End: in.end}
	for _, s := range r.segments {
		if s.Owner == in.owner {
			d.Segments++
		}
	}
	for _, name := range r.bases {
		if name.Owner != in.owner {
			continue
		}
		d.Bases++
		if d.NodeID != "" {
			continue
		}
		b, err := r.readBaseFileList(ctx, name)
		if err == nil {
			d.NodeID = b.NodeID
		} else if !isObjectFault(err) {
			return d, err
		}
	}
	return d, nil
}
