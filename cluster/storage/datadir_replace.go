package storage

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/fsowner"
)

// A restore or a recovery builds a whole data directory inside the one that it
// replaces. That one may be a mount point, which cannot be renamed, in a folder
// that belongs to somebody else.
const (
	draftDir       = "replacement.part" // may be incomplete
	replacementDir = "replacement"      // is complete, and valid
)

// ReplacementPath returns where the new data of dir waits if a Replace was killed.
func ReplacementPath(dir string) string { return filepath.Join(dir, replacementDir) }

// Draft calls f with a temporary directory in dir, and removes it afterwards. The
// caller must hold the lock of dir.
func Draft(dir string, f func(draft string) error) error {
	draft := filepath.Join(dir, draftDir)
	err := os.RemoveAll(draft) // left by a process that was killed
	if err == nil {
		err = fsowner.Mkdir(draft, 0o700)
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
			err = syncDirRecursively(draft)
		}
		if err == nil {
			err = os.Rename(draft, filepath.Join(dir, replacementDir))
		}
		if err == nil {
			err = moveReplacementIntoDataDir(dir)
		}
		return err
	})
}

// Fill is Replace for a directory that is empty or missing. After an error it is
// empty or missing again.
func Fill(dir string, build func(draft string) error) (err error) {
	missing := fsowner.MissingDirs(dir)
	if err := HoldsNothing(dir); err != nil {
		return err
	}
	if err := fsowner.MkdirAll(dir, 0o700); err != nil {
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
		for _, made := range missing {
			_ = os.Remove(made)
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
			return Refusef("data directory %s is not empty, it holds %s: "+
				"move its content aside, into a folder under its lost+found, or name an empty one", dir, e.Name())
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
		err = moveReplacementIntoDataDir(dir)
	}
	if err != nil {
		return Refusef("data directory %s: a restore or a recovery cannot be finished: %w", dir, err)
	}
	return nil
}

// moveReplacementIntoDataDir moves the parts of a replacement to their places. It can start again after
// any of its steps.
func moveReplacementIntoDataDir(dir string) error {
	from := filepath.Join(dir, replacementDir)
	parts, err := os.ReadDir(from)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	if err := fsowner.SyncDir(os.Open, dir); err != nil { // from here on the old parts are removed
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

	if err := fsowner.SyncDir(os.Open, dir); err != nil {
		return err
	}
	return os.RemoveAll(from)
}

// syncDirRecursively syncs a directory with everything in it.
func syncDirRecursively(dir string) error {
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err == nil {
			err = fsowner.SyncDir(os.Open, path) // works for files, too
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
				return fsowner.Mkdir(target, 0o700)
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
	out, err := fsowner.CreateNew(to)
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
	return s.writeMarkerSnapshot(&raft.SnapshotMeta{Index: index, Term: term, Configuration: members, ConfigurationIndex: index})
}

// InstallFiles makes a state of the files that write puts into dir, which have that format and size.
// check gets it first, when damage does no harm yet: the error is then fsm.ErrDamaged. It is for a
// directory that no node uses, so the present state is removed first, and flushes and compactions of
// the new one are not paced.
func (s *States) InstallFiles(
	format uint32, size int64, write func(dir string) error, check func(*fsm.Machine) error,
) (*fsm.Machine, error) {
	if format != checkpointFormat {
		return nil, fmt.Errorf("%w: the files of its state have format %d", fsm.ErrUnknownFormat, format)
	}

	if s.engine != nil {
		s.closeAndRemoveEngine(s.engine, s.number)
		s.engine = nil
	}
	number, err := s.nextStateDirNumber()
	if err != nil {
		return nil, err
	}
	if space, err := SpaceOf(s.dir); err == nil && space.Free < uint64(size)+minFreeForWrite {
		return nil, Refusef("the state needs %d MiB, and the disk has only %d MiB of free space",
			(size+minFreeForWrite)>>20, space.Free>>20)
	}

	dir := s.stateDirPath(number)
	if err = fsowner.Mkdir(dir, 0o700); err == nil {
		err = write(dir)
	}
	if err == nil {
		err = s.verifyStateDir(dir, check)
	}
	if err != nil {
		_ = os.RemoveAll(dir) // otherwise a start removes it
		return nil, err
	}

	d, err := openDiskState(dir, s.options)
	if err != nil {
		return nil, err
	}
	d.pacer.suspendPacing()
	s.engine, s.number = d, number
	return openOrCreateStateMachine(d)
}

// verifyStateDir opens the state in dir without changing it, and calls check.
func (s *States) verifyStateDir(dir string, check func(*fsm.Machine) error) error {
	d, err := openDiskState(dir, stateOptions{
		ReadOnly: true,
		Cache:    4 << 20,
		Logger:   s.options.Logger,
		Failed:   func(err error) { panic(err) },
	})
	if err == nil {
		err = catchPanic(func() error {
			m, whole, err := fsm.Open(d)
			if err == nil && !whole {
				err = errors.New("its files hold no state")
			}
			if err != nil {
				return err
			}
			return check(m)
		})
		err = errors.Join(err, d.Close())
	}
	_, ofTheDisk := errors.AsType[syscall.Errno](err)
	if err == nil || errors.Is(err, fsm.ErrDamaged) || errors.Is(err, fsm.ErrUnknownFormat) ||
		ofTheDisk && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return fmt.Errorf("%w: %w", fsm.ErrDamaged, trimErrorToFirstLine(err))
}
