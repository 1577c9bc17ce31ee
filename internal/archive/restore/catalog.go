// Package restore reads an archive. It finds out how far a restore reaches, checks the objects,
// and rebuilds a state from a base and the segments after it. It never writes to the archive.
package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/target"
)

// Point is a position in a cluster's log: an entry, and the log time after it.
type Point struct {
	Index uint64
	Time  fsm.Time
}

func logPointAtObjectEnd(n archive.Name) Point { return Point{n.Last, n.Time} }

func (p Point) String() string {
	return fmt.Sprintf("index %d, log time %s", p.Index, idem.Timestamp(p.Time.Std()))
}

// Cluster is what the nodes of one cluster have archived, as far as a listing tells.
type Cluster struct {
	ID  string
	End Point // the last entry that any object names
	// Written is when the last object with that entry was stored, by the target's clock.
	Written time.Time

	from      target.Target
	instances map[string]*nodeInstanceObjects
	bases     []archive.Name  // newest first
	segments  []archive.Name  // by their first entries
	partial   *partialListing // nil after Scan, which lists everything
}

// unknownSize stands for the size of a file in cold storage. Only a read shows whether it was thawed.
const unknownSize = -1

// nodeInstanceObjects is the part of one data directory.
type nodeInstanceObjects struct {
	owner archive.Owner
	files map[string]int64 // their sizes, by their hashes
	bytes int64
	end   Point

	lastSegmentFirst uint64 // the first entry of the segment that begins last
}

// Scan lists an archive, and returns its clusters. The one that ends last comes first.
func Scan(ctx context.Context, from target.Target) ([]*Cluster, error) {
	byID := map[string]*Cluster{}
	err := listObjects(ctx, from, "", func(name archive.Name, o target.Object) {
		c := byID[name.ClusterID]
		if c == nil {
			c = &Cluster{ID: name.ClusterID, from: from, instances: map[string]*nodeInstanceObjects{}}
			byID[c.ID] = c
		}
		c.addObject(name, o)
	})
	if err != nil {
		return nil, err
	}
	clusters := slices.SortedFunc(maps.Values(byID), compareClustersNewestFirst)
	for _, c := range clusters {
		c.sortBasesAndSegments()
		if err := c.relistMissingSegments(ctx); err != nil {
			return nil, err
		}
	}
	return clusters, nil
}

func compareClustersNewestFirst(a, b *Cluster) int {
	return cmp.Or(cmp.Compare(b.End.Time, a.End.Time), cmp.Compare(a.ID, b.ID))
}

// listObjects calls each for the objects that a node may have written.
func listObjects(ctx context.Context, from target.Target, prefix string, each func(archive.Name, target.Object)) error {
	err := from.List(ctx, prefix, func(o target.Object) error {
		if name, ok := archive.ParseName(o.Name); ok {
			each(name, o)
		}
		return nil
	})
	if err != nil {
		return wrapArchiveUnreadableError(err)
	}
	return nil
}

func (c *Cluster) addObject(name archive.Name, o target.Object) {
	in := c.instances[name.Instance]
	if in == nil {
		in = &nodeInstanceObjects{owner: name.Owner, files: map[string]int64{}}
		c.instances[name.Instance] = in
	}
	in.bytes += o.Size

	name.Owner = in.owner // with the constants below, a name keeps no text of its own
	switch name.Kind {
	case archive.KindFile:
		in.files[name.SHA256] = o.Size
		if o.Cold {
			in.files[name.SHA256] = unknownSize
		}
		return
	case archive.KindBase:
		name.Kind = archive.KindBase
		c.bases = append(c.bases, name)
	case archive.KindSegment:
		name.Kind = archive.KindSegment
		c.segments = append(c.segments, name)
		in.lastSegmentFirst = max(in.lastSegmentFirst, name.First)
	}

	if name.Last >= in.end.Index {
		in.end = logPointAtObjectEnd(name)
	}
	if name.Last > c.End.Index || name.Last == c.End.Index && o.Modified.After(c.Written) {
		c.Written = o.Modified
	}
	if name.Last >= c.End.Index {
		c.End = logPointAtObjectEnd(name)
	}
}

func (c *Cluster) sortBasesAndSegments() {
	slices.SortFunc(c.bases, func(a, b archive.Name) int {
		return cmp.Or(cmp.Compare(b.Last, a.Last), cmp.Compare(a.Instance, b.Instance))
	})
	slices.SortFunc(c.segments, func(a, b archive.Name) int {
		return cmp.Or(cmp.Compare(a.First, b.First), cmp.Compare(a.Last, b.Last), cmp.Compare(a.Instance, b.Instance))
	})
}

// relistMissingSegments lists a cluster again if it has gaps. A listing of an archive that is being
// written may miss a segment, and yet have the next.
func (c *Cluster) relistMissingSegments(ctx context.Context) error {
	gaps := c.Gaps()
	if len(gaps) == 0 {
		return nil
	}
	err := listObjects(ctx, c.from, c.ID+"/", func(name archive.Name, o target.Object) {
		inside := func(g Gap) bool { return name.First <= g.Last && name.Last >= g.First }
		if name.Kind == archive.KindSegment && slices.ContainsFunc(gaps, inside) {
			c.addObject(name, o)
		}
	})
	c.sortBasesAndSegments()
	return err
}

// HasGrown reports whether a node has written a segment with further entries since the scan. It lists only
// from the last known segment of each node on. An archive that cannot be read has not grown.
func (c *Cluster) HasGrown(ctx context.Context) (grown bool) {
	for _, in := range c.instances {
		prefix := in.owner.Prefix(archive.KindSegment)
		_ = target.ListAfter(ctx, c.from, prefix, fmt.Sprintf("%s%020d", prefix, in.lastSegmentFirst), func(o target.Object) error {
			name, ok := archive.ParseName(o.Name)
			grown = grown || ok && name.Last > in.end.Index
			return nil
		})
	}
	return grown
}

// Gap is a run of entries that no segment has.
type Gap struct{ First, Last uint64 }

// Gaps returns those between the oldest base, or ListedAfter, and the end. One before the newest
// base only limits --until.
func (c *Cluster) Gaps() (gaps []Gap) {
	if len(c.bases) == 0 {
		return nil
	}
	reached := max(c.bases[len(c.bases)-1].Last, c.ListedAfter())
	for _, s := range c.segments {
		if s.First > reached+1 {
			gaps = append(gaps, Gap{reached + 1, s.First - 1})
		}
		reached = max(reached, s.Last)
	}
	if reached < c.End.Index {
		gaps = append(gaps, Gap{reached + 1, c.End.Index})
	}
	return gaps
}

// AnyCluster returns the id of a cluster that has an object in the archive, or "" if
// there is none. It ends the listing as soon as it knows.
func AnyCluster(ctx context.Context, from target.Target) (id string, err error) {
	found := errors.New("found")
	err = from.List(ctx, "", func(o target.Object) error {
		if name, ok := archive.ParseName(o.Name); ok {
			id = name.ClusterID
			return found
		}
		return nil
	})
	if id != "" {
		return id, nil
	}
	return "", err
}
