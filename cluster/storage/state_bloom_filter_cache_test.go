package storage

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// The records are in the lowest level, and far larger than the cache.
func TestCachedTableFiltersSaveDiskReadsForNewKeys(t *testing.T) {
	t.Parallel()
	var reads atomic.Int64
	disk := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileReadAt && strings.HasSuffix(op.Path, ".sst") {
			reads.Add(1)
		}
		return nil
	}))
	d, err := openDiskState("state", stateOptions{FS: disk, Cache: 1 << 20, Logger: slog.New(slog.DiscardHandler), Failed: func(err error) { panic(err) }})
	must(t, err)
	d.pacer.suspendPacing()
	const records, newKeys = 6000, 500
	reserve := func(m *fsm.Machine, key string) fsm.Result {
		return applyCommandAtTime(m, 0, &fsm.Command{
			Op: fsmpb.Op_OP_RESERVE, Namespace: "default", Key: key, AttemptId: fmt.Sprint(m.Index()),
			Holder: strings.Repeat("h", 1000),
		})
	}
	m := fsm.New(d)
	for i := range records {
		reserve(m, fmt.Sprint("order-", i))
	}
	must(t, d.compactAll(t.Context()))
	must(t, d.Close())

	readsFor := func(allowed bool) int64 {
		d, err := openDiskState("state", stateOptions{FS: disk, Cache: 1 << 20, Logger: slog.New(slog.DiscardHandler), Failed: func(err error) { panic(err) }})
		must(t, err)
		defer d.Close()
		m := openStateMachine(t, d, false)
		defer (&States{engine: d}).CacheTableFilters(records, allowed)()
		before := reads.Load()
		for i := range newKeys {
			if _, found := m.Record("default", fmt.Sprint("order-", i*1237%records, "-new")); found {
				t.Fatal("a new key has a record")
			}
		}
		n := reads.Load() - before
		for i := 0; i < records; i += 97 {
			if r := reserve(m, fmt.Sprint("order-", i)); r.Outcome == fsm.OutcomeReserved {
				t.Fatalf("the existing key %s was granted again after a restart", r.Record.Key)
			}
		}
		return n
	}
	if with, without := readsFor(true), readsFor(false); with > newKeys/5 || without < newKeys/2 {
		t.Errorf("%d new keys took %d disk reads with cached table filters and %d without, "+
			"want at most %d and at least %d", newKeys, with, without, newKeys/5, newKeys/2)
	}
}

func TestBlockCacheGrowsTemporarilyForTableFilters(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	open := func() *diskState {
		d, err := openDiskState(dir, stateOptions{Cache: 2 << 20, Logger: slog.New(slog.DiscardHandler), Failed: func(err error) { panic(err) }})
		must(t, err)
		return d
	}
	d := open()
	flushRandomRecords(t, d, rand.NewChaCha8([32]byte{}), 8)
	must(t, d.Close())
	large := filepath.Join(dir, "sparse") // so that the state seems to have many records
	must(t, os.WriteFile(large, nil, 0o600))
	must(t, os.Truncate(large, filterShare*8<<20))
	d = open()
	defer d.Close()
	cached := func() int64 {
		d.Scan(allRecordsSpan, func(_, _ []byte) bool { return true })
		return d.cache.Size()
	}
	before := cached()
	done := (&States{engine: d}).CacheTableFilters(4<<20/FilterBytes, true)
	during := cached()
	done()
	if after := cached(); before > 2<<20 || during < 4<<20 || during > 6<<20 || after <= 2<<20 || after > 3<<20 {
		t.Errorf("the cache has %d bytes before, %d during and %d after CacheTableFilters, "+
			"want at most 2 MiB, 4 to 6 MiB, and 2 to 3 MiB", before, during, after)
	}
}
