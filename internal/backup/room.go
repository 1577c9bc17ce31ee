package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/onced/onced/internal/fsguard"
)

// leaveFree is how many bytes a new backup leaves free on any disk.
const leaveFree = 256 << 20

// GiveWay removes old backups whenever the node's data needs their room, until ctx ends.
func (s *Schedule) GiveWay(ctx context.Context) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		s.makeRoom(ctx)
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// roomToWrite removes old backups if the new one needs their room. It returns an error if
// the new one must not grow any further.
func (s *Schedule) roomToWrite(ctx context.Context) error {
	s.removeWhile(ctx, func() bool { return s.crowded(ctx) || s.full(ctx) })
	space, err := fsguard.Get(ctx, &s.guard, s.Dir, s.space)
	if errors.Is(err, fsguard.ErrTimeout) {
		return err
	}
	if err == nil && (space.Free < leaveFree || space.Tight() && s.besideData(ctx)) {
		return fmt.Errorf("the disk of %s has only %d MB left, and no old backup that may be deleted: enlarge it, or set --backup-compression zstd", s.Dir, space.Free>>20)
	}
	return nil
}

// full reports whether the disk has no more room for the backup that is being written.
func (s *Schedule) full(ctx context.Context) bool {
	space, err := fsguard.Get(ctx, &s.guard, s.Dir, s.space)
	return err == nil && space.Free < leaveFree
}

// crowded reports whether backups take room that the data will soon need. That is well
// before the node refuses claims.
func (s *Schedule) crowded(ctx context.Context) bool {
	space, err := fsguard.Get(ctx, &s.guard, s.Dir, s.space)
	return err == nil && space.Free < 3*space.Reserve() && s.besideData(ctx)
}

// besideData reports whether backups and data share a file system.
func (s *Schedule) besideData(ctx context.Context) bool {
	same, _ := fsguard.Get(ctx, &s.guard, s.Dir, func(dir string) (bool, error) {
		var backups, data syscall.Stat_t
		return syscall.Stat(dir, &backups) == nil && syscall.Stat(s.DataDir, &data) == nil && backups.Dev == data.Dev, nil
	})
	return same
}

// makeRoom removes old backups while the data needs their room.
func (s *Schedule) makeRoom(ctx context.Context) {
	s.removeWhile(ctx, func() bool { return s.crowded(ctx) })
}

// removeWhile removes backups of all clusters while room is needed, the oldest first. Of each
// cluster it keeps the newest whole one.
func (s *Schedule) removeWhile(ctx context.Context, needed func() bool) {
	if !needed() {
		return
	}
	s.removing.Lock()
	defer s.removing.Unlock()
	found, _ := s.removable(ctx)
	slices.SortStableFunc(found, func(a, b Scheduled) int { return b.At.Compare(a.At) })
	for i, old := range slices.Backward(found) {
		if !needed() {
			return
		}
		replaced := slices.ContainsFunc(found[:i], func(b Scheduled) bool { return b.ClusterID == old.ClusterID && s.isWhole(ctx, b) })
		if replaced && s.remove(ctx, old.Path) == nil {
			s.early.Inc()
			s.health.noteRemoval()
			s.log.Warn("deleted a backup early, because its disk is low on space: enlarge the disk, or lower --backup-keep", "file", old.Path)
		}
	}
}

// isWhole reads a backup, unless this process has done so before.
func (s *Schedule) isWhole(ctx context.Context, b Scheduled) bool {
	if whole, known := s.checked[b.Path]; known {
		return whole
	}
	f, err := s.guard.Open(ctx, b.Path, os.Open)
	if err == nil {
		defer f.Close()
		_, err = Read(f)
	}
	if !errors.Is(err, fsguard.ErrTimeout) {
		s.checked[b.Path] = err == nil
	}
	return err == nil
}
