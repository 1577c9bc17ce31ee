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
)

const (
	unfinishedPrefix = ".unfinished-"
	// abandonedAfter is the age at which an unfinished file cannot belong to a Put under way.
	abandonedAfter = time.Hour
	// syncEvery keeps each sync short, so that the guard's limit is one on progress.
	syncEvery = 4 << 20
)

// directory keeps each object as a file.
type directory struct {
	root  string
	guard fsguard.Guard
	// prepared has the time at which each folder was last made durable and swept.
	prepared sync.Map
}

func (d *directory) String() string { return d.root }

func (d *directory) Put(ctx context.Context, name string, content io.ReaderAt, size int64) error {
	if err := CheckName(name); err != nil {
		return err
	}
	final := filepath.Join(d.root, name)
	folder := filepath.Dir(final)
	unfinished := filepath.Join(folder, unfinishedPrefix+rand.Text())
	file, err := d.create(ctx, unfinished)
	if err != nil {
		return err
	}
	err = fill(file, content, size)
	if err == nil {
		err = d.guard.Do(ctx, final, func() error { return renameDurably(unfinished, final) })
	}
	if err != nil {
		d.discard(ctx, unfinished, err)
	}
	return err
}

func (d *directory) create(ctx context.Context, file string) (*fsguard.File, error) {
	folder := filepath.Dir(file)
	const flags = os.O_WRONLY | os.O_CREATE | os.O_EXCL
	if at, known := d.prepared.Load(folder); known && time.Since(at.(time.Time)) < abandonedAfter {
		f, err := d.guard.OpenFile(ctx, file, flags, 0o600)
		if !errors.Is(err, fs.ErrNotExist) {
			return f, err
		}
	}
	if err := d.guard.Do(ctx, folder, func() error { return makeDurably(folder) }); err != nil {
		return nil, err
	}
	d.prepared.Store(folder, time.Now())
	go d.sweep(folder) // a large folder must not delay the object
	return d.guard.OpenFile(ctx, file, flags, 0o600)
}

// fill writes, syncs and closes a file.
func fill(file *fsguard.File, content io.ReaderAt, size int64) error {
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

// discard removes the file of a failed Put. What it leaves is swept later.
func (d *directory) discard(ctx context.Context, file string, cause error) {
	remove := func(ctx context.Context) { _ = d.guard.Do(ctx, file, func() error { return os.Remove(file) }) }
	if ctx.Err() != nil || errors.Is(cause, fsguard.ErrTimeout) {
		go remove(context.Background())
		return
	}
	remove(ctx)
}

// sweep removes the unfinished files that a crash has left in a folder that this process writes to.
func (d *directory) sweep(folder string) {
	ctx := context.Background()
	unfinished := func(name string) bool { return strings.HasPrefix(name, unfinishedPrefix) }
	_ = d.readFolder(ctx, folder, unfinished, func(info fs.FileInfo) error {
		if time.Since(info.ModTime()) < abandonedAfter {
			return nil
		}
		file := filepath.Join(folder, info.Name())
		return d.guard.Do(ctx, file, func() error { return os.Remove(file) })
	})
}

// makeDurably creates a folder, and syncs all above it, because another call may have created them a moment ago.
func makeDurably(folder string) error {
	if err := os.MkdirAll(folder, 0o700); err != nil {
		return err
	}
	for folder != filepath.Dir(folder) {
		folder = filepath.Dir(folder)
		err := syncFolder(folder)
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
	return syncFolder(filepath.Dir(to))
}

func syncFolder(folder string) error {
	f, err := os.Open(folder)
	if err != nil {
		return err
	}
	defer f.Close()
	err = f.Sync()
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		return nil // some network file systems have no such call
	}
	return err
}

func (d *directory) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	if err := CheckName(name); err != nil {
		return nil, err
	}
	file, err := d.guard.Open(ctx, filepath.Join(d.root, name), os.Open)
	if err != nil {
		return nil, err
	}
	return file, nil
}

func (d *directory) List(ctx context.Context, prefix string, each func(Object) error) error {
	return d.ListAfter(ctx, prefix, "", each)
}

// isListed reports whether an entry of a folder can be a part of the archive.
// Only root may read lost+found, which a mount has at its top.
func isListed(name string) bool { return !strings.HasPrefix(name, ".") && name != "lost+found" }

func (d *directory) Folders(ctx context.Context, prefix string) (names []string, err error) {
	if prefix != "" && CheckName(strings.TrimSuffix(prefix, "/")) != nil {
		return nil, nil
	}
	err = d.readFolder(ctx, filepath.Join(d.root, prefix), isListed, func(info fs.FileInfo) error {
		if info.IsDir() {
			names = append(names, info.Name())
		}
		return nil
	})
	return names, err
}

func (d *directory) ListAfter(ctx context.Context, prefix, after string, each func(Object) error) error {
	folder, begins := path.Split(prefix)
	if folder != "" && CheckName(strings.TrimSuffix(folder, "/")) != nil {
		return nil
	}
	wanted := func(name string) bool {
		mayBeAfter := folder+name > after || strings.HasPrefix(after, folder+name) // the latter may be a folder
		return strings.HasPrefix(name, begins) && isListed(name) && mayBeAfter
	}
	return d.readFolder(ctx, filepath.Join(d.root, folder), wanted, func(info fs.FileInfo) error {
		switch {
		case info.IsDir():
			return d.ListAfter(ctx, folder+info.Name()+"/", after, each)
		case info.Mode().IsRegular() && folder+info.Name() > after:
			return each(Object{Name: folder + info.Name(), Size: info.Size(), Modified: info.ModTime()})
		}
		return nil
	})
}

// readFolder calls each for the wanted entries of a folder, and follows links. A missing folder is empty.
func (d *directory) readFolder(ctx context.Context, folder string, wanted func(name string) bool, each func(fs.FileInfo) error) error {
	guarded, err := d.guard.OpenFile(ctx, folder, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for err == nil {
		var batch []fs.FileInfo
		batch, err = fsguard.ReadDir(guarded, func(dir *os.File) ([]fs.FileInfo, error) { return readBatch(dir, wanted) })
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

// readBatch reads few enough entries for one call to a slow mount.
func readBatch(folder *os.File, wanted func(name string) bool) ([]fs.FileInfo, error) {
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

func (d *directory) Delete(ctx context.Context, name string) error {
	if err := CheckName(name); err != nil {
		return err
	}
	file := filepath.Join(d.root, name)
	// The sync keeps a list from coming back after a crash, once its files are gone.
	err := d.guard.Do(ctx, file, func() error {
		if err := os.Remove(file); err != nil {
			return err
		}
		return syncFolder(filepath.Dir(file))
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
