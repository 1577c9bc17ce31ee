package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/internal/archive/restore"
)

// archiveSource is the cluster of an archive that a restore reads.
type archiveSource struct {
	ctx context.Context
	job *restore.Job
	got restore.Result
}

// chooseArchived returns the source that the argument and the flags name.
func (a *app) chooseArchived(ctx context.Context, arg string, flags *restoreFlags) (*archiveSource, error) {
	var until restore.Until
	if flags.untilGiven {
		var err error
		if until, err = restore.ParseUntil(flags.until); err != nil {
			return nil, usagef("--until %s: %v", quote(flags.until), err)
		}
	}
	from, clusters, err := a.scanPatiently(ctx, arg)
	if err != nil {
		return nil, err
	}
	flags.look.FromArchive = from.String()
	if flags.look.Family, err = restore.Family(ctx, from, clusters); err != nil {
		return nil, unreadArchive(err)
	}
	c, err := restore.Choose(clusters, flags.clusterID, flags.look.Family...)
	if err != nil {
		return nil, unchanged(err)
	}
	if newest := clusters[0]; newest != c && !slices.Contains(flags.look.Copies, newest.ID) {
		fmt.Fprintf(a.stderr, "warning: cluster %s in this archive is newer, up to %v. If it has granted real keys, they are forgotten too\n", newest.ID, newest.End)
	}
	if until.Time > c.End.Time {
		fmt.Fprintf(a.stderr, "warning: the archive ends at %v, before %v\n", c.End, until)
	}
	job := a.archiveJob(c)
	job.Until, job.Patience = until, a.patience()
	return &archiveSource{ctx: ctx, job: job}, nil
}

func (s *archiveSource) restore(r cluster.Reseed, self cluster.Member) (made cluster.NewCluster, err error) {
	made, s.got, err = r.FromArchive(s.ctx, self, s.job)
	return made, err
}

func (s *archiveSource) rehearse(r cluster.Reseed, self cluster.Member, each cluster.RecordVisitor) (err error) {
	s.got, err = r.RehearseArchive(s.ctx, self, s.job, each)
	return err
}

func (s *archiveSource) describe(a *app, report *restoreReport) string {
	for _, fault := range s.got.Faults {
		fmt.Fprintf(a.stderr, "warning: %v; other objects were used\n", fault)
	}
	for _, difference := range s.got.Differences {
		fmt.Fprintf(a.stderr, "warning: %s; another node's objects were used\n", difference)
	}
	if s.job.HasGrown(s.ctx) { // its nodes may be out of this machine's reach
		fmt.Fprintf(a.stderr, "warning: cluster %s still runs: its archive has grown during this restore. "+
			"Unless this is a drill, stop all its nodes and restore again, or both clusters grant the same keys\n", s.job.ID)
	}
	report.StateHash, report.BaseIndex, report.Segments = stateHashText(s.got.StateHash), s.got.Base.Index, s.got.Segments
	return fmt.Sprintf("From the archive of cluster %s: base of index %d, then %d segments; state hash %s.\n",
		s.job.ID, s.got.Base.Index, s.got.Segments, report.StateHash)
}
