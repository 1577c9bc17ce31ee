package backup

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/onced/onced/internal/fsguard"
	"github.com/onced/onced/internal/fsowner"
)

// Write calls fill to write a backup to a temporary file, and reads it back. Only
// if the backup is intact does the file get its name, and replace any file that had it.
func Write(ctx context.Context, path string, c Compression, fill func(io.Writer) error) (*Info, error) {
	guard := &fsguard.Guard{Limit: 30 * time.Minute} // the node has a limit of its own for its view
	w := atomicBackupWriter{guard: guard, tempPrefix: "." + filepath.Base(path), throttle: ctx.Err}
	return w.writeAndVerify(ctx, path, c, fill)
}

// atomicBackupWriter writes a backup to a temporary file, reads it back, and renames it.
type atomicBackupWriter struct {
	guard      *fsguard.Guard
	tempPrefix string       // the name of the temporary file, before some random digits
	throttle   func() error // is called before each read and write, and stops the backup with an error
}

// cleanUpTimeout is how long a failed backup waits for the removal of its temporary file.
const cleanUpTimeout = 5 * time.Second

func (w atomicBackupWriter) writeAndVerify(
	ctx context.Context, path string, c Compression, fill func(io.Writer) error,
) (*Info, error) {
	dir := filepath.Dir(path)
	part, err := w.guard.Open(ctx, dir, func(string) (*os.File, error) { return fsowner.CreateTemp(dir, w.tempPrefix+"*") })
	if err != nil {
		return nil, err
	}
	defer func() {
		_ = part.Close()
		cleanUp, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanUpTimeout)
		defer cancel()
		_ = w.guard.Do(cleanUp, dir, func() error { return os.Remove(part.Name()) })
	}()

	slow := &throttledFile{file: part, throttle: w.throttle}
	if err := c.writeCompressed(slow, fill); err != nil {
		return nil, err
	}
	if err := part.Sync(); err != nil {
		return nil, err
	}

	if _, err := part.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	info, err := Read(slow)
	if err != nil {
		return nil, fmt.Errorf("backup verification failed for %s; check the disk: %w", dir, err)
	}

	if err := part.Close(); err != nil {
		return nil, err
	}
	if err := w.guard.Do(ctx, dir, func() error { return os.Rename(part.Name(), path) }); err != nil {
		return nil, err
	}
	return info, w.guard.Do(ctx, dir, func() error { return fsowner.SyncDir(os.Open, dir) })
}

// throttledFile is a file that calls throttle before each read and write. It is synced after every
// syncEach bytes, because one large sync at the end would block all other use of the disk.
type throttledFile struct {
	file     *fsguard.File
	throttle func() error
	unsynced int
}

const syncEach = 4 << 20

func (f *throttledFile) Read(b []byte) (int, error) {
	if err := f.throttle(); err != nil {
		return 0, err
	}
	return f.file.Read(b)
}

func (f *throttledFile) Write(b []byte) (int, error) {
	if err := f.throttle(); err != nil {
		return 0, err
	}
	n, err := f.file.Write(b)
	if f.unsynced += n; err == nil && f.unsynced >= syncEach {
		f.unsynced = 0
		err = f.file.Sync()
	}
	return n, err
}
