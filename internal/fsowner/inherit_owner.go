// Package fsowner creates files and directories as package os does, with one more rule: what root
// creates in a directory of another user gets that directory's user and group. Otherwise one
// command as root would leave files that the node's user cannot read.
//
// Each file gets its owner right after it is created, so a command that fails or is killed leaves
// none of root's behind. Everything in a data, backup or archive directory is created through here.
package fsowner

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// Inherit gives what this process has just created at path to the owner of its directory, with
// everything in it. It follows no link at or below path. If the file system refuses, it warns.
//
// It opens and closes the file, which releases the locks that this process has set on it with fcntl.
func Inherit(path string) {
	if !isRootInOtherUsersDir(path) {
		return
	}
	dirPath, name := splitDirAndName(path)
	dir, err := os.OpenFile(dirPath, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err == nil {
		defer dir.Close()
		err = chownToDirOwner(dir, name)
	}
	if err != nil {
		warnChownFailedOnce(filepath.Clean(dirPath), err)
	}
}

// splitDirAndName is filepath.Split, with "." for the current directory. It leaves .. in the directory's
// path, because it may come after a link.
func splitDirAndName(path string) (dir, name string) {
	dir, name = filepath.Split(strings.TrimRight(path, "/"))
	return dir + ".", name
}

// isRootInOtherUsersDir reports whether this process is root, and path is in a directory of another
// user. A directory with the sticky bit is shared, as /tmp is, so its owner has no claim to the files.
func isRootInOtherUsersDir(path string) bool {
	if os.Geteuid() != 0 {
		return false
	}
	dir, _ := splitDirAndName(path)
	var info unix.Stat_t
	return unix.Stat(dir, &info) == nil && info.Uid != 0 && info.Mode&unix.S_ISVTX == 0
}

// chownToDirOwner gives an entry of dir to the owner of dir. That user can replace any name in dir at
// any time, so it works on descriptors.
func chownToDirOwner(dir *os.File, name string) error {
	dirFD := int(dir.Fd())
	fd, err := unix.Openat(dirFD, name, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ELOOP) || errors.Is(err, unix.ENOENT) {
		return nil
	}
	if err != nil {
		return err
	}
	file := os.NewFile(uintptr(fd), name)
	defer file.Close()

	// The links are counted by name, because a hard link can be removed once it is open.
	var owner, opened, named unix.Stat_t
	if err := errors.Join(unix.Fstat(dirFD, &owner), unix.Fstat(fd, &opened)); err != nil {
		return err
	}
	if unix.Fstatat(dirFD, name, &named, unix.AT_SYMLINK_NOFOLLOW) != nil || named.Ino != opened.Ino {
		return nil
	}

	isDir := opened.Mode&unix.S_IFMT == unix.S_IFDIR
	switch {
	case opened.Uid == owner.Uid:
		return nil
	case !isDir && named.Nlink > 1: // it may be any file of this file system
		return nil
	case opened.Uid != 0: // as on NFS with root_squash
		return fmt.Errorf("%q belongs to user %d", name, opened.Uid)
	}

	if err := unix.Fchown(fd, int(owner.Uid), int(owner.Gid)); err != nil {
		return err
	}
	// In a container, root may have the right to give a file away, and none to use it afterwards.
	if errors.Is(unix.Faccessat(dirFD, name, unix.R_OK|unix.W_OK, 0), unix.EACCES) {
		return errors.Join(fs.ErrPermission, unix.Fchown(fd, 0, int(opened.Gid)))
	}

	if !isDir {
		return nil
	}
	// Whoever has created something in it meanwhile has taken it for a directory of root.
	names, err := file.Readdirnames(0)
	for _, name := range names {
		if failed := chownToDirOwner(file, name); failed != nil {
			err = failed
		}
	}
	return err
}

// copyOwnerOfReplacedFile lets root give a new file to the owner of the one that it is to replace. That matters
// in a directory of root in which a group may write, as on a volume of Kubernetes.
func copyOwnerOfReplacedFile(file *os.File, replaced string) {
	var old unix.Stat_t
	if os.Geteuid() != 0 || unix.Lstat(replaced, &old) != nil || old.Uid == 0 {
		return
	}
	if err := file.Chown(int(old.Uid), int(old.Gid)); err != nil {
		warnChownFailedOnce(filepath.Dir(replaced), err)
	}
}

var (
	warnMu   sync.Mutex // guards warnFunc and warned
	warnFunc = func(text string) { fmt.Fprintln(os.Stderr, "warning:", text) }
	warned   = map[string]bool{} // by directory
)

// SetWarnFunc sends the warnings of this process to f, and no longer to standard error.
func SetWarnFunc(f func(text string)) {
	warnMu.Lock()
	defer warnMu.Unlock()
	warnFunc = f
}

func warnChownFailedOnce(dir string, cause error) {
	warnMu.Lock()
	defer warnMu.Unlock()
	if warned[dir] {
		return
	}
	warned[dir] = true
	warnFunc(fmt.Sprintf("what root creates in %s cannot be given to the user of that directory (%v), "+
		"who may be unable to read it: "+
		"run onced as that user, or correct the owner with chown afterwards", dir, cause))
}
