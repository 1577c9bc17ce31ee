package server

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/restore"
	"github.com/onced/onced/internal/history"
)

// familyLookLimit is short, because Approve has waited for the same archive, and has warned if it is away.
const familyLookLimit = 3 * time.Second

// Forked implements cluster.ForkFinder. It warns of each relative whose decisions the data lacks.
func (l *Look) Forked(o cluster.Outline) (earliest time.Time) {
	family := l.Family
	if l.FromArchive == "" {
		family = l.ownFamily(o)
	}
	self := family.Get(o.ClusterID)
	self.Ancestors = o.Ancestors
	for _, id := range l.Copies {
		if !slices.ContainsFunc(family, func(c history.Cluster) bool { return c.ID == id }) {
			l.Warn(fmt.Sprintf("--copy %q changes nothing: the archive has no such cluster", id))
		}
	}
	for _, lack := range family.Lacks(self, l.Copies) {
		found := fmt.Sprintf("cluster %s has decided what this data lacks. Unless it is a drill or a test copy (then give --copy %[1]s), ", lack.ID)
		if lack.Since == 0 {
			l.Warn(found + "import all that ran since one of the two was restored. The archive does not say when that was; see: onced audit --action restore")
			continue
		}
		l.Warn(found + "import all that ran since the two have parted, at " + idem.Timestamp(lack.Since.Std()))
		if earliest.IsZero() || lack.Since.Std().Before(earliest) {
			earliest = lack.Since.Std()
		}
	}
	return earliest
}

// ownFamily returns the clusters in the node's archive, for data that comes from a backup or a disk.
func (l *Look) ownFamily(o cluster.Outline) history.Clusters {
	if l.Config.archive == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(l.Context, familyLookLimit)
	defer cancel()
	announced, err := archive.ReadFamily(ctx, l.Config.archive.Target)
	if err != nil || len(announced)+len(o.Ancestors) == 0 {
		return nil
	}
	ctx, cancel = context.WithTimeout(l.Context, archiveLookLimit)
	defer cancel()
	clusters, _ := restore.ScanNewest(ctx, l.Config.archive.Target)
	return restore.WithEnds(announced, clusters)
}
