package archive

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/internal/archive/target/targettest"
	"github.com/onced/onced/internal/sleep"
)

func TestAFailingTargetShowsInTheStatusAndWarnsAfterTenSeconds(t *testing.T) {
	var resumed atomic.Bool
	for detail, fault := range map[string]targettest.Hook{
		"segments: the target is away; a restore would end at 2000-01-01T00:00:00": targettest.Fail(errTargetDown),
		"segments: a write has not ended within 10s": func(ctx context.Context, _ targettest.Op, _ string) error {
			for !resumed.Load() && sleep.For(ctx, time.Second/2) == nil {
			}
			return nil
		},
	} {
		t.Run(detail[10:25], func(t *testing.T) {
			withWriterFixture(t, func(f *writerFixture) {
				f.startWriter()
				f.memory.SetHook(fault)
				f.node.appendKeyCommit()
				f.advanceTime(9 * time.Second)
				if s := f.Status(); s.Index != 1 || s.Lag != 9*time.Second || len(f.Warnings()) > 0 {
					f.Errorf("after 9s of failed uploads: status = %+v, warnings = %v; "+
						"want index 1, a lag of 9s and no warning yet", s, f.Warnings())
				}

				f.advanceTime(2 * time.Second)
				f.assertWarning("archive_fails", detail)
				if f.Status().Err == nil {
					f.Error("the archive's status has no error after 11s of failed uploads")
				}

				f.memory.SetHook(nil)
				if f.Status().Err == errNoResponse {
					resumed.Store(true)
				}
				f.advanceTime(time.Second)
				f.assertFullyArchived()
			})
		})
	}
}

func TestArchiveLagGrowsOnlyWhileTheNodeTrailsItsCluster(t *testing.T) {
	withWriterFixture(t, func(f *writerFixture) {
		f.startWriter()
		f.node.withLock(func() { f.node.behind = true })
		f.advanceTime(30 * time.Minute)
		if s := f.Status(); s.Lag < 29*time.Minute || len(f.Warnings()) > 0 {
			f.Errorf("node behind its cluster for 30m: status = %+v, warnings = %v; want that lag and no warning",
				s, f.Warnings())
		}
		f.node.withLock(func() { f.node.behind = false })
		f.advanceTime(time.Second)
		f.node.appendKeyCommit()
		if s := f.Status(); s.Lag > time.Second || len(f.Warnings()) > 0 {
			f.Errorf("after the node caught up: status = %+v, warnings = %v; want a lag of at most 1s and no warning",
				s, f.Warnings())
		}
	})
}

// Whatever happens, the status promises no more than the objects have, every list has its files,
// and the archive becomes complete once the faults end.
func TestTheStatusNeverPromisesMoreThanTheTargetHas(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for seed := range uint64(12) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			withWriterFixture(t, func(f *writerFixture) {
				random := rand.New(rand.NewPCG(seed, 0))
				f.settings.BaseEvery, f.settings.Keep = 20*time.Second, time.Minute
				f.startWriter()
				for step := range 120 {
					f.applyRandomFaultOrEntry(random, step)
					f.advanceTime(time.Duration(random.IntN(4000)) * time.Millisecond)
					s, reach := f.Status(), f.restorableIndex()
					if s.Index > reach {
						f.Fatalf("step %d: a restore would reach only index %d, but the status promises more: %+v",
							step, reach, s)
					}
					if bases := f.objectNames(KindBase); slices.ContainsFunc(bases, func(n Name) bool { return !f.isBaseComplete(n) }) {
						f.Fatalf("step %d: one of the archived bases %v is unreadable or lacks a file", step, bases)
					}
				}

				f.memory.SetHook(nil)
				f.node.withLock(func() { f.node.lowOnSpace = false })
				f.node.appendKeyCommit()
				f.advanceTime(time.Minute)
				f.assertFullyArchived()
			})
		})
	}
}

func (f *writerFixture) applyRandomFaultOrEntry(random *rand.Rand, step int) {
	ops := []targettest.Op{targettest.Put, targettest.Stored, targettest.Get, targettest.List, targettest.Delete}

	switch random.IntN(16) {
	case 0:
		f.memory.SetHook(targettest.Fail(errTargetDown, ops[random.IntN(len(ops))]))
	case 1:
		f.memory.SetHook(delayHook(700 * time.Millisecond))
	case 2:
		f.memory.SetHook(func(ctx context.Context, _ targettest.Op, _ string) error {
			_ = sleep.For(ctx, 10*time.Second)
			return errTargetDown
		})
	case 3, 4:
		f.memory.SetHook(nil)
	case 5:
		f.crashWriter()
		f.node.appendKeyCommit()
		f.startWriter()
	case 6:
		f.node.appendKeyCommit()
		f.node.dropAllAppliedLogEntries()
	case 7:
		f.node.withLock(func() { f.node.lowOnSpace = random.IntN(3) == 0 })
	case 8:
		f.node.appendEntry(raft.LogNoop)
	case 9:
		f.node.appendTick()
	default:
		f.node.appendKeyCommit()
		f.node.setTableFiles("a", fmt.Sprint("t", step/10), fmt.Sprint("u", step))
	}
}
