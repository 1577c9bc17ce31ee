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

	"github.com/onced/onced/internal/fsowner"
)

// ResolveOutputPath follows the links of a path that a backup is to be saved to. stream means that
// it leads to a pipe, a device or an open descriptor, which must not be replaced. Root follows only its own links.
func ResolveOutputPath(path string) (target string, stream bool, err error) {
	if err := fsowner.RefuseOtherUsersLinks(path); err != nil {
		return "", false, err
	}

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
		case isFileDescriptorPath(path):
			return path, true, nil
		case info.Mode()&fs.ModeSymlink == 0:
			return path, !info.Mode().IsRegular(), nil
		}

		if path, err = os.Readlink(path); err != nil {
			return "", false, err
		}
		if !filepath.IsAbs(path) {
			path = dir + "/" + path // Join would resolve .. without following links
		}
	}
	return "", false, syscall.ELOOP
}

// isFileDescriptorPath reports whether a resolved path names an open file of a process.
func isFileDescriptorPath(path string) bool {
	return strings.HasPrefix(path, "/dev/fd/") || strings.HasPrefix(path, "/proc/")
}

// OpenStream opens a stream from ResolveOutputPath for writing. It fails if a link has taken its place.
func OpenStream(ctx context.Context, path string) (*os.File, error) {
	flag := os.O_WRONLY | os.O_TRUNC
	if !isFileDescriptorPath(path) {
		flag |= syscall.O_NOFOLLOW
	}
	return Open(ctx, path, flag)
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
	var size byteCounter
	err = c.writeCompressed(io.MultiWriter(to, &size), func(w io.Writer) (err error) {
		info, err = Read(io.TeeReader(from, w))
		return err
	})
	if err != nil {
		return nil, err
	}
	info.Bytes = int64(size)
	return info, nil
}
