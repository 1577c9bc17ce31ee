package cluster

import (
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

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

	syncTime atomic.Int64 // in nanoseconds
	// replacing lets readEntry, which runs beside the node, see the log before a power cut or after it.
	replacing sync.RWMutex
}

func newSimLog(t *testing.T, seed uint64) *simLog {
	l := &simLog{t: t, rnd: rand.New(rand.NewPCG(seed, 9)), disk: newLazySyncFS(vfs.NewCrashableMem())}
	l.Log = l.open()
	return l
}

// StoreLogs implements raft.LogStore.
func (l *simLog) StoreLogs(entries []*raft.Log) error {
	time.Sleep(time.Duration(l.syncTime.Load()))
	return l.Log.StoreLogs(entries)
}

func (l *simLog) readEntry(index uint64) (entry raft.Log, found bool) {
	l.replacing.RLock()
	defer l.replacing.RUnlock()
	found = l.GetLog(index, &entry) == nil
	return entry, found
}

func (l *simLog) reopenAfterPowerCut() {
	l.disk = l.disk.cloneAfterPowerCut(l.t, vfs.CrashCloneCfg{UnsyncedDataPercent: l.rnd.IntN(101), RNG: l.rnd})
	before, after := l.Log, l.open()
	l.replacing.Lock()
	l.Log = after
	l.replacing.Unlock()
	_ = before.Close()
}

func (l *simLog) open() *storage.Log {
	log, err := storage.OpenLog("log", storage.LogOptions{
		FS: l.disk, Began: l.began, Logger: slog.New(slog.DiscardHandler),
		Failed: func(err error) { l.t.Errorf("the simulated node's log has failed: %v", err) },
	})
	if err == nil {
		_, err = storage.CheckLog(log)
	}
	if err != nil {
		l.t.Fatalf("opening and checking the simulated node's log: %v", err)
	}
	l.began = true
	return log
}
