package fsowner

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// Sync says what the replacement of a file syncs, and so what a power cut can leave.
type Sync int

const (
	SyncFileAndDir Sync = iota // a power cut leaves the new file
	SyncFileOnly               // it leaves the old or the new file, whole
	SyncNothing                // it may also leave an empty or damaged file
)

// ReplaceOptions says how a file is replaced. The zero value syncs all, and is safe beside other writers.
type ReplaceOptions struct {
	Sync Sync

	// Mode is the file's permissions. Without it, the file keeps the permissions of the replaced one, and a new
	// file gets 0600. Root then also keeps the replaced file's owner, unless Inherit gives it another.
	Mode fs.FileMode

	// DraftPath names the temporary file, so that a write removes what a killed one has left. It is only for
	// a file with a single writer. Without it, the name is random.
	DraftPath string

	// Root confines the write: paths are relative to it, and no link leads out of it. It needs a Mode, and
	// the file is given to UID and GID.
	Root     *os.Root
	UID, GID int
}

// ReplaceFile replaces or creates a file atomically: it writes a new one beside it, and renames that.
// A link at path is replaced, and not followed.
func ReplaceFile(path string, content []byte, options ReplaceOptions) error {
	draft, err := WriteDraft(path, content, options)
	if err != nil {
		return err
	}
	return draft.Commit()
}

// Draft is a complete file under a temporary name.
type Draft struct {
	files           fileSystem
	path, temporary string
	sync            Sync
}

// WriteDraft is the first half of ReplaceFile. The caller must commit or discard the draft.
func WriteDraft(path string, content []byte, options ReplaceOptions) (*Draft, error) {
	d := &Draft{files: hostFileSystem{}, path: path, temporary: options.DraftPath, sync: options.Sync}
	if options.Root != nil {
		d.files = options.Root
	}
	if d.temporary == "" {
		dir, name := filepath.Split(path)
		d.temporary = dir + "." + name + "." + rand.Text()
	} else if err := d.files.Remove(d.temporary); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	file, err := d.files.OpenFile(d.temporary, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	if err = options.setModeAndOwner(file, path); err == nil {
		_, err = file.Write(content)
	}
	if err == nil && d.sync != SyncNothing {
		err = file.Sync()
	}
	if err := errors.Join(err, file.Close()); err != nil {
		d.Discard()
		return nil, err
	}
	return d, nil
}

func (o ReplaceOptions) setModeAndOwner(file *os.File, replaced string) error {
	if o.Root != nil {
		return errors.Join(file.Chown(o.UID, o.GID), file.Chmod(o.Mode))
	}

	mode := o.Mode
	if old, err := os.Lstat(replaced); mode == 0 && err == nil && old.Mode().IsRegular() {
		mode = old.Mode().Perm()
	}
	// Some network file systems have fixed modes and refuse chmod, so it is called only where it is needed.
	if created, err := file.Stat(); mode != 0 && mode != 0o600 && (err != nil || mode != created.Mode().Perm()) {
		if err := file.Chmod(mode); err != nil {
			return err
		}
	}

	if o.Mode != 0 || isRootInOtherUsersDir(replaced) {
		Inherit(file.Name())
	} else {
		copyOwnerOfReplacedFile(file, replaced)
	}
	return nil
}

// Commit gives the draft its final name. If that fails, it discards the draft.
func (d *Draft) Commit() error {
	if err := d.files.Rename(d.temporary, d.path); err != nil {
		d.Discard()
		return err
	}
	if d.sync != SyncFileAndDir {
		return nil
	}
	dir, _ := splitDirAndName(d.path)
	return SyncDir(d.files.Open, dir)
}

// Discard removes the draft, and leaves the file as it is.
func (d *Draft) Discard() { _ = d.files.Remove(d.temporary) }

// SyncDir makes the names in a directory survive a power cut. open is os.Open, or the like of an
// os.Root or of a file system that injects faults.
func SyncDir[Dir interface {
	Sync() error
	Close() error
}](open func(path string) (Dir, error), path string) error {
	dir, err := open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// fileSystem is an *os.Root, or hostFileSystem.
type fileSystem interface {
	Open(path string) (*os.File, error)
	OpenFile(path string, flag int, mode fs.FileMode) (*os.File, error)
	Rename(from, to string) error
	Remove(path string) error
}

type hostFileSystem struct{}

func (hostFileSystem) Open(path string) (*os.File, error) { return os.Open(path) }
func (hostFileSystem) Rename(from, to string) error       { return os.Rename(from, to) }
func (hostFileSystem) Remove(path string) error           { return os.Remove(path) }

func (hostFileSystem) OpenFile(path string, flag int, mode fs.FileMode) (*os.File, error) {
	return os.OpenFile(path, flag, mode)
}
