package target

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/google/renameio/v2"
)

// directory keeps each object as a file.
type directory struct{ root string }

func (d *directory) String() string { return d.root }

func (d *directory) Put(ctx context.Context, name string, content io.ReaderAt, size int64) error {
	if err := errors.Join(CheckName(name), ctx.Err()); err != nil {
		return err
	}
	path := filepath.Join(d.root, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := renameio.NewPendingFile(path, renameio.WithTempDir(filepath.Dir(path)))
	if err != nil {
		return err
	}
	defer f.Cleanup()
	if _, err := io.CopyN(f, io.NewSectionReader(content, 0, size), size); err != nil {
		return err
	}
	return f.CloseAtomicallyReplace()
}

func (d *directory) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	if err := errors.Join(CheckName(name), ctx.Err()); err != nil {
		return nil, err
	}
	f, err := os.Open(filepath.Join(d.root, name))
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (d *directory) List(ctx context.Context, prefix string, each func(Object) error) error {
	return fs.WalkDir(os.DirFS(d.root), ".", func(name string, entry fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err := errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		if entry.IsDir() || CheckName(name) != nil || !strings.HasPrefix(name, prefix) {
			return nil
		}
		info, err := entry.Info()
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		return each(Object{Name: name, Size: info.Size(), Modified: info.ModTime()})
	})
}

func (d *directory) Delete(ctx context.Context, name string) error {
	if err := errors.Join(CheckName(name), ctx.Err()); err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(d.root, name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
