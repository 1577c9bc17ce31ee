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

// minFreeBytes is how many bytes a new backup leaves free on any disk.
const minFreeBytes = 256 << 20

// RunLowSpaceCleanup removes old backups whenever the node's data needs their space, until ctx ends.
func (s *Schedule) RunLowSpaceCleanup(ctx context.Context) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		s.removeBackupsCrowdingDataDir(ctx)
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// ensureSpaceForBackup removes old backups if the new one needs their space. It returns an error if
// the new one must not grow any further.
func (s *Schedule) ensureSpaceForBackup(ctx context.Context) error {
	s.removeOldestWhile(ctx, func() bool { return s.isDataDirShortOfSpace(ctx) || s.isDiskFull(ctx) })
	space, err := fsguard.Get(ctx, &s.guard, s.Dir, s.space)
	if errors.Is(err, fsguard.ErrTimeout) {
		return err
	}
	if err == nil && (space.Free < minFreeBytes || space.Tight() && s.sharesDiskWithData(ctx)) {
		return fmt.Errorf("the disk of %s has only %d MB left, and no old backup that may be deleted: "+
			"enlarge it, or set --backup-compression zstd", s.Dir, space.Free>>20)
	}
	return nil
}

// isDiskFull reports whether the disk has no more space for the backup that is being written.
func (s *Schedule) isDiskFull(ctx context.Context) bool {
	space, err := fsguard.Get(ctx, &s.guard, s.Dir, s.space)
	return err == nil && space.Free < minFreeBytes
}

// isDataDirShortOfSpace reports whether backups take space that the data will soon need. That is well
// before the node refuses claims.
func (s *Schedule) isDataDirShortOfSpace(ctx context.Context) bool {
	space, err := fsguard.Get(ctx, &s.guard, s.Dir, s.space)
	return err == nil && space.Free < 3*space.Reserve() && s.sharesDiskWithData(ctx)
}

// sharesDiskWithData reports whether backups and data share a file system.
func (s *Schedule) sharesDiskWithData(ctx context.Context) bool {
	same, _ := fsguard.Get(ctx, &s.guard, s.Dir, func(dir string) (bool, error) {
		var backups, data syscall.Stat_t
		return syscall.Stat(dir, &backups) == nil && syscall.Stat(s.DataDir, &data) == nil && backups.Dev == data.Dev, nil
	})
	return same
}

// removeBackupsCrowdingDataDir removes old backups while the data needs their space.
func (s *Schedule) removeBackupsCrowdingDataDir(ctx context.Context) {
	s.removeOldestWhile(ctx, func() bool { return s.isDataDirShortOfSpace(ctx) })
}

// removeOldestWhile removes backups of all clusters while needed reports true, the oldest first. Of
// each cluster it keeps the newest whole one.
func (s *Schedule) removeOldestWhile(ctx context.Context, needed func() bool) {
	if !needed() {
		return
	}
	s.removing.Lock()
	defer s.removing.Unlock()
	found, _ := s.listRemovableBackups(ctx)
	slices.SortStableFunc(found, func(a, b ScheduledBackup) int { return b.At.Compare(a.At) })
	for i, old := range slices.Backward(found) {
		if !needed() {
			return
		}
		replaced := slices.ContainsFunc(found[:i], func(b ScheduledBackup) bool {
			return b.ClusterID == old.ClusterID && s.isBackupIntact(ctx, b)
		})
		if replaced && s.removeFile(ctx, old.Path) == nil {
			s.removedEarly.Inc()
			s.health.recordLowSpaceRemoval()
			s.log.Warn("deleted a backup early, because its disk is low on space: enlarge the disk, or lower --backup-keep",
				"file", old.Path)
		}
	}
}

// isBackupIntact reads a backup, unless this process has done so before.
func (s *Schedule) isBackupIntact(ctx context.Context, b ScheduledBackup) bool {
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
