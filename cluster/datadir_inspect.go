package cluster

import (
	"os"
	"path/filepath"

	"github.com/onced/onced/cluster/internal/identity"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
)

// InspectDataDir is StandingOf for a program that is about to be installed. It returns an error if this program,
// whose version is given for the message, would refuse the format of the data. It changes nothing, and the node may be running.
func InspectDataDir(dataDir, version string) (Standing, error) {
	pending := storage.ReplacementPath(dataDir)
	if _, err := os.Lstat(filepath.Join(pending, identity.FileName)); err == nil {
		dataDir = pending // the next start finishes that restore or recovery
	}

	standing, err := StandingOf(dataDir)
	if err != nil {
		return standing, storage.Refusef("%s: %w", filepath.Join(dataDir, identity.FileName), err)
	}
	if standing.NodeID == "" {
		if err := identity.RefuseDataWithoutIdentity(dataDir); err != nil {
			return standing, err
		}
	}
	return standing, identity.CheckDataFeatureLevel(dataDir, version, fsm.Level)
}
