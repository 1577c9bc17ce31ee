package archive

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/internal/archive/target/targettest"
	"github.com/onced/onced/internal/sleep"
)

func TestAnHourlyBaseReadsOnlyNewFilesAlsoAfterARestart(t *testing.T) {
	withWriterFixture(t, func(f *writerFixture) {
		f.startWriter()
		f.assertFullyArchived()
		if got := f.node.takeOpenedFiles(); got != "a b manifest" {
			f.Errorf("the first base read the files %q, want a, b and manifest", got)
		}
		for i, table := range []string{"c", "d"} {
			f.node.setTables("a", table)
			f.node.appendCommit()
			f.advanceTime(59 * time.Minute)
			f.assertObjectCount(i+1, KindBase)
			f.advanceTime(time.Minute)
			f.assertObjectCount(i+2, KindBase)
			f.assertFullyArchived()
			if got := f.node.takeOpenedFiles(); got != table+" manifest" {
				f.Errorf("base %d read the files %q, want only the new table %s and manifest", i+2, got, table)
			}
			f.stopWriter()
			f.startWriter()
		}
	})
}

func TestABaseFollowsAGapAtOnce(t *testing.T) {
	withWriterFixture(t, func(f *writerFixture) {
		f.startWriter()
		f.node.withLock(func() { f.node.state++ })
		f.node.setTables("a", "b") // the same names and sizes
		f.node.appendCommit()
		f.node.truncateLog()
		f.setFileUploadHook(delayHook(time.Minute))
		f.advanceTime(time.Second)
		f.node.appendCommit()
		f.advanceTime(2 * time.Minute)
		f.assertObjectCount(1, KindSegment) // segments go on beside a base
		if s := f.Status(); s.Index != 1 || s.Lag < 2*time.Minute {
			f.Errorf("status while the base after a gap in the log is uploading = %+v, "+
				"want index 1 and a lag of at least 2m", s)
		}
		f.assertWarning("archive_lags", "a restore would end at")
		f.advanceTime(time.Minute)
		f.assertFullyArchived()
		if f.memory.Bytes(objectNameForContent("table a of state 1")) == nil {
			f.Error("a table was not uploaded after a snapshot replaced the state: the old one of " +
				"that name is taken for it")
		}
	})
}

func TestABaseSoonFollowsTheReturnOfTheTarget(t *testing.T) {
	withWriterFixture(t, func(f *writerFixture) {
		f.startWriter()
		f.memory.SetHook(targettest.Fail(errTargetDown))
		f.runBusyHours(2)
		f.advanceTime(10 * time.Second)
		f.node.truncateLog()
		f.memory.SetHook(nil)
		f.advanceTime(time.Second + shortenedRetryDelay)
		f.assertFullyArchived()
	})
}

func TestABaseReplacesFilesThatAreMissingOrCut(t *testing.T) {
	withWriterFixture(t, func(f *writerFixture) {
		f.startWriter()
		f.memory.Remove(objectNameForContent(f.node.tables["a"])) // as a lifecycle rule does
		f.memory.Set(objectNameForContent(f.node.tables["b"]), []byte("table"))
		f.node.appendCommit()
		f.advanceTime(time.Hour)
		f.assertFullyArchived()
	})
}

func TestALostBaseIsNoticedAndReplaced(t *testing.T) {
	for name, lose := range map[string]func(f *writerFixture){
		"the prefix is emptied": func(f *writerFixture) {
			for _, name := range f.memory.Names("") {
				f.memory.Remove(name)
			}
		},
		"a file is deleted":           func(f *writerFixture) { f.memory.Remove(objectNameForContent(f.node.tables["a"])) },
		"a file is in cold storage":   func(f *writerFixture) { f.memory.Freeze(objectNameForContent(f.node.tables["a"])) },
		"the list is in cold storage": func(f *writerFixture) { f.memory.Freeze(f.objectNames(KindBase)[0].String()) },
	} {
		for _, within := range []time.Duration{checkEvery, idleCheckEvery} {
			t.Run(fmt.Sprint(name, " ", within), func(t *testing.T) {
				withWriterFixture(t, func(f *writerFixture) {
					f.startWriter()
					f.advanceTime(90 * time.Second)
					lose(f)
					f.memory.SetHook(func(_ context.Context, op targettest.Op, name string) error {
						if op == targettest.Put && strings.HasPrefix(name, testOwner.Prefix(KindBase)) {
							return errTargetDown
						}
						return nil
					})

					if within == checkEvery {
						f.node.appendCommit()
					}
					f.advanceTime(within)
					if s := f.Status(); s.Index != 0 || s.Lag == 0 {
						f.Errorf("status after the only base was lost = %+v, want index 0 and a lag", s)
					}

					f.memory.SetHook(nil)
					f.advanceTime(maxRetryDelay)
					f.assertFullyArchived()
				})
			})
		}
	}
}

func TestTheCheckOfAWholeBaseCostsLittle(t *testing.T) {
	withWriterFixture(t, func(f *writerFixture) {
		f.startWriter()
		checksIn := func(minutes int, each func() uint64, fault error) int64 {
			var checks atomic.Int64
			f.memory.SetHook(func(_ context.Context, op targettest.Op, name string) error {
				if op == targettest.List && name == testOwner.Prefix(KindBase) {
					checks.Add(1)
					return fault
				}
				return nil
			})
			for range minutes {
				each()
				f.advanceTime(time.Minute)
			}
			return checks.Load()
		}
		idle, busy, failing := checksIn(30, f.node.appendTick, nil), checksIn(10, f.node.appendCommit, nil), checksIn(10, f.node.appendCommit, errTargetDown)
		if idle != 3 || busy != 10 || failing != 10 || f.node.checkpoints != 1 {
			f.Errorf("the base was checked %d times while idle, %d while busy and %d while failing, "+
				"with %d checkpoints; want 3, 10, 10 and 1", idle, busy, failing, f.node.checkpoints)
		}
		f.assertFullyArchived()
	})
}

func TestADamagedTableIsInNoBase(t *testing.T) {
	withWriterFixture(t, func(f *writerFixture) {
		f.node.damagedFile = "b"
		f.startWriter()
		f.advanceTime(11 * time.Second)
		f.assertObjectCount(0, KindBase)
		f.assertWarning("archive_fails", "base: b is damaged; no base is whole yet")
		if s := f.Status(); s.Index != 0 || s.Lag != 11*time.Second || len(f.node.linkedFiles()) > 0 {
			f.Errorf("with a damaged table: status = %+v, linked files = %v; want index 0, a lag of 11s and no files",
				s, f.node.linkedFiles())
		}
	})
}

func TestACheckpointFreesItsSpace(t *testing.T) {
	for name, c := range map[string]struct {
		fault func(*writerFixture)
		err   string
	}{
		"the disk is low on space": {func(f *writerFixture) {
			f.node.withLock(func() { f.node.lowOnSpace = true })
			f.advanceTime(time.Second)
		}, "less than twice its reserve"},
		"an upload fails": {func(f *writerFixture) {
			f.setFileUploadHook(targettest.Fail(errTargetDown))
			f.advanceTime(30 * time.Second)
		}, errTargetDown.Error()},
	} {
		t.Run(name, func(t *testing.T) {
			withWriterFixture(t, func(f *writerFixture) {
				f.setFileUploadHook(delayHook(20 * time.Second))
				f.startWriter()
				f.advanceTime(21 * time.Second)
				if got := f.node.linkedFiles(); !slices.Equal(got, []string{"b", "manifest"}) {
					f.Errorf("after the first upload the checkpoint links %v, want only b and manifest", got)
				}
				c.fault(f)
				if got := f.node.linkedFiles(); len(got) > 0 {
					f.Errorf("after the base failed, its checkpoint still links %v, want none", got)
				}
				f.advanceTime(time.Minute)
				f.assertObjectCount(0, KindBase)
				f.assertWarning("archive_fails", c.err)

				f.node.takeOpenedFiles()
				f.node.withLock(func() { f.node.lowOnSpace = false })
				f.memory.SetHook(nil)
				f.advanceTime(maxRetryDelay)
				f.assertFullyArchived()
				if got := f.node.takeOpenedFiles(); strings.HasPrefix(got, "a") {
					f.Errorf("the retry of the base read %q, want it to skip the table a, which is uploaded", got)
				}
			})
		})
	}
}

func TestAFirstBaseOfSeveralHoursRenewsItsCheckpointAndShowsNoFailure(t *testing.T) {
	withWriterFixture(t, func(f *writerFixture) {
		f.node.setTables("a", "b", "c", "d")
		f.memory.SetHook(targettest.Fail(errTargetDown))
		f.startWriter()
		f.setFileUploadHook(delayHook(25 * time.Minute))
		f.advanceTime(2 * time.Minute)
		f.assertWarning("archive_lags", "no base is whole yet")
		f.advanceTime(time.Hour)
		f.assertWarning("archive_lags", "no base is whole yet")
		if got := f.node.linkedFiles(); f.node.checkpoints != 2 || !slices.Equal(got, []string{"c", "d", "manifest"}) {
			f.Errorf("after an hour of uploads, checkpoint %d links %v; want checkpoint 2 with c, d and manifest",
				f.node.checkpoints, got)
		}
		f.advanceTime(90 * time.Minute)
		f.assertFullyArchived()
	})
}

func TestATargetThatIsAwayCausesNoCheckpoint(t *testing.T) {
	withWriterFixture(t, func(f *writerFixture) {
		f.memory.SetHook(targettest.Fail(errTargetDown))
		f.startWriter()
		f.runBusyHours(2)
		if f.node.checkpoints > 0 {
			f.Errorf("%d checkpoints were made while the target was down, want 0", f.node.checkpoints)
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
					f.takeRandomStep(random, step)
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
				f.node.appendCommit()
				f.advanceTime(time.Minute)
				f.assertFullyArchived()
			})
		})
	}
}

func (f *writerFixture) takeRandomStep(random *rand.Rand, step int) {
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
		f.node.appendCommit()
		f.startWriter()
	case 6:
		f.node.appendCommit()
		f.node.truncateLog()
	case 7:
		f.node.withLock(func() { f.node.lowOnSpace = random.IntN(3) == 0 })
	case 8:
		f.node.appendEntry(raft.LogNoop)
	case 9:
		f.node.appendTick()
	default:
		f.node.appendCommit()
		f.node.setTables("a", fmt.Sprint("t", step/10), fmt.Sprint("u", step))
	}
}
