package storage

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// readWatchdog reports a disk whose reads hang. A single read may take long on a busy disk, so
// reads count as hung only while some are under way and none finishes. After half of
// stallAfter they count in stalls, like a write. After all of it the process ends.
type readWatchdog struct {
	watchdog diskWatchdog

	begun, finished atomic.Uint64
	watching        atomic.Bool // a check is scheduled

	mu    sync.Mutex // guards the two below
	seen  uint64     // finished, at the last check
	steps int        // checks in a row at which finished had not risen
}

func (w *readWatchdog) beginRead() {
	w.begun.Add(1)
	if !w.watching.Load() {
		w.scheduleCheck()
	}
}

func (w *readWatchdog) endRead() { w.finished.Add(1) }

func (w *readWatchdog) scheduleCheck() {
	if !w.watching.Swap(true) {
		time.AfterFunc(w.watchdog.stallAfter/stallSteps, w.checkForStall)
	}
}

// checkForStall counts time in steps, as diskWatchdog.watch does.
func (w *readWatchdog) checkForStall() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.watching.Store(false)
	finished := w.finished.Load()
	waiting := w.begun.Load() > finished
	was := w.steps
	w.steps++
	if !waiting || finished != w.seen {
		w.steps = 0
	}
	w.seen = finished
	switch {
	case w.steps == stallSteps/2:
		w.watchdog.stalls.Add(1)
	case w.steps == 0 && was >= stallSteps/2:
		w.watchdog.stalls.Add(-1)
	case w.steps == stallSteps:
		go w.watchdog.onDamage(&HaltError{
			ExitStalled,
			fmt.Errorf("the disk has not responded to any read for %v", w.watchdog.stallAfter),
		})
		return
	}
	if waiting {
		w.scheduleCheck()
	}
}

// watchReads returns a file system whose reads are watched.
func (w diskWatchdog) watchReads(fs vfs.FS) vfs.FS {
	if w.stallAfter <= 0 {
		return fs
	}
	return readWatchdogFS{fs, &readWatchdog{watchdog: w}}
}

type readWatchdogFS struct {
	vfs.FS
	watch *readWatchdog
}

// Unwrap implements vfs.FS.
func (fs readWatchdogFS) Unwrap() vfs.FS { return fs.FS }

// Open implements vfs.FS. It is not watched itself: the system often opens a file without the
// disk, and that would count as a read that has finished.
func (fs readWatchdogFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, options...)
	if err != nil {
		return nil, err
	}
	return readWatchdogFile{f, fs.watch}, nil
}

type readWatchdogFile struct {
	vfs.File
	watch *readWatchdog
}

// Read implements vfs.File.
func (f readWatchdogFile) Read(b []byte) (int, error) {
	f.watch.beginRead()
	defer f.watch.endRead()
	return f.File.Read(b)
}

// ReadAt implements vfs.File.
func (f readWatchdogFile) ReadAt(b []byte, at int64) (int, error) {
	f.watch.beginRead()
	defer f.watch.endRead()
	return f.File.ReadAt(b, at)
}
