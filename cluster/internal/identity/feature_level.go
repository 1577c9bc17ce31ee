package identity

import (
	"path/filepath"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/internal/oldrelease"
)

// A node runs only beside the previous release. Handshakes tell releases apart by their highest feature level.
const (
	previousRelease      = "0.9.0"
	previousReleaseLevel = 8
)

// CheckDataFeatureLevel refuses the data in dir if this version, which knows the feature levels up to known,
// cannot use it. The caller must call it before anything is written.
func CheckDataFeatureLevel(dir, version string, known uint32) error {
	if dir == "" {
		return nil
	}
	id, err := ReadFile(filepath.Join(dir, FileName))
	if id.Level == 0 { // e7d9c7e had no levels
		if err := oldrelease.Check(dir); err != nil {
			return storage.Refusef("%w", err)
		}
	}
	if err != nil {
		return nil // Open says what is wrong
	}
	if id.Level > known {
		return storage.Refusef("the data in %s is at feature level %d, and onced %s knows only %d: start onced %s or later on it",
			dir, id.Level, version, known, id.LevelVersion)
	}
	return nil
}

// checkPeerFeatureLevel refuses a node that does not know the active level, or the level of the previous
// release. theirs is the highest feature level that the node id knows. A newer node is never refused.
func checkPeerFeatureLevel(self Identity, id string, theirs uint32) *Refusal {
	if theirs = max(theirs, 1); theirs < self.Level {
		return NewFatalRefusal("the cluster is at feature level %d, and %s knows only %d: "+
			"start onced %s or later there", self.Level, id, theirs, self.LevelVersion)
	}
	// This is not fatal: the old nodes go on, and the new one can be put back.
	if theirs < previousReleaseLevel && self.Knows >= previousReleaseLevel {
		return newRefusal("%s runs a version that is too old to work beside that of %s. "+
			"Without downtime: put the former version back on %[2]s, upgrade all nodes to %[3]s, and then to the new version. "+
			"With a short stop: stop all nodes, and start all in the new version (docs/run/upgrade.md#from-an-older-release)",
			id, self.NodeID, previousRelease)
	}
	return nil
}

// RaiseFeatureLevel records the feature level of the data, and a version that knows it.
func (id *Identity) RaiseFeatureLevel(level uint32, version string) {
	if level > max(id.Level, 1) {
		id.Level, id.LevelVersion = level, version
	}
}
