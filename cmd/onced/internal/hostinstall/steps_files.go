package hostinstall

import (
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"reflect"
	"syscall"

	"github.com/onced/onced/internal/fsowner"
)

// writeSystemFile replaces a file of root's.
func writeSystemFile(file string, content []byte, mode fs.FileMode) error {
	if err := os.MkdirAll(path.Dir(file), 0o755); err != nil {
		return err
	}
	root, err := os.OpenRoot(path.Dir(file))
	if err != nil {
		return err
	}
	defer root.Close()
	return replaceFile(root, path.Base(file), content, mode, &account{uid: os.Geteuid(), gid: os.Getegid()})
}

// writeSettingsFile replaces a file below dir, which only its owner may read. No link leads the write out of dir.
func writeSettingsFile(dir, name string, content []byte, owner *account) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()

	if err := root.MkdirAll(path.Dir(name), 0o700); err != nil {
		return err
	}
	for parent := name; parent != "."; {
		parent = path.Dir(parent)
		if err := errors.Join(root.Lchown(parent, owner.uid, owner.gid), fsowner.SyncDir(root.Open, parent)); err != nil {
			return err
		}
	}
	return replaceFile(root, name, content, 0o600, owner)
}

// replaceFile puts a file in place by a rename, durably. The temporary name is fixed, so that the next run
// removes what a killed one has left.
func replaceFile(root *os.Root, name string, content []byte, mode fs.FileMode, owner *account) error {
	return fsowner.ReplaceFile(name, content, fsowner.ReplaceOptions{
		Root: root, Mode: mode, UID: owner.uid, GID: owner.gid,
		DraftPath: path.Join(path.Dir(name), "."+path.Base(name)+".onced-new"),
	})
}

// walkTree visits dir and everything in it, and follows no link in it.
func walkTree(dir string, visit func(root *os.Root, name string, entry fs.DirEntry) error) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	return fs.WalkDir(root.FS(), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return visit(root, name, entry)
	})
}

func changeOwnerOfTree(dir string, owner *account) error {
	return walkTree(dir, func(root *os.Root, name string, _ fs.DirEntry) error { return root.Lchown(name, owner.uid, owner.gid) })
}

func checkFolderIsUnchanged(f *folderFacts) error {
	now, err := readFileTree(f.path)
	if err == nil && !reflect.DeepEqual(now, f.tree) {
		return errors.New("the folder has changed since it was checked, so it is not deleted")
	}
	return err
}

// renameFolderForShredding takes the folder away in one step, so that no later run installs half of it.
func renameFolderForShredding(f *folderFacts) error {
	if err := checkFolderIsUnchanged(f); err != nil {
		return err
	}
	if err := writeSystemFile(f.detectService().deletedFolderPath(), []byte(f.path), 0o600); err != nil {
		return err
	}
	parent, err := os.OpenRoot(path.Dir(f.path))
	if err != nil {
		return err
	}
	defer parent.Close()

	if err := parent.Rename(path.Base(f.path), path.Base(f.leftoverPath())); err != nil {
		return err
	}
	return fsowner.SyncDir(parent.Open, ".")
}

// shredTree overwrites all files in dir, because any of them may hold a secret, and deletes dir.
func shredTree(dir string) error {
	err := walkTree(dir, func(root *os.Root, name string, entry fs.DirEntry) error {
		if !entry.Type().IsRegular() {
			return nil
		}
		file, err := root.OpenFile(name, os.O_WRONLY|syscall.O_NONBLOCK, 0)
		if err != nil {
			return err
		}
		defer file.Close()

		// A file with a second name, as after cp -l, may be the only copy in onced-cluster.
		info, err := file.Stat()
		if err != nil || info.Sys().(*syscall.Stat_t).Nlink > 1 {
			return err
		}
		_, err = io.CopyN(file, rand.Reader, info.Size())
		return errors.Join(err, file.Sync())
	})
	if err != nil {
		return err
	}
	return os.RemoveAll(dir)
}
