package storage

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
)

// A restore or a recovery builds a whole data directory inside the one that it
// replaces. That one may be a mount point, which cannot be renamed, in a folder
// that belongs to somebody else.
const (
	draftDir       = "replacement.part" // may be incomplete
	replacementDir = "replacement"      // is complete, and valid
)

// Draft calls f with a temporary directory in dir, and removes it afterwards. The
// caller must hold the lock of dir.
func Draft(dir string, f func(draft string) error) error {
	draft := filepath.Join(dir, draftDir)
	err := os.RemoveAll(draft) // left by a process that was killed
	if err == nil {
		err = os.Mkdir(draft, 0o700)
	}
	if err != nil {
		return Refusef("data directory %s cannot be written to: %w", dir, err)
	}
	err = f(draft)
	if left := os.RemoveAll(draft); err == nil {
		err = left
	}
	return err
}

// Replace replaces everything in dir by what build creates. Whenever the process
// ends, the next start finds either the old data or the new data, complete. The
// caller must hold the lock of dir.
func Replace(dir string, build func(draft string) error) error {
	return Draft(dir, func(draft string) error {
		err := build(draft)
		if err == nil {
			err = syncAll(draft)
		}
		if err == nil {
			err = os.Rename(draft, filepath.Join(dir, replacementDir))
		}
		if err == nil {
			err = adopt(dir)
		}
		return err
	})
}

// Fill is Replace for a directory that is empty or missing. After an error it is
// empty or missing again.
func Fill(dir string, build func(draft string) error) (err error) {
	_, missing := os.Lstat(dir)
	if err := HoldsNothing(dir); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return Refusef("data directory %s cannot be made: %w", dir, err)
	}
	unlock, err := Lock(dir)
	if err != nil {
		return err
	}
	defer func() { _ = unlock() }()
	if err := HoldsNothing(dir); err != nil { // another process was faster
		return err
	}
	if err = Replace(dir, build); err != nil {
		_ = os.Remove(filepath.Join(dir, lockFile))
		if missing != nil {
			_ = os.Remove(dir)
		}
	}
	return err
}

// HoldsNothing returns an error unless dir is empty or missing.
func HoldsNothing(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Refusef("data directory %s cannot be read: %w", dir, err)
	}
	for _, e := range entries {
		switch e.Name() {
		case lockFile, draftDir, "lost+found":
		default:
			return Refusef("data directory %s is not empty, it holds %s: move its content aside, or name an empty one", dir, e.Name())
		}
	}
	return nil
}

// FinishReplace completes a Replace whose process was killed. It must be called
// before anything else reads dir.
func FinishReplace(dir string) error {
	_, noDraft := os.Lstat(filepath.Join(dir, draftDir))
	_, nothing := os.Lstat(filepath.Join(dir, replacementDir))
	if noDraft != nil && nothing != nil {
		return nil
	}
	unlock, err := Lock(dir)
	if err != nil {
		return err
	}
	defer func() { _ = unlock() }()
	if err = os.RemoveAll(filepath.Join(dir, draftDir)); err == nil {
		err = adopt(dir)
	}
	if err != nil {
		return Refusef("data directory %s: a restore or a recovery cannot be finished: %w", dir, err)
	}
	return nil
}

// adopt moves the parts of a replacement to their places. It can start again after
// any of its steps.
func adopt(dir string) error {
	from := filepath.Join(dir, replacementDir)
	parts, err := os.ReadDir(from)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := SyncDir(dir); err != nil { // from here on the old parts are removed
		return err
	}
	for _, part := range parts {
		if part.Name() == lockFile {
			continue
		}
		to := filepath.Join(dir, part.Name())
		if err := os.RemoveAll(to); err != nil {
			return err
		}
		if err := os.Rename(filepath.Join(from, part.Name()), to); err != nil {
			return err
		}
	}
	if err := SyncDir(dir); err != nil {
		return err
	}
	return os.RemoveAll(from)
}

// syncAll syncs a directory with everything in it.
func syncAll(dir string) error {
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err == nil {
			err = SyncDir(path) // works for files, too
		}
		return err
	})
}

// Copy copies log, votes, snapshots and state from one data directory to another.
// The tables of a state never change, so they are linked if possible: the copy of a
// large state takes no time.
func Copy(from, to string) error {
	for _, name := range []string{VoteFile, LogDir, SnapshotsDir, StateDir} {
		err := filepath.WalkDir(filepath.Join(from, name), func(path string, d fs.DirEntry, err error) error {
			if d == nil && errors.Is(err, fs.ErrNotExist) {
				return nil // Open reports what is missing
			}
			if err != nil {
				return err
			}
			inside, err := filepath.Rel(from, path)
			if err != nil {
				return err
			}
			target := filepath.Join(to, inside)
			switch {
			case d.IsDir():
				return os.Mkdir(target, 0o700)
			case filepath.Ext(path) == ".sst" && os.Link(path, target) == nil:
				return nil
			}
			return copyFile(path, target)
		})
		if err != nil {
			return fmt.Errorf("copy the data: %w", err)
		}
	}
	return nil
}

func copyFile(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}

// ForgetLog removes log, votes and snapshots from a data directory, and keeps the
// state.
func ForgetLog(dir string) error {
	var err error
	for _, name := range []string{VoteFile, LogDir, SnapshotsDir} {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, name)))
	}
	return err
}

// Seed starts a new log with the present state, which is that of index, as if these
// members had sent it as a snapshot. raft must not have run here.
func (s *Store) Seed(index uint64, members raft.Configuration) error {
	const term = 1
	if err := s.Stable.SetUint64([]byte(keyTerm), term); err != nil {
		return err
	}
	return s.mark(&raft.SnapshotMeta{Index: index, Term: term, Configuration: members, ConfigurationIndex: index})
}
