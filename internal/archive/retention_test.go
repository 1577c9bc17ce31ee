package archive

import (
	"context"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/onced/onced/internal/archive/target/targettest"
	"github.com/onced/onced/internal/sleep"
)

// setHookAndRecordDeletions makes fault the target's hook, and records each object that is deleted.
func (f *writerFixture) setHookAndRecordDeletions(fault targettest.Hook) *[]Name {
	deleted := new([]Name)
	f.memory.SetHook(func(ctx context.Context, op targettest.Op, object string) error {
		if err := fault(ctx, op, object); err != nil || op != targettest.Delete {
			return err
		}
		name, _ := ParseName(object)
		*deleted = append(*deleted, name)
		return nil
	})
	return deleted
}

func noFaultHook(context.Context, targettest.Op, string) error { return nil }

func TestRetentionKeepsNeededAndForeignObjects(t *testing.T) {
	withWriterFixture(t, func(f *writerFixture) {
		foreign := []string{testOwner.Prefix(KindFile) + "notes.txt"}
		for _, other := range []Owner{{testOwner.ClusterID, "a12"}, {"01d", testOwner.Instance}} {
			foreign = append(foreign,
				other.Prefix(KindFile)+filepath.Base(objectNameForContent("")),
				Name{Owner: other, Kind: KindBase, Last: 1}.String(),
				Name{Owner: other, Kind: KindSegment, First: 1, Last: 1}.String())
		}
		for _, name := range foreign {
			f.memory.Set(name, []byte("x"))
		}

		f.settings.Keep = 3 * time.Hour
		f.startWriter()
		f.advanceHoursWithWrites(8)
		f.assertFullyArchived()

		f.assertObjectCount(3, KindBase)
		for _, base := range f.objectNames(KindBase) {
			if !f.isBaseComplete(base) || f.restorableIndexFrom(base.Last) != f.node.Index() {
				f.Errorf("after old objects were removed, a restore from the kept base %s does not "+
					"reach the last entry", base)
			}
		}
		f.assertObjectCount(3, KindSegment)
		f.assertObjectCount(1+2*4, KindFile) // the table a, and two files for each hour in which they are kept

		for _, name := range foreign {
			if f.memory.Bytes(name) == nil {
				f.Errorf("retention has removed %s, which is not an object of this node", name)
			}
		}
	})
}

func TestRetentionDeletesBasesBeforeFilesAndSegments(t *testing.T) {
	withWriterFixture(t, func(f *writerFixture) {
		f.startWriter()
		f.advanceHoursWithWrites(3)
		f.stopWriter()
		f.settings.Keep = time.Hour
		deleted := f.setHookAndRecordDeletions(noFaultHook)
		f.advanceTime(time.Minute)
		f.startWriter()
		var kinds []Kind
		for _, name := range *deleted {
			kinds = append(kinds, name.Kind)
		}
		if !slices.Equal(slices.Compact(kinds), []Kind{KindBase, KindFile, KindSegment}) {
			f.Errorf("retention deleted %v, want bases first, then files, then segments", *deleted)
		}
	})
}

func TestRetentionKeepsTheNewestCompleteBaseAtAnyAge(t *testing.T) {
	withWriterFixture(t, func(f *writerFixture) {
		f.settings.Keep = 2 * time.Hour
		f.startWriter()
		f.advanceHoursWithWrites(2)
		f.node.withLock(func() { f.node.damagedFile = "manifest" })
		f.memory.Remove(objectNameForContent("manifest at 3")) // the newest list lacks a file now
		f.advanceHoursWithWrites(6)
		if bases := f.objectNames(KindBase); len(bases) != 2 || bases[0].Last != 2 || f.restorableIndex() != f.node.Index() {
			f.Errorf("after retention a restore from the bases %v reaches index %d, "+
				"want %d, and two bases from index 2 on", bases, f.restorableIndex(), f.node.Index())
		}
	})
}

func TestRetentionDeletesNothingIfUnsureWhatIsNeeded(t *testing.T) {
	failingListing := func(kind Kind) func(*writerFixture) targettest.Hook {
		return func(*writerFixture) targettest.Hook {
			return func(_ context.Context, op targettest.Op, prefix string) error {
				if op == targettest.List && prefix == testOwner.Prefix(kind) {
					return errTargetDown
				}
				return nil
			}
		}
	}

	for name, c := range map[string]struct {
		fault   func(*writerFixture) targettest.Hook
		warning string
	}{
		"the lists cannot be listed": {failingListing(KindBase), errTargetDown.Error()},
		"the files cannot be listed": {failingListing(KindFile), errTargetDown.Error()},
		"no list can be read":        {func(*writerFixture) targettest.Hook { return targettest.Fail(errTargetDown, targettest.Get) }, errTargetDown.Error()},
		"a kept list is damaged": {func(f *writerFixture) targettest.Hook {
			f.memory.Set(f.objectNames(KindBase)[4].String(), []byte("oncedBASE and more"))
			return noFaultHook
		}, "removal: nothing is removed while a list cannot be read (delete it if it is damaged): c0ffee/a1/bases/00000000000000000005"},
		"a base is being written": {func(f *writerFixture) targettest.Hook {
			f.node.appendKeyCommit()
			f.node.dropAllAppliedLogEntries()
			return func(ctx context.Context, op targettest.Op, name string) error {
				if op == targettest.Put {
					return targettest.Hang(ctx, op, name)
				}
				return nil
			}
		}, "a restore would end at"},
	} {
		t.Run(name, func(t *testing.T) {
			withWriterFixture(t, func(f *writerFixture) {
				f.startWriter()
				f.advanceHoursWithWrites(5)
				f.stopWriter()
				f.settings.Keep = 3 * time.Hour

				deleted := f.setHookAndRecordDeletions(c.fault(f))
				f.startWriter()
				f.advanceTime(30 * time.Minute)
				if len(*deleted) > 0 {
					f.Errorf("retention deleted %v, want nothing while it cannot tell what is needed", *deleted)
				}
				if got := f.Warnings(); len(got) != 1 {
					f.Fatalf("archive warnings = %v, want exactly one", got)
				}
				f.assertWarning(f.Warnings()[0].Kind, c.warning)
			})
		})
	}
}

func TestRetentionPausesWhenANewBaseIsDue(t *testing.T) {
	withWriterFixture(t, func(f *writerFixture) {
		f.startWriter()
		for range 100 {
			f.node.appendKeyCommit()
			f.advanceTime(time.Second)
		}
		f.advanceTime(2 * time.Hour)
		f.stopWriter()
		f.settings.Keep = time.Hour
		f.setHookAndRecordDeletions(func(ctx context.Context, op targettest.Op, _ string) error {
			if op == targettest.Delete {
				_ = sleep.For(ctx, 9*time.Second)
			}
			return nil
		})
		f.startWriter()
		f.node.appendKeyCommit()
		f.node.dropAllAppliedLogEntries()
		f.advanceTime(removalTimeSlice + 10*time.Second)
		f.assertFullyArchived()
		f.advanceTime(20 * time.Minute)
		f.assertObjectCount(0, KindSegment)
	})
}
