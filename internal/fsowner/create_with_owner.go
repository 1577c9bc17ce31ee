package fsowner

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// Mkdir is os.Mkdir with Inherit.
func Mkdir(path string, perm fs.FileMode) error {
	err := os.Mkdir(path, perm)
	if err == nil {
		Inherit(path)
	}
	return err
}

// MkdirAll is os.MkdirAll with Inherit. Directories that exist keep their owners.
func MkdirAll(path string, perm fs.FileMode) error {
	missing := MissingDirs(path)
	err := os.MkdirAll(path, perm)
	if len(missing) > 0 {
		Inherit(missing[len(missing)-1])
	}
	return err
}

// MissingDirs returns dir and then its parents, as far as they do not exist.
func MissingDirs(dir string) (missing []string) {
	for dir = filepath.Clean(dir); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		missing = append(missing, dir)
	}
	return missing
}

// CreateNew creates a file that only its owner may use, and opens it for writing. It fails if
// anything is at path, also a link.
func CreateNew(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		Inherit(path)
	}
	return f, err
}

// Create is CreateNew, but first removes a file or a link that is at path.
func Create(path string) (*os.File, error) {
	f, err := CreateNew(path)
	if errors.Is(err, fs.ErrExist) {
		if err := syscall.Unlink(path); err != nil {
			return nil, &fs.PathError{Op: "replace", Path: path, Err: err}
		}
		return CreateNew(path)
	}
	return f, err
}

// CreateTemp is os.CreateTemp with Inherit.
func CreateTemp(dir, pattern string) (*os.File, error) {
	f, err := os.CreateTemp(dir, pattern)
	if err == nil {
		Inherit(f.Name())
	}
	return f, err
}
