package identity

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
)

// RefuseDataWithoutIdentity returns an error if dir, which has no identity, holds other data of a node.
func RefuseDataWithoutIdentity(dir string) error {
	for _, name := range []string{storage.VoteFile, storage.LogDir, storage.SnapshotsDir, storage.StateDir} {
		if _, err := os.Lstat(filepath.Join(dir, name)); !errors.Is(err, fs.ErrNotExist) {
			return storage.Refusef("data directory %s holds %s but no %s: put the old %[3]s back. If it is lost: %[4]s",
				dir, name, FileName, storage.SeeDamaged)
		}
	}
	return nil
}

// CheckRaftStateNotLost returns an error if a node with this identity must not start on what
// its storage holds. An emptied directory opens as a new one: on a node that has
// started before, that is lost data, not a first start. The exception is a node that
// was admitted and then killed before the leader had sent it anything. It has no data
// yet. It gets a vote only once it has, and is no longer Joining then.
func CheckRaftStateNotLost(id Identity, hasState bool) error {
	if id.Initialised && !id.Joining && !hasState {
		return newEmptiedLogError(id.NodeID)
	}
	return nil
}

func newEmptiedLogError(nodeID string) error {
	return storage.Refusef("%s has started before, but its %s is empty. Put the old disk back. If it is lost: %s",
		nodeID, storage.LogDir, storage.SeeDamaged)
}

// HasNeverStarted reports whether dir belongs to a node that has only waited for its first
// start. Such a node has never voted and has no records, so a restore may replace it.
func HasNeverStarted(dir string) bool {
	id, err := ReadFile(filepath.Join(dir, FileName))
	return err == nil && !id.Initialised
}

// WithDataDirLock runs f while no node can start on the data in dir. version is that of this program.
func WithDataDirLock(dir, version string, f func() error) error {
	if err := storage.FinishReplace(dir); err != nil {
		return err
	}
	if _, err := ReadFile(filepath.Join(dir, FileName)); errors.Is(err, fs.ErrNotExist) {
		return storage.Refusef("%s holds no data of a node: name its --data-dir", dir)
	}
	if err := CheckDataFeatureLevel(dir, version, fsm.Level); err != nil {
		return err
	}
	unlock, err := storage.Lock(dir)
	if err != nil {
		return err
	}
	defer func() { _ = unlock() }()
	return f()
}
