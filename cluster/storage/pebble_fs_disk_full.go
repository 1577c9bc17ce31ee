package storage

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/onced/onced/internal/fsowner"
)

// isDiskFullError reports whether err means that the disk is full.
func isDiskFullError(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || errors.Is(err, syscall.EFBIG)
}

// diskFullAwareFS is the file system for pebble's database in dir. Its writes wait for free space, except
// those of compactions. Otherwise pebble would retry at once and for ever, or fail for good.
type diskFullAwareFS struct {
	vfs.FS
	dir     string
	log     *slog.Logger
	failed  func(error)
	pacer   *compactionPacer // nil: tables are written at full speed
	closing atomic.Bool      // the database is closing: writes no longer wait, and errors are only returned

	retries atomic.Uint64 // of flushes and compactions

	compactions compactionScheduler
}

const (
	// Changes of the database are refused while the disk has less free space than this. It is enough to
	// write out what is in memory and begin another file. So the disk cannot become full in the middle,
	// where the database could not continue.
	minFreeForWrite = 48 << 20
	// Writes that free space may go on down to here: see canAppendOnFullDisk, and also markers and purges.
	minFreeForMaintenance = 20 << 20
	// Deletions free space, and need little.
	minFreeForDelete = 4 << 20
)

// checkFreeSpace returns an error if the disk has less than need bytes free. The output of running
// compactions counts as free.
func (fs *diskFullAwareFS) checkFreeSpace(need uint64) error {
	u, err := fs.GetDiskUsage(fs.dir)
	if err != nil || u.AvailBytes >= need {
		return nil
	}
	if u.AvailBytes >= minFreeForDelete && u.AvailBytes+fs.compactions.spaceUsage.reclaimableBytes() >= need {
		return nil
	}
	return fmt.Errorf("%w (%d bytes are free, %d are needed to go on)", syscall.ENOSPC, u.AvailBytes, need)
}

// FreeBytes returns the free bytes of the disk that holds dir.
func FreeBytes(dir string) (uint64, error) {
	space, err := SpaceOf(dir)
	return space.Free, err
}

// Unwrap implements vfs.FS.
func (fs *diskFullAwareFS) Unwrap() vfs.FS { return fs.FS }

// Create implements vfs.FS.
func (fs *diskFullAwareFS) Create(name string, c vfs.DiskWriteCategory) (f vfs.File, err error) {
	if strings.HasPrefix(fs.PathBase(name), "marker.") {
		// pebble's marker file says which list of files is valid. pebble has not synced the name of that list:
		// after a power cut there could be such a file without it.
		if err := fsowner.SyncDir(fs.OpenDir, fs.PathDir(name)); err != nil {
			return nil, err
		}
	}
	if c == compactionCategory {
		return fs.createCompactionOutput(name)
	}
	if err = fs.retryWhileDiskFull(func() (err error) { f, err = fs.FS.Create(name, c); return err }); err != nil {
		return f, err
	}
	if strings.HasSuffix(name, ".log") {
		return &zeroFilledWALFile{File: f, fs: fs}, nil
	}
	if fs.pacer != nil && strings.HasSuffix(name, ".sst") {
		return newBufferedTableFile(&diskFullRetryFile{&pacedTableFile{f, fs.pacer, time.Now()}, fs}), nil
	}
	return &diskFullRetryFile{f, fs}, nil
}

// createCompactionOutput creates a table of a compaction.
func (fs *diskFullAwareFS) createCompactionOutput(name string) (vfs.File, error) {
	f, err := fs.FS.Create(name, compactionCategory)
	switch {
	case isDiskFullError(err):
		return nil, fs.compactions.abortCompaction()
	case err != nil:
		return nil, err
	case fs.pacer != nil:
		f = &pacedTableFile{f, fs.pacer, time.Now()}
	}
	return newBufferedTableFile(compactionOutputFile{f, fs}), nil
}

// ReuseForWrite implements vfs.FS, for write-ahead logs.
func (fs *diskFullAwareFS) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.ReuseForWrite(old, name, c)
	if err != nil {
		return nil, fs.reportWALError(err)
	}
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(fs.reportWALError(err), f.Close())
	}
	return &zeroFilledWALFile{File: f, fs: fs, filled: info.Size()}, nil
}

// retryWhileDiskFull calls f until the disk has free space for it.
func (fs *diskFullAwareFS) retryWhileDiskFull(f func() error) error {
	err := f()
	for waits := 0; isDiskFullError(err) && !fs.closing.Load(); waits++ {
		if waits%100 == 0 {
			fs.log.Warn("the disk is full: a write is waiting for free space", "error", err)
		}
		time.Sleep(50 * time.Millisecond) // before the next try
		err = f()
	}
	return err
}

// handleBackgroundError handles a failed flush or compaction, which pebble repeats at once
// and for ever. A lack of space or of file descriptors may pass, so that only slows it
// down. Anything else ends the node, as a failed write of the log does.
func (fs *diskFullAwareFS) handleBackgroundError(what string, err error) {
	switch {
	case fs.closing.Load():
	case errors.Is(err, errCompactionAborted):
		fs.log.Warn("the disk is too full to compact the " + what + ": trying again later")
	case isDiskFullError(err) || errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE):
		if fs.retries.Add(1)%100 == 1 {
			fs.log.Error("the "+what+" cannot be written, retrying", "error", err)
		}
		time.Sleep(50 * time.Millisecond)
	default:
		fs.failed(fmt.Errorf("write the %s: %w", what, trimErrorToFirstLine(err)))
	}
}

// reportWALError reports an error of the write-ahead log before pebble sees it: pebble then
// panics with locks held.
func (fs *diskFullAwareFS) reportWALError(err error) error {
	if err != nil && !fs.closing.Load() {
		fs.failed(fmt.Errorf("write the log: %w", err))
	}
	return err
}

// diskFullRetryFile is a file whose writes wait until the disk has space.
type diskFullRetryFile struct {
	vfs.File
	fs *diskFullAwareFS
}

// Write implements vfs.File.
func (f *diskFullRetryFile) Write(b []byte) (n int, err error) {
	err = f.fs.retryWhileDiskFull(func() error {
		m, err := f.File.Write(b[n:])
		n += m
		return err
	})
	return n, err
}

// zeroFillStep is how many bytes are filled with zeros at a time, ahead of the appends.
const zeroFillStep = 256 << 10

var zeros [zeroFillStep]byte

// zeroFilledWALFile is a write-ahead log, written from start to end, into blocks that were
// filled with zeros before. In blocks that were only allocated, ext4 needs its
// journal to keep the data, and fdatasync reports success even if that journal has
// just been given up: 8 of 568 appends beside a simulated power cut were lost, and
// none in blocks that had been written. Without the journal, an append also takes a
// third less time. pebble reuses its files, so this costs time only after a start.
type zeroFilledWALFile struct {
	vfs.File
	fs     *diskFullAwareFS
	at     int64 // offset of the next write
	filled int64 // written and synced up to here: appends, and zeros after them
}

// Write implements vfs.File.
func (f *zeroFilledWALFile) Write(b []byte) (int, error) {
	end := f.at + int64(len(b))
	if f.filled < end {
		for ; f.filled < end; f.filled += zeroFillStep {
			if err := f.writeAt(zeros[:], f.filled); err != nil {
				return 0, err
			}
		}
		if err := f.fs.reportWALError(f.File.Sync()); err != nil {
			return 0, err
		}
	}
	if err := f.writeAt(b, f.at); err != nil {
		return 0, err
	}
	f.at = end
	return len(b), nil
}

func (f *zeroFilledWALFile) writeAt(b []byte, at int64) error {
	return f.fs.reportWALError(f.fs.retryWhileDiskFull(func() error { _, err := f.WriteAt(b, at); return err }))
}

// SyncData implements vfs.File. It is never retried: nobody knows what a failed
// sync has left on the disk, and the next one may succeed without it.
func (f *zeroFilledWALFile) SyncData() error { return f.fs.reportWALError(f.File.SyncData()) }

// Fd hides the descriptor, so that pebble does not allocate blocks.
func (f *zeroFilledWALFile) Fd() uintptr { return vfs.InvalidFd }
