package storage

import (
	"context"
	"hash/crc32"
	"path/filepath"
	"time"

	"github.com/gofrs/flock"

	"github.com/onced/onced/internal/fsowner"
)

// Names inside the data directory.
const (
	VoteFile     = "raft.db" // term and vote
	LogDir       = "log"
	StateDir     = "state"
	SnapshotsDir = "snapshots"
	lockFile     = "LOCK"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// lockTimeout is how long a node waits for the lock of its data directory: a
// process that was killed a moment ago may still hold it.
const lockTimeout = time.Second

// Lock locks a data directory until unlock is called or the process ends.
func Lock(dir string) (unlock func() error, err error) {
	l := flock.New(filepath.Join(dir, lockFile), flock.SetPermissions(0o600))
	ctx, cancel := context.WithTimeout(context.Background(), lockTimeout)
	defer cancel()
	ok, err := l.TryLockContext(ctx, lockTimeout/20)
	if err != nil && ctx.Err() == nil {
		return nil, Refusef("data directory %s cannot be locked: %w", dir, err)
	}
	if !ok {
		return nil, Refusef("data directory %s is in use by another process", dir)
	}
	fsowner.Inherit(l.Path())
	return l.Close, nil
}
