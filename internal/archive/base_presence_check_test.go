package archive

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/internal/archive/target/targettest"
)

func TestALostBaseIsNoticedAndReplaced(t *testing.T) {
	for name, lose := range map[string]func(f *writerFixture){
		"the prefix is emptied": func(f *writerFixture) {
			for _, name := range f.memory.Names("") {
				f.memory.Remove(name)
			}
		},
		"a file is deleted":           func(f *writerFixture) { f.memory.Remove(objectNameForContent(f.node.tables["a"])) },
		"a file is in cold storage":   func(f *writerFixture) { f.memory.MoveToColdStorage(objectNameForContent(f.node.tables["a"])) },
		"the list is in cold storage": func(f *writerFixture) { f.memory.MoveToColdStorage(f.objectNames(KindBase)[0].String()) },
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
						f.node.appendKeyCommit()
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

func TestBasePresenceCheckIsRateLimited(t *testing.T) {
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
		idle, busy, failing := checksIn(30, f.node.appendTick, nil), checksIn(10, f.node.appendKeyCommit, nil),
			checksIn(10, f.node.appendKeyCommit, errTargetDown)
		if idle != 3 || busy != 10 || failing != 10 || f.node.checkpoints != 1 {
			f.Errorf("the base was checked %d times while idle, %d while busy and %d while failing, "+
				"with %d checkpoints; want 3, 10, 10 and 1", idle, busy, failing, f.node.checkpoints)
		}
		f.assertFullyArchived()
	})
}
