package main

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/onced/onced/internal/fsowner"
	"github.com/onced/onced/internal/oldrelease"
)

// Names in a data directory.
const (
	identityFile     = "identity.json"
	nextIdentityFile = "identity.migrated"
	oldDir           = "before-migration"
	movingDir        = oldDir + ".part" // oldDir, until all old files are in it
	receiptFile      = "migration.json" // in oldDir
	draftsDir        = "migration.part"
	draftSuffix      = ".part" // of a file, until it is whole
)

var (
	oldData = []string{"raft.db", "wal", "snapshots"}
	newData = []string{"raft.db", "log", "snapshots", "state", nextIdentityFile}
)

// directory is the data directory of a node. Each method that changes it can be
// repeated after a crash at any point.
type directory string

func (d directory) path(names ...string) string {
	return filepath.Join(string(d), filepath.Join(names...))
}

func (d directory) has(names ...string) bool {
	_, err := os.Lstat(d.path(names...))
	return !errors.Is(err, fs.ErrNotExist)
}

func (d directory) same(other directory) bool {
	a, errA := os.Stat(string(d))
	b, errB := os.Stat(string(other))
	return errA == nil && errB == nil && os.SameFile(a, b)
}

// blocked reports whether a migration keeps all versions from starting on d.
func (d directory) blocked() bool { return oldrelease.Migrating(string(d)) }

// migrated reports whether a new node may have run on d.
func (d directory) migrated() bool {
	return !d.blocked() && d.receipt().State != "" && !oldrelease.HasOldData(string(d))
}

// usedSinceMigration reports whether a new node has run on d: each start stores the term.
func (d directory) usedSinceMigration() bool {
	sum, _ := fileDigest(d.path("raft.db"))
	return sum != d.receipt().Votes
}

// receipt has the digests of what installNewData wrote. It is empty before that.
type receipt struct{ State, Votes string }

func (d directory) receipt() (r receipt) {
	if b, err := os.ReadFile(d.path(oldDir, receiptFile)); err == nil {
		_ = json.Unmarshal(b, &r)
	}
	return r
}

// copyOld copies the old files, wherever an earlier run has left them.
func (d directory) copyOld(to string) error {
	if d.has(oldDir) && !d.blocked() {
		return fmt.Errorf("%s is left from another migration: move it away", d.path(oldDir))
	}
	if err := os.Mkdir(to, 0o700); err != nil {
		return err
	}
	for _, name := range append([]string{identityFile}, oldData...) {
		if d.has(oldDir) {
			name = filepath.Join(oldDir, name)
		} else if d.blocked() && d.has(movingDir, name) {
			name = filepath.Join(movingDir, name)
		}
		if !d.has(name) {
			continue
		}
		if out, err := exec.Command("cp", "-RL", "--", d.path(name), to).CombinedOutput(); err != nil {
			return fmt.Errorf("cannot copy %s to TMPDIR: %w: %s", d.path(name), err, out)
		}
	}
	return nil
}

// setOldDataAside blocks d, and moves the old files to oldDir. d never looks empty meanwhile,
// or a node would start on it as new.
func (d directory) setOldDataAside(printf func(string, ...any)) error {
	if d.has(oldDir) {
		return nil
	}

	if !d.blocked() {
		identity, err := os.ReadFile(d.path(identityFile))
		if err != nil {
			return err
		}
		if err := os.MkdirAll(d.path(movingDir), 0o700); err != nil {
			return err
		}
		if err := d.write(filepath.Join(movingDir, identityFile), identity); err != nil {
			return err
		}
		if err := d.write(identityFile, []byte(oldrelease.Marker)); err != nil {
			return err
		}
	}

	for _, name := range oldData {
		if !d.has(name) {
			continue
		}
		printf("%s: moving %s to %s", d, name, oldDir)
		if err := renameAndSync(d.path(name), d.path(movingDir, name)); err != nil {
			return err
		}
	}
	return renameAndSync(d.path(movingDir), d.path(oldDir))
}

// installNewData moves into d what seed makes of the file state.
func (d directory) installNewData(state string, seed func(draft string) error) error {
	for _, name := range append([]string{filepath.Join(oldDir, receiptFile), draftsDir}, newData...) {
		if err := os.RemoveAll(d.path(name)); err != nil {
			return err
		}
	}

	if err := os.Mkdir(d.path(draftsDir), 0o700); err != nil {
		return err
	}
	draft, err := os.MkdirTemp(d.path(draftsDir), "") // a new name: the writer of a killed run may live on
	if err != nil {
		return err
	}
	if err := seed(draft); err != nil {
		return err
	}

	if err := errors.Join(d.chownAndSync(draft), d.chownAndSync(d.path(oldDir)), d.chownAndSync(d.path("LOCK"))); err != nil {
		return err
	}
	for _, name := range newData {
		if err := renameAndSync(filepath.Join(draft, name), d.path(name)); err != nil {
			return err
		}
	}
	if err := os.RemoveAll(d.path(draftsDir)); err != nil {
		return err
	}

	var r receipt
	if r.State, err = fileDigest(state); err != nil {
		return err
	}
	if r.Votes, err = fileDigest(d.path("raft.db")); err != nil {
		return err
	}
	b, _ := json.Marshal(r) // two strings
	return d.write(filepath.Join(oldDir, receiptFile), b)
}

// unblock lets a new node start on d.
func (d directory) unblock() error {
	if !d.blocked() {
		return nil
	}
	return renameAndSync(d.path(nextIdentityFile), d.path(identityFile))
}

// chownAndSync syncs a tree. Under root it also gives it to the owner of the old data, as
// whom the node runs.
func (d directory) chownAndSync(tree string) error {
	info, err := os.Stat(d.path(oldDir, "raft.db"))
	if err != nil {
		return err
	}
	owner := info.Sys().(*syscall.Stat_t)
	return filepath.WalkDir(tree, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && os.Geteuid() == 0 {
			err = os.Lchown(path, int(owner.Uid), int(owner.Gid))
		}
		if err == nil && entry.Type() != fs.ModeSymlink {
			err = fsowner.SyncDir(os.Open, path) // works for files, too
		}
		return err
	})
}

// write replaces a file atomically. Its draft has a fixed name, so that the repetition of a killed
// run leaves none among the old files.
func (d directory) write(name string, b []byte) error {
	draft := d.path(name + draftSuffix)
	if err := os.RemoveAll(draft); err != nil {
		return err
	}
	f, err := os.OpenFile(draft, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600) // follows no link
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := renameAndSync(draft, d.path(name)); err != nil {
		return err
	}
	return fsowner.SyncDir(os.Open, string(d))
}

func renameAndSync(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return errors.Join(fsowner.SyncDir(os.Open, filepath.Dir(to)), fsowner.SyncDir(os.Open, filepath.Dir(from)))
}

func fileDigest(file string) (string, error) {
	f, err := os.Open(file)
	if err != nil {
		return "", err
	}
	defer f.Close()
	sum := sha256.New()
	_, err = io.Copy(sum, f)
	return hex.EncodeToString(sum.Sum(nil)), err
}
