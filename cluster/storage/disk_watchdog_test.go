package storage

import (
	"errors"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// The watchdog of a store on a disk counts its stalls where the transport looks for
// them, as the one in memory does: a leader with a hung disk stops sending (B04).
func TestB04_DiskWatchdogUsesTheStoresStallCounter(t *testing.T) {
	t.Parallel()
	for name, dir := range map[string]string{"memory": "", "disk": t.TempDir()} {
		s, _ := mustOpenStore(t, dir)
		guard := diskWatchdog{}
		if dir == "" {
			guard = s.Logs.(*checksumLogStore).watchdog
		} else {
			guard = s.Stable.(*stableStore).watchdog
		}
		if guard.stalls != &s.Stalls || guard.stallAfter <= 0 {
			t.Errorf("%s: the watchdog counts stalls at %p, Store.Stalls is at %p, and the timeout is %v; "+
				"want one counter and a positive timeout", name, guard.stalls, &s.Stalls, guard.stallAfter)
		}
	}
}

func TestDiskWatchdogHaltsOnPanicOrEIOButNotOnAFullDisk(t *testing.T) {
	t.Parallel()
	halts := &haltRecorder{}
	watchdog := diskWatchdog{onDamage: halts.add}
	if err := watchdog.runReportingDamage("read", func() error { panic("page 7: invalid") }); !errors.Is(err, errDamaged) {
		t.Fatalf("read that panics: err = %v, want errDamaged", err)
	}
	assertHaltError(t, halts.all()[0], ExitHalted, "read: damaged: page 7: invalid")
	if err := watchdog.runWriteWithDeadline("write", func() error {
		return &os.PathError{Op: "write", Err: syscall.ENOSPC}
	}); err == nil || len(halts.all()) != 1 {
		t.Fatalf("write on a full disk: err = %v, halts = %v; want an error and no second halt", err, halts.all())
	}
	if err := watchdog.runWriteWithDeadline("write", func() error { return syscall.EIO }); err == nil || len(halts.all()) != 2 {
		t.Fatalf("write that fails with EIO: err = %v, halts = %v; want an error and a second halt", err, halts.all())
	}
	assertHaltError(t, halts.all()[1], ExitStalled, "the disk failed")
}

// A hung disk ends the process; a slow one does not (hashicorp/raft#503).
func TestB04_HungDiskHaltsTheNodeButASlowOneDoesNot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		halts := &haltRecorder{}
		var stalls atomic.Int32
		watchdog := diskWatchdog{onDamage: halts.add, stallAfter: defaultStallTimeout, stalls: &stalls}
		takes := func(much time.Duration) {
			if err := watchdog.runWriteWithDeadline("store log entries", func() error {
				time.Sleep(defaultStallTimeout/stallSteps - time.Millisecond)
				if synctest.Wait(); stalls.Load() != 0 {
					t.Error("a write counts as stalled before the watchdog's first interval is over")
				}
				time.Sleep(2 * time.Millisecond)
				if synctest.Wait(); stalls.Load() != 1 {
					t.Error("a write does not count as stalled after the watchdog's first interval")
				}
				time.Sleep(much)
				return nil
			}); err != nil {
				t.Error(err)
			}
			if stalls.Load() != 0 {
				t.Error("a write still counts as stalled after it has returned")
			}
			synctest.Wait()
		}

		takes(defaultStallTimeout - time.Second)
		takes(defaultStallTimeout - time.Second)
		if got := halts.all(); len(got) != 0 {
			t.Fatalf("halts after slow writes within the stall timeout = %v, want none", got)
		}

		takes(2 * defaultStallTimeout)
		if got := halts.all(); len(got) != 1 {
			t.Fatalf("halts after a write that hung for twice the stall timeout = %v, want one", got)
		} else {
			assertHaltError(t, got[0], ExitStalled, "store log entries: the disk has not responded for 8s")
		}
	})
}
