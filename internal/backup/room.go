package backup

import (
	"context"
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"
)

// leaveFree is how many bytes a new backup leaves free on any disk.
const leaveFree = 256 << 20

// GiveWay removes old backups whenever the node's data needs their room, until ctx ends.
func (s *Schedule) GiveWay(ctx context.Context) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		s.makeRoom()
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// roomToWrite returns an error if a backup must not grow any further.
func (s *Schedule) roomToWrite() error {
	s.makeRoom()
	if space, err := s.space(s.Dir); err == nil && (space.Free < leaveFree || space.Tight() && s.besideData()) {
		return fmt.Errorf("the disk of %s has only %d MB left: free space there, or keep fewer with --backup-keep", s.Dir, space.Free>>20)
	}
	return nil
}

// crowded reports whether backups take room that the data will soon need. That is well
// before the node refuses claims.
func (s *Schedule) crowded() bool {
	space, err := s.space(s.Dir)
	return err == nil && space.Free < 3*space.Reserve() && s.besideData()
}

// besideData reports whether backups and data share a file system.
func (s *Schedule) besideData() bool {
	var backups, data syscall.Stat_t
	return syscall.Stat(s.Dir, &backups) == nil && syscall.Stat(s.DataDir, &data) == nil && backups.Dev == data.Dev
}

// makeRoom removes this cluster's backups while the disk is crowded, the oldest first. It
// stops before the newest whole one.
func (s *Schedule) makeRoom() {
	if !s.crowded() {
		return
	}
	s.removing.Lock()
	defer s.removing.Unlock()
	found, _ := s.there(s.clusterID())
	if len(found) < 2 {
		return
	}
	kept := slices.IndexFunc(found, s.isWhole)
	for i := len(found) - 1; kept >= 0 && i > kept && s.crowded(); i-- {
		if os.Remove(found[i].Path) == nil {
			s.early.Inc()
			s.log.Warn("deleted a backup early, because the data needs the space: put --backup-dir on another disk", "file", found[i].Path)
		}
	}
}

// isWhole reads a backup, unless this process has done so before.
func (s *Schedule) isWhole(b Scheduled) bool {
	whole, known := s.checked[b.Path]
	if !known {
		_, err := ReadFile(b.Path)
		whole = err == nil
		s.checked[b.Path] = whole
	}
	return whole
}
