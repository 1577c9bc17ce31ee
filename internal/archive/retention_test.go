package archive

import (
	"context"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/onced/onced/internal/archive/target"
	"github.com/onced/onced/internal/archive/target/targettest"
	"github.com/onced/onced/internal/sleep"
)

// noteDeletions makes fault the target's hook, and records each object that is deleted.
func (r *rig) noteDeletions(fault targettest.Hook) *[]Name {
	deleted := new([]Name)
	r.memory.SetHook(func(ctx context.Context, op targettest.Op, object string) error {
		if err := fault(ctx, op, object); err != nil || op != targettest.Delete {
			return err
		}
		name, _ := ParseName(object)
		*deleted = append(*deleted, name)
		return nil
	})
	return deleted
}

func noFault(context.Context, targettest.Op, string) error { return nil }

func TestRemovalLeavesWhatTheKeptBasesNeedAndWhatIsNotItsOwn(t *testing.T) {
	withRig(t, func(r *rig) {
		foreign := []string{me.Prefix(KindFile) + "notes.txt"}
		for _, other := range []Owner{{me.ClusterID, "a12"}, {"01d", me.Instance}} {
			foreign = append(foreign,
				other.Prefix(KindFile)+filepath.Base(fileOf("")),
				Name{Owner: other, Kind: KindBase, Last: 1}.String(),
				Name{Owner: other, Kind: KindSegment, First: 1, Last: 1}.String())
		}
		for _, name := range foreign {
			r.memory.Set(name, []byte("x"))
		}

		r.settings.Keep = 3 * time.Hour
		r.start()
		r.busyHours(8)
		r.wantAll()

		r.want(3, KindBase)
		for _, base := range r.names(KindBase) {
			if !r.isWhole(base) || r.reachFrom(base.Last) != r.node.Index() {
				r.Errorf("after old objects were removed, a restore from the kept base %s does not "+
					"reach the last entry", base)
			}
		}
		r.want(3, KindSegment)
		r.want(1+2*4, KindFile) // the table a, and two files for each hour in which they are kept

		for _, name := range foreign {
			if r.memory.Bytes(name) == nil {
				r.Errorf("retention has removed %s, which is not an object of this node", name)
			}
		}
	})
}

func TestRemovalTakesListsBeforeTheirFilesAndSegments(t *testing.T) {
	withRig(t, func(r *rig) {
		r.start()
		r.busyHours(3)
		r.stop()
		r.settings.Keep = time.Hour
		deleted := r.noteDeletions(noFault)
		r.pass(time.Minute)
		r.start()
		var kinds []Kind
		for _, name := range *deleted {
			kinds = append(kinds, name.Kind)
		}
		if !slices.Equal(slices.Compact(kinds), []Kind{KindBase, KindFile, KindSegment}) {
			r.Errorf("retention deleted %v, want bases first, then files, then segments", *deleted)
		}
	})
}

func TestRemovalKeepsTheNewestWholeBaseAndItsSegmentsAtAnyAge(t *testing.T) {
	withRig(t, func(r *rig) {
		r.settings.Keep = 2 * time.Hour
		r.start()
		r.busyHours(2)
		r.node.with(func() { r.node.damaged = "manifest" })
		r.memory.Remove(fileOf("manifest at 3")) // the newest list lacks a file now
		r.busyHours(6)
		if bases := r.names(KindBase); len(bases) != 2 || bases[0].Last != 2 || r.reach() != r.node.Index() {
			r.Errorf("after retention a restore from the bases %v reaches index %d, "+
				"want %d, and two bases from index 2 on", bases, r.reach(), r.node.Index())
		}
	})
}

func TestNothingIsRemovedInDoubt(t *testing.T) {
	failingListing := func(kind Kind) func(*rig) targettest.Hook {
		return func(*rig) targettest.Hook {
			return func(_ context.Context, op targettest.Op, prefix string) error {
				if op == targettest.List && prefix == me.Prefix(kind) {
					return errAway
				}
				return nil
			}
		}
	}

	for name, c := range map[string]struct {
		fault   func(*rig) targettest.Hook
		warning string
	}{
		"the lists cannot be listed": {failingListing(KindBase), errAway.Error()},
		"the files cannot be listed": {failingListing(KindFile), errAway.Error()},
		"no list can be read":        {func(*rig) targettest.Hook { return targettest.Fail(errAway, targettest.Get) }, errAway.Error()},
		"a kept list is damaged": {func(r *rig) targettest.Hook {
			r.memory.Set(r.names(KindBase)[4].String(), []byte("oncedBASE and more"))
			return noFault
		}, "removal: nothing is removed while a list cannot be read (delete it if it is damaged): c0ffee/a1/bases/00000000000000000005"},
		"a base is being written": {func(r *rig) targettest.Hook {
			r.node.decide()
			r.node.cutLog()
			return func(ctx context.Context, op targettest.Op, name string) error {
				if op == targettest.Put {
					return targettest.Hang(ctx, op, name)
				}
				return nil
			}
		}, "a restore would end at"},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(r *rig) {
				r.start()
				r.busyHours(5)
				r.stop()
				r.settings.Keep = 3 * time.Hour

				deleted := r.noteDeletions(c.fault(r))
				r.start()
				r.pass(30 * time.Minute)
				if len(*deleted) > 0 {
					r.Errorf("retention deleted %v, want nothing while it cannot tell what is needed", *deleted)
				}
				if got := r.Warnings(); len(got) != 1 {
					r.Fatalf("archive warnings = %v, want exactly one", got)
				}
				r.wantWarning(r.Warnings()[0].Kind, c.warning)
			})
		})
	}
}

func TestALongRemovalGivesWayToABase(t *testing.T) {
	withRig(t, func(r *rig) {
		r.start()
		for range 100 {
			r.node.decide()
			r.pass(time.Second)
		}
		r.pass(2 * time.Hour)
		r.stop()
		r.settings.Keep = time.Hour
		r.noteDeletions(func(ctx context.Context, op targettest.Op, _ string) error {
			if op == targettest.Delete {
				_ = sleep.For(ctx, 9*time.Second)
			}
			return nil
		})
		r.start()
		r.node.decide()
		r.node.cutLog()
		r.pass(removalTimeSlice + 10*time.Second)
		r.wantAll()
		r.pass(20 * time.Minute)
		r.want(0, KindSegment)
	})
}

func TestAnArchiveOnTheDataDiskGivesWayToTheData(t *testing.T) {
	withRig(t, func(r *rig) {
		var err error
		if r.settings.Target, err = target.Open(r.TempDir()); err != nil {
			r.Fatal(err)
		}
		r.start()
		r.busyHours(2)
		r.node.decide()
		r.pass(time.Second)
		r.want(3, KindBase)

		r.node.with(func() { r.node.tight = true })
		r.node.decide()
		r.pass(11 * time.Second)
		r.wantWarning("archive_fails", "the archive is on the data disk")
		r.want(1, KindBase)
		r.want(1, KindSegment)
		if r.reach() != r.node.Index()-1 {
			r.Errorf("while the data disk is low on space a restore reaches index %d, want the one before %d",
				r.reach(), r.node.Index())
		}

		r.node.with(func() { r.node.tight = false })
		r.pass(time.Second)
		r.wantAll()
	})
}
