package hostinstall

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// maxSettingsFileSize is far above any settings file or bundle of certificates, and below any build of onced.
const maxSettingsFileSize = 4 << 20

// gatherFolderFacts reads the folder on the command line, which is an absolute path.
func gatherFolderFacts(ctx context.Context, folder string, services []serviceFacts) (*folderFacts, error) {
	f := &folderFacts{path: filepath.Join(resolveLinks(filepath.Dir(folder)), filepath.Base(folder))}
	leftover, err := os.Lstat(f.leftoverPath())
	f.hasLeftover = err == nil && leftover.IsDir()

	info, err := os.Lstat(f.path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		f.missing = true
		f.wasInstalled = slices.ContainsFunc(services, func(s serviceFacts) bool {
			deleted, _ := os.ReadFile(s.name.deletedFolderPath())
			return s.running && string(deleted) == f.path
		})
		return f, nil
	case err != nil:
		return nil, err
	case info.Mode()&fs.ModeSymlink != 0:
		f.isLink = true
		return f, nil
	case !info.IsDir():
		return nil, newRefusal("name the folder that has this file", "%s is not a folder", f.path)
	}

	if f.isShared, err = isSharedDirectory(ctx, f.path, info); err != nil || f.isShared {
		return f, err
	}
	f.keepBecause = findReasonToKeep(f.path)
	f.tree, err = readFileTree(f.path)
	return f, err
}

// isSharedDirectory recognises the slip of onced install . in the directory that scp has copied loose files to.
func isSharedDirectory(ctx context.Context, dir string, info fs.FileInfo) (bool, error) {
	if info.Mode()&fs.ModeSticky != 0 {
		return true, nil
	}
	users, err := runProgram(ctx, "getent", "passwd")
	needed := []string{binaryPath, unitDir, runDir, "/var/lib/onced"}
	for line := range strings.Lines(users) {
		if fields := strings.Split(line, ":"); len(fields) == 7 {
			needed = append(needed, fields[5])
		}
	}
	return slices.ContainsFunc(needed, func(path string) bool { return isAtOrBelow(resolveLinks(path), dir) }), err
}

// findReasonToKeep says why a folder must not be deleted, or returns "".
func findReasonToKeep(folder string) string {
	for dir := folder; dir != "/"; dir = filepath.Dir(dir) {
		for _, s := range allServices {
			if isSameFile(dir, s.settingsDir()) {
				return "the service reads " + s.settingsDir()
			}
		}
		if filepath.Base(dir) == "onced-cluster" || isPresent(dir+"/ca/ca.key") || isPresent(dir+"/admin/env.sh") {
			return "it is part of the cluster's folder " + dir + ", which every repair needs"
		}
	}

	if disk, _ := gatherDiskFacts(folder); disk.isMountPoint {
		return "it is a mount point"
	}
	return ""
}

func isSameFile(a, b string) bool {
	first, _ := os.Stat(a)
	second, _ := os.Stat(b)
	return os.SameFile(first, second)
}

func isPresent(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// readFileTree reads a directory, and follows no link in it.
func readFileTree(dir string) (fileTree, error) {
	t := fileTree{files: map[string]string{}, others: map[string]string{}, owners: map[int]bool{}}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return t, err
	}
	defer root.Close()

	err = fs.WalkDir(root.FS(), ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := root.Lstat(name)
		if err != nil {
			return err
		}

		t.owners[int(info.Sys().(*syscall.Stat_t).Uid)] = true
		switch {
		case info.IsDir():
			t.dirs = append(t.dirs, name)
			if name == "data" || name == "backups" { // of a node that has run without the unit
				return fs.SkipDir
			}
		case info.Mode()&fs.ModeSymlink != 0:
			t.others[name] = "a symbolic link"
		case !info.Mode().IsRegular():
			t.others[name] = "not a regular file"
		case info.Size() > maxSettingsFileSize:
			t.others[name] = "too large for a file of settings"
		default:
			t.files[name], err = readRegularFile(root, name)
		}
		return err
	})
	if err != nil {
		return t, fmt.Errorf("%s cannot be read: %v", dir, err)
	}
	return t, nil
}

func readRegularFile(root *os.Root, name string) (string, error) {
	file, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return "", err
	}
	defer file.Close()
	text, err := io.ReadAll(io.LimitReader(file, maxSettingsFileSize))
	return string(text), err
}
