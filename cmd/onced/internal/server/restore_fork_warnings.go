package server

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/onced/onced/cluster/reseed"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/restore"
	"github.com/onced/onced/internal/history"
	"github.com/onced/onced/internal/timeouts"
)

// familyReadTimeout is short, because Approve has waited for the same archive, and has warned if it
// is unreachable.
const familyReadTimeout = 3 * time.Second

// Forked implements reseed.ForkFinder. It warns of each related cluster whose decisions the data lacks.
func (r *RestoreChecker) Forked(o reseed.Outline) (earliest time.Time) {
	family := r.Family
	if r.FromArchive == "" {
		family = r.readArchivedClusterFamily(o)
	}
	self := family.Get(o.ClusterID)
	self.Ancestors = o.Ancestors
	for _, id := range r.Copies {
		if !slices.ContainsFunc(family, func(c history.Cluster) bool { return c.ID == id }) {
			r.Warn(fmt.Sprintf("--copy %q changes nothing: the archive has no such cluster", id))
		}
	}
	for _, lack := range family.MissingHistories(self, r.Copies) {
		found := fmt.Sprintf("cluster %s has decided what this data lacks. "+
			"Unless it is a drill or a test copy (then give --copy %[1]s), ", lack.ID)
		if lack.Since == 0 {
			r.Warn(found + "import all that ran since one of the two was restored. " +
				"The archive does not say when that was; see: onced audit --action restore")
			continue
		}
		r.Warn(found + "import all that ran since the two have parted, at " + idem.Timestamp(lack.Since.Std()))
		if earliest.IsZero() || lack.Since.Std().Before(earliest) {
			earliest = lack.Since.Std()
		}
	}
	return earliest
}

// readArchivedClusterFamily returns the clusters in the node's archive, for data that comes from a
// backup or a disk.
func (r *RestoreChecker) readArchivedClusterFamily(o reseed.Outline) history.Clusters {
	if r.Config.archive == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(r.Context, timeouts.Of(familyReadTimeout))
	defer cancel()
	announced, err := archive.ReadFamily(ctx, r.Config.archive.Target)
	if err != nil || len(announced)+len(o.Ancestors) == 0 {
		return nil
	}
	ctx, cancel = context.WithTimeout(r.Context, archiveScanTimeout)
	defer cancel()
	clusters, _ := restore.ScanNewest(ctx, r.Config.archive.Target)
	return restore.WithEnds(announced, clusters)
}
