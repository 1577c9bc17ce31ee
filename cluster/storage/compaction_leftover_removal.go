package storage

import (
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/onced/onced/fsm"
)

// removeCompactionLeftovers frees space on a disk that is too full for a start. A compaction of 0.2.0
// or older may have filled it. pebble deletes such tables itself, but only after it has written a new
// list of files. What fails here is reported when the state is opened.
func removeCompactionLeftovers(dir string, log *slog.Logger) {
	if space, err := SpaceOf(dir); err != nil || space.Free >= minFreeForWrite {
		return
	}
	states := &States{dir: dir}
	states.removeScratchDirs()
	numbers, _ := states.listStateDirNumbers()
	for _, n := range numbers {
		if removed := removeOrphanedTables(states.stateDirPath(n), log); removed > 0 {
			log.Info("the disk is full: removed the output of an unfinished compaction", "tables", removed)
		}
	}
}

// removeOrphanedTables leaves a state alone unless it opens: with a damaged list of files, no
// table would be listed.
func removeOrphanedTables(dir string, log *slog.Logger) (removed int) {
	d, err := openDiskState(dir, stateOptions{
		ReadOnly: true,
		Cache:    4 << 20,
		Logger:   log,
		Failed:   func(err error) { panic(err) },
	})
	if err != nil {
		return 0
	}
	defer d.Close()

	listed := map[uint64]bool{}
	err = catchPanic(func() error {
		if _, whole, err := fsm.Open(d); err != nil || !whole {
			return err
		}
		levels, err := d.db.SSTables()
		for _, level := range levels {
			for _, table := range level {
				listed[uint64(table.BackingSSTNum)] = true
			}
		}
		return err
	})
	if err != nil || len(listed) == 0 {
		return 0
	}

	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		digits, isTable := strings.CutSuffix(e.Name(), ".sst")
		number, err := strconv.ParseUint(digits, 10, 64)
		if isTable && err == nil && !listed[number] && os.Remove(filepath.Join(dir, e.Name())) == nil {
			removed++
		}
	}
	return removed
}
