package backup

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// Target follows the links of a path that a backup is to be saved to. stream means that
// it leads to a pipe, a device or an open descriptor, which must not be replaced.
func Target(path string) (target string, stream bool, err error) {
	for range 40 {
		dir, name := filepath.Split(path)
		if dir, err = filepath.EvalSymlinks(dir + "."); err != nil {
			return "", false, err
		}
		path = filepath.Join(dir, name)
		info, err := os.Lstat(path)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return path, false, nil
		case err != nil:
			return "", false, err
		case info.IsDir():
			return "", false, syscall.EISDIR
		case dir == "/dev/fd" || strings.HasPrefix(dir, "/proc/"):
			return path, true, nil
		case info.Mode()&fs.ModeSymlink == 0:
			return path, !info.Mode().IsRegular(), nil
		}
		if path, err = os.Readlink(path); err != nil {
			return "", false, err
		}
		if !filepath.IsAbs(path) {
			path = dir + "/" + path // Join would resolve .. without a look at links
		}
	}
	return "", false, syscall.ELOOP
}

// Open is os.OpenFile, but waits for the other end of a named pipe only until ctx ends.
func Open(ctx context.Context, path string, flag int) (*os.File, error) {
	var f *os.File
	opened := make(chan error)
	go func() {
		var err error
		f, err = os.OpenFile(path, flag, 0)
		select {
		case opened <- err:
		case <-ctx.Done():
			_ = f.Close()
		}
	}()
	select {
	case err := <-opened:
		return f, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Copy writes a backup to a stream, and checks it on the way.
func Copy(to io.Writer, c Compression, from io.Reader) (info *Info, err error) {
	var size countedBytes
	err = c.pack(io.MultiWriter(to, &size), func(w io.Writer) (err error) {
		info, err = Read(io.TeeReader(from, w))
		return err
	})
	if err != nil {
		return nil, err
	}
	info.Bytes = int64(size)
	return info, nil
}
