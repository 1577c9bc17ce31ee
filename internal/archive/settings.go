package archive

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/archive/target"
)

const (
	// DefaultKeep is the default of --archive-keep.
	DefaultKeep = "48h"

	defaultKeep      = 48 * time.Hour
	defaultBaseEvery = time.Hour
)

// Settings say where and for how long a node archives.
type Settings struct {
	Target    target.Target
	Keep      time.Duration // 0: DefaultKeep
	BaseEvery time.Duration // for tests; 0: an hour
}

// ParseSettings checks the values of --archive and --archive-keep, and the time between bases,
// which only tests give. It returns nil if url is empty. It does no I/O, and no error quotes url.
func ParseSettings(url, keep, baseEvery, dataDir string) (s *Settings, err error) {
	s = &Settings{}
	if s.BaseEvery, err = idem.DurationOf(cmp.Or(baseEvery, defaultBaseEvery.String())); err != nil || s.BaseEvery <= 0 {
		return nil, fmt.Errorf("ONCED_ARCHIVE_BASE_EVERY %q: use a duration above zero", baseEvery)
	}

	least := time.Hour
	if baseEvery != "" {
		least = time.Millisecond
	}
	if s.Keep, err = idem.DurationOf(cmp.Or(keep, DefaultKeep)); err != nil || s.Keep < least {
		return nil, fmt.Errorf("--archive-keep %q: use a duration of 1h or more, as in 48h", keep)
	}

	if url == "" {
		return nil, nil
	}
	if s.Target, err = target.Open(url); err != nil {
		return nil, fmt.Errorf("--archive: %w", err)
	}
	if dataDir == "" {
		return nil, errors.New("--archive needs --data-dir: a base consists of the state's files")
	}
	if dir, ok := target.Directory(s.Target); ok && isInsideDir(dir, dataDir) {
		return nil, fmt.Errorf("--archive %s is in --data-dir %s, and would be lost with it: name another", s.Target, dataDir)
	}
	return s, nil
}

// isInsideDir reports whether the absolute path is dir, or below it.
func isInsideDir(path, dir string) bool {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return false
	}
	below, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(below)
}
