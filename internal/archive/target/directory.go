package target

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/onced/onced/internal/fsguard"
	"github.com/onced/onced/internal/fsowner"
)

const (
	unfinishedPrefix = ".unfinished-"
	// abandonedAfter is the age at which an unfinished file cannot belong to a Put under way.
	abandonedAfter = time.Hour
	// syncEvery keeps each sync short, so that the guard's limit is one on progress.
	syncEvery = 4 << 20
)

// directoryTarget keeps each object as a file.
type directoryTarget struct {
	root  string
	guard fsguard.Guard
	// prepared has the time at which each folder was last made durable and cleared of abandoned files.
	prepared sync.Map
}

func (d *directoryTarget) String() string { return d.root }

func (d *directoryTarget) Put(ctx context.Context, name string, content io.ReaderAt, size int64) error {
	if err := CheckName(name); err != nil {
		return err
	}
	final := filepath.Join(d.root, name)
	folder := filepath.Dir(final)
	unfinished := filepath.Join(folder, unfinishedPrefix+rand.Text())
	file, err := d.createTempFile(ctx, unfinished)
	if err != nil {
		return err
	}
	err = writeAndSyncFile(file, content, size)
	if err == nil {
		err = d.guard.Do(ctx, final, func() error { return renameDurably(unfinished, final) })
	}
	if err != nil {
		d.removeTempFile(ctx, unfinished, err)
	}
	return err
}

func (d *directoryTarget) createTempFile(ctx context.Context, file string) (*fsguard.File, error) {
	folder := filepath.Dir(file)
	if at, known := d.prepared.Load(folder); known && time.Since(at.(time.Time)) < abandonedAfter {
		f, err := d.guard.Open(ctx, file, fsowner.CreateNew)
		if !errors.Is(err, fs.ErrNotExist) {
			return f, err
		}
	}
	if err := d.guard.Do(ctx, folder, func() error { return mkdirDurably(folder) }); err != nil {
		return nil, err
	}
	d.prepared.Store(folder, time.Now())
	go d.removeAbandonedTempFiles(folder) // a large folder must not delay the object
	return d.guard.Open(ctx, file, fsowner.CreateNew)
}

// writeAndSyncFile writes, syncs and closes a file.
func writeAndSyncFile(file *fsguard.File, content io.ReaderAt, size int64) error {
	defer file.Close()
	buffer := make([]byte, max(1, min(size, 256<<10)))
	for offset := int64(0); offset == 0 || offset < size; offset += syncEvery {
		if err := copySection(file, content, offset, min(syncEvery, size-offset), buffer); err != nil {
			return err
		}
		if err := file.Sync(); err != nil {
			return err
		}
	}
	return file.Close()
}

// removeTempFile removes the file of a failed Put. If that fails, removeAbandonedTempFiles does it later.
func (d *directoryTarget) removeTempFile(ctx context.Context, file string, cause error) {
	remove := func(ctx context.Context) { _ = d.guard.Do(ctx, file, func() error { return os.Remove(file) }) }
	if ctx.Err() != nil || errors.Is(cause, fsguard.ErrTimeout) {
		go remove(context.Background())
		return
	}
	remove(ctx)
}

// removeAbandonedTempFiles removes the unfinished files that a crash has left in a folder that this process writes to.
func (d *directoryTarget) removeAbandonedTempFiles(folder string) {
	ctx := context.Background()
	unfinished := func(name string) bool { return strings.HasPrefix(name, unfinishedPrefix) }
	_ = d.forEachFolderEntry(ctx, folder, unfinished, func(info fs.FileInfo) error {
		if time.Since(info.ModTime()) < abandonedAfter {
			return nil
		}
		file := filepath.Join(folder, info.Name())
		return d.guard.Do(ctx, file, func() error { return os.Remove(file) })
	})
}

// mkdirDurably creates a folder, and syncs all above it, because another call may have created them a moment ago.
func mkdirDurably(folder string) error {
	if err := fsowner.MkdirAll(folder, 0o700); err != nil {
		return err
	}
	for folder != filepath.Dir(folder) {
		folder = filepath.Dir(folder)
		err := syncFolderIfSupported(folder)
		if err != nil && !errors.Is(err, fs.ErrPermission) && !errors.Is(err, syscall.EROFS) {
			return err
		}
	}
	return nil
}

func renameDurably(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return syncFolderIfSupported(filepath.Dir(to))
}

func syncFolderIfSupported(folder string) error {
	err := fsowner.SyncDir(os.Open, folder)
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		return nil // some network file systems have no such call
	}
	return err
}

func (d *directoryTarget) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	if err := CheckName(name); err != nil {
		return nil, err
	}
	file, err := d.guard.Open(ctx, filepath.Join(d.root, name), os.Open)
	if err != nil {
		return nil, err
	}
	return file, nil
}

func (d *directoryTarget) List(ctx context.Context, prefix string, each func(Object) error) error {
	return d.ListAfter(ctx, prefix, "", each)
}

// isNotHiddenOrLostFound reports whether an entry of a folder can be a part of the archive.
// Only root may read lost+found, which a mount has at its top.
func isNotHiddenOrLostFound(name string) bool {
	return !strings.HasPrefix(name, ".") && name != "lost+found"
}

func (d *directoryTarget) Folders(ctx context.Context, prefix string) (names []string, err error) {
	if prefix != "" && CheckName(strings.TrimSuffix(prefix, "/")) != nil {
		return nil, nil
	}
	err = d.forEachFolderEntry(ctx, filepath.Join(d.root, prefix), isNotHiddenOrLostFound, func(info fs.FileInfo) error {
		if info.IsDir() {
			names = append(names, info.Name())
		}
		return nil
	})
	return names, err
}

func (d *directoryTarget) ListAfter(ctx context.Context, prefix, after string, each func(Object) error) error {
	folder, begins := path.Split(prefix)
	if folder != "" && CheckName(strings.TrimSuffix(folder, "/")) != nil {
		return nil
	}
	wanted := func(name string) bool {
		mayBeAfter := folder+name > after || strings.HasPrefix(after, folder+name) // the latter may be a folder
		return strings.HasPrefix(name, begins) && isNotHiddenOrLostFound(name) && mayBeAfter
	}
	return d.forEachFolderEntry(ctx, filepath.Join(d.root, folder), wanted, func(info fs.FileInfo) error {
		switch {
		case info.IsDir():
			return d.ListAfter(ctx, folder+info.Name()+"/", after, each)
		case info.Mode().IsRegular() && folder+info.Name() > after:
			return each(Object{Name: folder + info.Name(), Size: info.Size(), Modified: info.ModTime()})
		}
		return nil
	})
}

// forEachFolderEntry calls each for the wanted entries of a folder, and follows links. A missing folder is empty.
func (d *directoryTarget) forEachFolderEntry(
	ctx context.Context, folder string, wanted func(name string) bool, each func(fs.FileInfo) error,
) error {
	guarded, err := d.guard.OpenFile(ctx, folder, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for err == nil {
		var batch []fs.FileInfo
		batch, err = fsguard.ReadDir(guarded, func(dir *os.File) ([]fs.FileInfo, error) { return readDirBatch(dir, wanted) })
		if err == io.EOF {
			return guarded.Close()
		}
		for i := 0; i < len(batch) && err == nil; i++ {
			err = each(batch[i])
		}
	}
	_ = guarded.Close()
	return err
}

// readDirBatch reads few enough entries for one call to a slow mount.
func readDirBatch(folder *os.File, wanted func(name string) bool) ([]fs.FileInfo, error) {
	names, err := folder.Readdirnames(16)
	if err != nil {
		return nil, err
	}
	var batch []fs.FileInfo
	for _, name := range names {
		if !wanted(name) {
			continue
		}
		info, err := os.Stat(filepath.Join(folder.Name(), name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		batch = append(batch, info)
	}
	return batch, nil
}

func (d *directoryTarget) Delete(ctx context.Context, name string) error {
	if err := CheckName(name); err != nil {
		return err
	}
	file := filepath.Join(d.root, name)
	// The sync keeps a list from coming back after a crash, once its files are gone.
	err := d.guard.Do(ctx, file, func() error {
		if err := os.Remove(file); err != nil {
			return err
		}
		return syncFolderIfSupported(filepath.Dir(file))
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// copySection copies exactly size bytes.
func copySection(to io.Writer, from io.ReaderAt, offset, size int64, buffer []byte) error {
	copied, err := io.CopyBuffer(to, io.NewSectionReader(from, offset, size), buffer)
	if err == nil && copied != size {
		return fmt.Errorf("the content of an object ends after %d bytes: %w", offset+copied, io.ErrUnexpectedEOF)
	}
	return err
}
