package archive

import (
	"context"
	"errors"
	"syscall"

	"github.com/onced/onced/internal/archive/target"
	"github.com/onced/onced/internal/fsguard"
)

var errDataDiskLow = errors.New("the archive is on the data disk, which has less than twice its reserve left: " +
	"move the archive to another disk, or enlarge this one")

// sharesDataDiskLowOnSpace reports whether the archive takes space that the node's data needs. It then stops
// growing, and deletes all but its newest base and the segments after it.
func (s *sharedWriterDeps) sharesDataDiskLowOnSpace(ctx context.Context) bool {
	dir, isDirectory := target.Directory(s.Target)
	if !isDirectory || !s.source.IsDiskLowOnSpace() {
		return false
	}
	dataDir := s.dataDir
	same, _ := fsguard.Get(ctx, s.guard, dir, func(dir string) (bool, error) {
		var archive, data syscall.Stat_t
		err := errors.Join(syscall.Stat(dir, &archive), syscall.Stat(dataDir, &data))
		return err == nil && archive.Dev == data.Dev, err
	})
	return same // the data disk responds, so a directory that does not is elsewhere
}
