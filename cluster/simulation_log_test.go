package cluster

import (
	"log/slog"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/onced/onced/cluster/storage"
)

// simLog is the log of a simulated node, on a disk in memory. When the node stops,
// the disk loses power, with any part of what was not synced.
type simLog struct {
	*storage.Log
	t     *testing.T
	rnd   *rand.Rand
	disk  *lazySyncFS
	began bool
}

func newSimLog(t *testing.T, seed uint64) *simLog {
	l := &simLog{t: t, rnd: rand.New(rand.NewPCG(seed, 9)), disk: newLazySyncFS(vfs.NewCrashableMem())}
	l.open()
	return l
}

func (l *simLog) reopenAfterPowerCut() {
	l.disk = l.disk.cloneAfterPowerCut(l.t, vfs.CrashCloneCfg{UnsyncedDataPercent: l.rnd.IntN(101), RNG: l.rnd})
	_ = l.Close()
	l.open()
}

func (l *simLog) open() {
	var err error
	l.Log, err = storage.OpenLog("log", storage.LogOptions{
		FS: l.disk, Began: l.began, Logger: slog.New(slog.DiscardHandler),
		Failed: func(err error) { l.t.Errorf("the simulated node's log has failed: %v", err) },
	})
	if err == nil {
		_, err = storage.CheckLog(l.Log)
	}
	if err != nil {
		l.t.Fatalf("opening and checking the simulated node's log: %v", err)
	}
	l.began = true
}
