package restore

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/target"
)

// instancesAtOnce is how many instances are listed concurrently.
const instancesAtOnce = 8

// ScanNewest is Scan for questions about the end of an archive. Of many segments it lists only
// those after each cluster's newest base, so its time does not grow with --archive-keep.
func ScanNewest(ctx context.Context, from target.Target) ([]*Cluster, error) {
	ids, err := target.Folders(ctx, from, "")
	if err != nil {
		return nil, wrapArchiveUnreadableError(err)
	}
	ids = slices.DeleteFunc(ids, func(id string) bool { return !isClusterID(id) })
	var clusters []*Cluster
	scan := func(ctx context.Context, id string) (*Cluster, error) { return scanClusterNewestObjects(ctx, from, id) }
	err = fetchConcurrentlyInOrder(ctx, ids, instancesAtOnce, scan, func(_ string, c *Cluster, err error) error {
		if err == nil && len(c.instances) > 0 {
			clusters = append(clusters, c)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	slices.SortFunc(clusters, compareClustersNewestFirst)
	return clusters, nil
}

// isClusterID tells a cluster's folder from others, which may be large.
func isClusterID(folder string) bool { return strings.Trim(folder, "0123456789abcdef") == "" }

func scanClusterNewestObjects(ctx context.Context, from target.Target, id string) (*Cluster, error) {
	instances, err := target.Folders(ctx, from, id+"/")
	if err != nil {
		return nil, wrapArchiveUnreadableError(err)
	}

	c := &Cluster{ID: id, from: from, instances: map[string]*nodeInstanceObjects{}}
	c.partial = &partialListing{listed: map[archive.Name]bool{}}
	var prefixes []string
	for _, instance := range instances {
		owner := archive.Owner{ClusterID: id, Instance: instance}
		c.partial.owners = append(c.partial.owners, owner)
		prefixes = append(prefixes, owner.Prefix(archive.KindBase), owner.Prefix(archive.KindFile))
	}

	listOne := func(ctx context.Context, prefix string) (found []archive.ListedObject, err error) {
		err = listObjects(ctx, from, prefix, func(name archive.Name, o target.Object) {
			found = append(found, archive.ListedObject{Name: name, Object: o})
		})
		return found, err
	}
	err = fetchConcurrentlyInOrder(ctx, prefixes, instancesAtOnce, listOne,
		func(_ string, found []archive.ListedObject, err error) error {
			c.addObjectsIfNew(found)
			return err
		})
	if err != nil {
		return nil, err
	}

	newest := c.End.Index // only bases have counted so far
	if err := c.listSegmentsAfter(ctx, newest); err != nil || len(c.Gaps()) == 0 {
		return c, err
	}
	return c, c.listSegmentsAfter(ctx, newest) // as relistMissingSegments does
}

// partialListing records what ScanNewest has listed of a cluster.
type partialListing struct {
	owners []archive.Owner
	listed map[archive.Name]bool
	after  uint64 // every segment that ends after this entry is listed
}

// ListedAfter returns the index before which segments were left out of the listing, or 0.
func (c *Cluster) ListedAfter() uint64 {
	if c.partial == nil {
		return 0
	}
	return c.partial.after
}

// ensureSegmentsListedAfter lists the segments after an index, if they were left out.
func (c *Cluster) ensureSegmentsListedAfter(ctx context.Context, index uint64) error {
	if index >= c.ListedAfter() {
		return nil
	}
	return c.listSegmentsAfter(ctx, index)
}

func (c *Cluster) listSegmentsAfter(ctx context.Context, after uint64) error {
	type listing struct {
		found []archive.ListedObject
		all   bool
	}
	listOne := func(ctx context.Context, owner archive.Owner) (l listing, err error) {
		l.found, l.all, err = archive.SegmentsAfter(ctx, c.from, owner, after)
		return l, err
	}
	listedAfter := uint64(0)
	err := fetchConcurrentlyInOrder(ctx, c.partial.owners, instancesAtOnce, listOne,
		func(_ archive.Owner, l listing, err error) error {
			c.addObjectsIfNew(l.found)
			if !l.all {
				listedAfter = after
			}
			return err
		})
	c.sortBasesAndSegments()
	if err != nil {
		return wrapArchiveUnreadableError(err)
	}
	c.partial.after = listedAfter
	return nil
}

func (c *Cluster) addObjectsIfNew(found []archive.ListedObject) {
	for _, l := range found {
		if !c.partial.listed[l.Name] {
			c.partial.listed[l.Name] = true
			c.addObject(l.Name, l.Object)
		}
	}
}

func wrapArchiveUnreadableError(err error) error {
	return fmt.Errorf("the archive cannot be read: %w", err)
}
