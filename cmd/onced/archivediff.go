package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/restore"
	"github.com/onced/onced/internal/backup"
)

// diffArchive compares old with the state at the end of an archive. It reports whether it has warned
// that the list may lack keys.
func (a *app) diffArchive(ctx context.Context, old *backup.Baseline, arg string, flags *diffFlags, each func(backup.Change) error) (incomplete bool, err error) {
	var until restore.Until
	if flags.until != "" {
		if until, err = restore.ParseUntil(flags.until); err != nil {
			return false, usagef("--until %s: %v", quote(flags.until), err)
		}
	}
	from, clusters, err := a.scanPatiently(ctx, arg)
	if err != nil {
		return false, err
	}
	c, err := restore.Choose(clusters, cmp.Or(flags.clusterID, old.ComparesWith()))
	if err != nil {
		return false, unreadArchive(err)
	}
	announced, err := archive.ReadFamily(ctx, from)
	if err != nil {
		return false, unreadArchive(err)
	}
	for _, lack := range old.Lacks(restore.WithEnds(announced, clusters)) {
		if lack.ID != c.ID {
			incomplete = true
			fmt.Fprintf(a.stderr, "warning: this list may lack what cluster %s has decided. Unless that is a drill or a test copy, run this again with --cluster-id %[1]s, and import those keys too\n", lack.ID)
		}
	}
	work, err := os.MkdirTemp(flags.workDir, "onced-diff-")
	if err != nil {
		return false, &exitError{exitInternal, "no directory for the trial restore: " + err.Error(), "name one with --work-dir"}
	}
	defer os.RemoveAll(work)

	removed := old.WatchRemovals(c.ID)
	compare := func(since fsm.Time) (restore.Result, error) {
		job := a.archiveJob(c)
		job.Until, job.Since, job.Patience, job.BeforeEntry = until, since, a.patience(), removed.Before
		return reseed(work).TryArchive(ctx, job, func(m *fsm.Machine) error {
			return diffMachine(old, from.String(), m, removed, each)
		})
	}
	got, err := compare(removed.Since)
	if _, refused := errors.AsType[*restore.Refusal](err); refused || removed.Since == 0 {
		incomplete = true
		fmt.Fprintln(a.stderr, "warning: not all entries since the first state can be replayed, so the list may lack the keys of a namespace that was removed")
		if refused {
			got, err = compare(0)
		}
	}
	if err != nil {
		return false, unreadArchive(err)
	}
	fmt.Fprintf(a.stderr, "compared with cluster %s up to %v; the archive does not know what ran later\n", c.ID, got.Point)
	return incomplete, nil
}

// diffMachine reports the changes in m, and then those that went with a namespace.
func diffMachine(old *backup.Baseline, name string, m *fsm.Machine, removed *backup.Removals, each func(backup.Change) error) error {
	view := m.View()
	defer view.Release()
	r, w := io.Pipe()
	written := make(chan struct{})
	go func() {
		defer close(written)
		_, err := view.WriteTo(w)
		w.CloseWithError(err)
	}()
	err := old.Diff(name, r, func(c backup.Change) error { return each(removed.Merge(c)) })
	_ = r.Close()
	<-written
	if err != nil {
		return err
	}
	return removed.Each(each)
}
