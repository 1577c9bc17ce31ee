package storage

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// readWatch reports a disk whose reads hang. A single read may take long on a busy disk, so
// reads count as hung only while some are under way and none finishes. After half of
// stallAfter they count in stalls, like a write. After all of it the process ends.
type readWatch struct {
	guard diskWatchdog

	begun, finished atomic.Uint64
	watching        atomic.Bool // a look is scheduled

	mu    sync.Mutex // guards the two below
	seen  uint64     // finished, at the last look
	steps int        // looks in a row at which it had not risen
}

func (w *readWatch) begin() {
	w.begun.Add(1)
	if !w.watching.Load() {
		w.schedule()
	}
}

func (w *readWatch) end() { w.finished.Add(1) }

func (w *readWatch) schedule() {
	if !w.watching.Swap(true) {
		time.AfterFunc(w.guard.stallAfter/stallSteps, w.look)
	}
}

// look counts time in steps, as diskWatchdog.watch does.
func (w *readWatch) look() {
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
		w.guard.stalls.Add(1)
	case w.steps == 0 && was >= stallSteps/2:
		w.guard.stalls.Add(-1)
	case w.steps == stallSteps:
		go w.guard.onDamage(&HaltError{ExitStalled, fmt.Errorf("the disk has not responded to any read for %v", w.guard.stallAfter)})
		return
	}
	if waiting {
		w.schedule()
	}
}

// watchReads returns a file system whose reads are watched.
func (g diskWatchdog) watchReads(fs vfs.FS) vfs.FS {
	if g.stallAfter <= 0 {
		return fs
	}
	return watchedFS{fs, &readWatch{guard: g}}
}

type watchedFS struct {
	vfs.FS
	watch *readWatch
}

// Unwrap implements vfs.FS.
func (fs watchedFS) Unwrap() vfs.FS { return fs.FS }

// Open implements vfs.FS. It is not watched itself: the system often opens a file without the
// disk, and that would count as a read that has finished.
func (fs watchedFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, options...)
	if err != nil {
		return nil, err
	}
	return watchedFile{f, fs.watch}, nil
}

type watchedFile struct {
	vfs.File
	watch *readWatch
}

// Read implements vfs.File.
func (f watchedFile) Read(b []byte) (int, error) {
	f.watch.begin()
	defer f.watch.end()
	return f.File.Read(b)
}

// ReadAt implements vfs.File.
func (f watchedFile) ReadAt(b []byte, at int64) (int, error) {
	f.watch.begin()
	defer f.watch.end()
	return f.File.ReadAt(b, at)
}
