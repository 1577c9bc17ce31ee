package storage

import (
	"log/slog"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// raft deletes entries that conflict with the leader's, and then appends those. It does not
// recover if only the deletion succeeds.
func TestTheEndOfTheLogIsReplacedOrTheNodeHalts(t *testing.T) {
	t.Parallel()
	disk, halts := vfs.NewMem(), &haltRecorder{}
	free := func(bytes uint64) { disk.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: bytes, TotalBytes: 1 << 30}) }
	l := mustOpenLog(t, disk, false)
	defer l.Close()
	s := &checksumLogStore{inner: l, watchdog: diskWatchdog{onDamage: halts.add}}
	claim := func(index uint64) error {
		return s.StoreLog(commandEntry(t, index, &fsm.Command{Op: fsmpb.Op_OP_RESERVE}))
	}
	appendLogEntries(t, s, 1, 5)

	free(minFreeForMaintenance - 1)
	must(t, s.DeleteRange(4, 5))
	must(t, claim(4))
	if err := claim(5); !isDiskFullError(err) || len(halts.all()) > 0 {
		t.Fatalf("ordinary append on a full disk: err = %v, halts = %v; want a disk-full error and no halt",
			err, halts.all())
	}

	must(t, s.DeleteRange(4, 4))
	free(minFreeForDelete - 1)
	if err := claim(4); !isDiskFullError(err) || len(halts.all()) != 1 {
		t.Fatalf("append on a disk that filled up after the log's end was deleted: err = %v, halts = %v; "+
			"want a disk-full error and one halt", err, halts.all())
	}
	assertHaltError(t, halts.all()[0], ExitStalled, "start the node again")
}

func TestAFailedFlushEndsTheNodeUnlessItMayPass(t *testing.T) {
	t.Parallel()
	for cause, ends := range map[syscall.Errno]bool{syscall.EACCES: true, syscall.ENOENT: true, syscall.EIO: true, syscall.EROFS: true, syscall.EMFILE: false} {
		var tries atomic.Int32
		halts := &haltRecorder{}
		disk := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst") && tries.Add(1) == 1 {
				return cause
			}
			return nil
		}))
		s, err := openDiskState("state", stateOptions{FS: disk, Logger: slog.New(slog.DiscardHandler), Failed: func(err error) { halts.add(toHaltError(err)) }})
		must(t, err)
		s.Commit([]fsm.Change{{Key: []byte("a"), Value: []byte("1")}})
		must(t, s.Flush())
		must(t, s.Close())
		if got := halts.all(); (len(got) > 0) != ends {
			t.Errorf("flush that fails with %q: halts = %v, want a halt = %t", cause, got, ends)
		} else if ends {
			assertHaltError(t, got[0], ExitStalled, cause.Error())
		}
	}
}
