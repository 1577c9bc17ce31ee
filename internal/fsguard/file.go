package fsguard

import (
	"context"
	"io/fs"
	"os"
	"sync"
)

// chunk is the most that one call reads or writes, so that the limit is one on progress.
const chunk = 1 << 20

// File is an open file whose calls are guarded. Once one of them was given up, all but Close
// fail. It is for one goroutine at a time.
type File struct {
	ctx   context.Context
	guard *Guard
	file  *os.File

	buffer  []byte // a call that was given up must not touch the caller's
	givenUp error
	closed  bool

	listing sync.Mutex // an os.File may be closed during any call, except one that reads a directory
}

// OpenFile is os.OpenFile. The calls of the file end with ctx.
func (g *Guard) OpenFile(ctx context.Context, path string, flag int, perm fs.FileMode) (*File, error) {
	return g.Open(ctx, path, func(path string) (*os.File, error) { return os.OpenFile(path, flag, perm) })
}

// Open is OpenFile with any function that opens a file, such as os.Open.
func (g *Guard) Open(ctx context.Context, path string, open func(path string) (*os.File, error)) (*File, error) {
	file, err := run(ctx, g, path, open, func(late *os.File) { _ = late.Close() })
	if err != nil {
		return nil, err
	}
	return &File{ctx: ctx, guard: g, file: file}, nil
}

// Name returns the path of the file.
func (f *File) Name() string { return f.file.Name() }

// on makes one call. If that is given up, it closes the file when it returns.
func on[T any](f *File, call func() (T, error)) (T, error) {
	var none T
	if f.givenUp != nil {
		return none, f.givenUp
	}
	type outcome struct {
		value T
		err   error
	}
	o, err := run(f.ctx, f.guard, f.Name(), func(string) (outcome, error) {
		value, err := call()
		return outcome{value, err}, nil
	}, func(outcome) { _ = f.closeFile() })
	if err != nil {
		f.givenUp = err
		return none, err
	}
	return o.value, o.err
}

func (f *File) scratch(size int) []byte {
	size = min(size, chunk)
	if len(f.buffer) < size {
		f.buffer = make([]byte, size)
	}
	return f.buffer[:size]
}

func (f *File) Read(b []byte) (int, error) {
	own := f.scratch(len(b))
	n, err := on(f, func() (int, error) { return f.file.Read(own) })
	return copy(b, own[:n]), err
}

func (f *File) Write(b []byte) (int, error) {
	written := 0
	for written < len(b) && f.givenUp == nil {
		own := f.scratch(len(b) - written)
		copy(own, b[written:])
		n, err := on(f, func() (int, error) { return f.file.Write(own) })
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, f.givenUp
}

// Seek is that of os.File.
func (f *File) Seek(offset int64, whence int) (int64, error) {
	return on(f, func() (int64, error) { return f.file.Seek(offset, whence) })
}

// Stat is that of os.File.
func (f *File) Stat() (fs.FileInfo, error) { return on(f, f.file.Stat) }

// Sync is that of os.File. It has one limit for all that was written, so call it every few megabytes.
func (f *File) Sync() error {
	_, err := on(f, func() (struct{}, error) { return struct{}{}, f.file.Sync() })
	return err
}

// ReadDir runs read on an open directory, as one guarded call. The directory stays open until
// read returns, even if the call is given up.
func ReadDir[T any](f *File, read func(dir *os.File) (T, error)) (T, error) {
	return on(f, func() (T, error) {
		f.listing.Lock()
		defer f.listing.Unlock()
		return read(f.file)
	})
}

// Close closes the file. It does not wait if a call was given up, or the context has ended.
// It may be called twice.
func (f *File) Close() error {
	if f.closed {
		return nil
	}
	f.closed = true
	_, err := on(f, func() (struct{}, error) { return struct{}{}, f.closeFile() })
	if f.givenUp != nil {
		go f.closeFile()
	}
	return err
}

func (f *File) closeFile() error {
	f.listing.Lock()
	defer f.listing.Unlock()
	return f.file.Close()
}
