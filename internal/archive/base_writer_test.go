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
	withRig(t, func(r *rig) {
		r.start()
		r.wantAll()
		if got := r.node.takeOpened(); got != "a b manifest" {
			r.Errorf("the first base read the files %q, want a, b and manifest", got)
		}
		for i, table := range []string{"c", "d"} {
			r.node.setTables("a", table)
			r.node.decide()
			r.pass(59 * time.Minute)
			r.want(i+1, KindBase)
			r.pass(time.Minute)
			r.want(i+2, KindBase)
			r.wantAll()
			if got := r.node.takeOpened(); got != table+" manifest" {
				r.Errorf("base %d read the files %q, want only the new table %s and manifest", i+2, got, table)
			}
			r.stop()
			r.start()
		}
	})
}

func TestABaseFollowsAGapAtOnce(t *testing.T) {
	withRig(t, func(r *rig) {
		r.start()
		r.node.with(func() { r.node.state++ })
		r.node.setTables("a", "b") // the same names and sizes
		r.node.decide()
		r.node.cutLog()
		r.onFiles(slow(time.Minute))
		r.pass(time.Second)
		r.node.decide()
		r.pass(2 * time.Minute)
		r.want(1, KindSegment) // segments go on beside a base
		if s := r.Status(); s.Index != 1 || s.Lag < 2*time.Minute {
			r.Errorf("status while the base after a gap in the log is uploading = %+v, "+
				"want index 1 and a lag of at least 2m", s)
		}
		r.wantWarning("archive_lags", "a restore would end at")
		r.pass(time.Minute)
		r.wantAll()
		if r.memory.Bytes(fileOf("table a of state 1")) == nil {
			r.Error("a table was not uploaded after a snapshot replaced the state: the old one of " +
				"that name is taken for it")
		}
	})
}

func TestABaseSoonFollowsTheReturnOfTheTarget(t *testing.T) {
	withRig(t, func(r *rig) {
		r.start()
		r.memory.SetHook(targettest.Fail(errAway))
		r.busyHours(2)
		r.pass(10 * time.Second)
		r.node.cutLog()
		r.memory.SetHook(nil)
		r.pass(time.Second + shortenedRetryDelay)
		r.wantAll()
	})
}

func TestABaseReplacesFilesThatAreMissingOrCut(t *testing.T) {
	withRig(t, func(r *rig) {
		r.start()
		r.memory.Remove(fileOf(r.node.tables["a"])) // as a lifecycle rule does
		r.memory.Set(fileOf(r.node.tables["b"]), []byte("table"))
		r.node.decide()
		r.pass(time.Hour)
		r.wantAll()
	})
}

func TestALostBaseIsNoticedAndReplaced(t *testing.T) {
	for name, lose := range map[string]func(r *rig){
		"the prefix is emptied": func(r *rig) {
			for _, name := range r.memory.Names("") {
				r.memory.Remove(name)
			}
		},
		"a file is deleted":           func(r *rig) { r.memory.Remove(fileOf(r.node.tables["a"])) },
		"a file is in cold storage":   func(r *rig) { r.memory.Freeze(fileOf(r.node.tables["a"])) },
		"the list is in cold storage": func(r *rig) { r.memory.Freeze(r.names(KindBase)[0].String()) },
	} {
		for _, within := range []time.Duration{checkEvery, idleCheckEvery} {
			t.Run(fmt.Sprint(name, " ", within), func(t *testing.T) {
				withRig(t, func(r *rig) {
					r.start()
					r.pass(90 * time.Second)
					lose(r)
					r.memory.SetHook(func(_ context.Context, op targettest.Op, name string) error {
						if op == targettest.Put && strings.HasPrefix(name, me.Prefix(KindBase)) {
							return errAway
						}
						return nil
					})

					if within == checkEvery {
						r.node.decide()
					}
					r.pass(within)
					if s := r.Status(); s.Index != 0 || s.Lag == 0 {
						r.Errorf("status after the only base was lost = %+v, want index 0 and a lag", s)
					}

					r.memory.SetHook(nil)
					r.pass(maxRetryDelay)
					r.wantAll()
				})
			})
		}
	}
}

func TestTheCheckOfAWholeBaseCostsLittle(t *testing.T) {
	withRig(t, func(r *rig) {
		r.start()
		checksIn := func(minutes int, each func() uint64, fault error) int64 {
			var checks atomic.Int64
			r.memory.SetHook(func(_ context.Context, op targettest.Op, name string) error {
				if op == targettest.List && name == me.Prefix(KindBase) {
					checks.Add(1)
					return fault
				}
				return nil
			})
			for range minutes {
				each()
				r.pass(time.Minute)
			}
			return checks.Load()
		}
		idle, busy, failing := checksIn(30, r.node.tick, nil), checksIn(10, r.node.decide, nil), checksIn(10, r.node.decide, errAway)
		if idle != 3 || busy != 10 || failing != 10 || r.node.checkpoints != 1 {
			r.Errorf("the base was checked %d times while idle, %d while busy and %d while failing, "+
				"with %d checkpoints; want 3, 10, 10 and 1", idle, busy, failing, r.node.checkpoints)
		}
		r.wantAll()
	})
}

func TestADamagedTableIsInNoBase(t *testing.T) {
	withRig(t, func(r *rig) {
		r.node.damaged = "b"
		r.start()
		r.pass(11 * time.Second)
		r.want(0, KindBase)
		r.wantWarning("archive_fails", "base: b is damaged; no base is whole yet")
		if s := r.Status(); s.Index != 0 || s.Lag != 11*time.Second || len(r.node.links()) > 0 {
			r.Errorf("with a damaged table: status = %+v, linked files = %v; want index 0, a lag of 11s and no files",
				s, r.node.links())
		}
	})
}

func TestACheckpointFreesItsSpace(t *testing.T) {
	for name, c := range map[string]struct {
		fault func(*rig)
		err   string
	}{
		"the disk is low on space": {func(r *rig) {
			r.node.with(func() { r.node.tight = true })
			r.pass(time.Second)
		}, "less than twice its reserve"},
		"an upload fails": {func(r *rig) {
			r.onFiles(targettest.Fail(errAway))
			r.pass(30 * time.Second)
		}, errAway.Error()},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(r *rig) {
				r.onFiles(slow(20 * time.Second))
				r.start()
				r.pass(21 * time.Second)
				if got := r.node.links(); !slices.Equal(got, []string{"b", "manifest"}) {
					r.Errorf("after the first upload the checkpoint links %v, want only b and manifest", got)
				}
				c.fault(r)
				if got := r.node.links(); len(got) > 0 {
					r.Errorf("after the base failed, its checkpoint still links %v, want none", got)
				}
				r.pass(time.Minute)
				r.want(0, KindBase)
				r.wantWarning("archive_fails", c.err)

				r.node.takeOpened()
				r.node.with(func() { r.node.tight = false })
				r.memory.SetHook(nil)
				r.pass(maxRetryDelay)
				r.wantAll()
				if got := r.node.takeOpened(); strings.HasPrefix(got, "a") {
					r.Errorf("the retry of the base read %q, want it to skip the table a, which is uploaded", got)
				}
			})
		})
	}
}

func TestAFirstBaseOfSeveralHoursRenewsItsCheckpointAndShowsNoFailure(t *testing.T) {
	withRig(t, func(r *rig) {
		r.node.setTables("a", "b", "c", "d")
		r.memory.SetHook(targettest.Fail(errAway))
		r.start()
		r.onFiles(slow(25 * time.Minute))
		r.pass(2 * time.Minute)
		r.wantWarning("archive_lags", "no base is whole yet")
		r.pass(time.Hour)
		r.wantWarning("archive_lags", "no base is whole yet")
		if got := r.node.links(); r.node.checkpoints != 2 || !slices.Equal(got, []string{"c", "d", "manifest"}) {
			r.Errorf("after an hour of uploads, checkpoint %d links %v; want checkpoint 2 with c, d and manifest",
				r.node.checkpoints, got)
		}
		r.pass(90 * time.Minute)
		r.wantAll()
	})
}

func TestATargetThatIsAwayCausesNoCheckpoint(t *testing.T) {
	withRig(t, func(r *rig) {
		r.memory.SetHook(targettest.Fail(errAway))
		r.start()
		r.busyHours(2)
		if r.node.checkpoints > 0 {
			r.Errorf("%d checkpoints were made while the target was down, want 0", r.node.checkpoints)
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
			withRig(t, func(r *rig) {
				random := rand.New(rand.NewPCG(seed, 0))
				r.settings.BaseEvery, r.settings.Keep = 20*time.Second, time.Minute
				r.start()
				for step := range 120 {
					r.takeRandomStep(random, step)
					r.pass(time.Duration(random.IntN(4000)) * time.Millisecond)
					s, reach := r.Status(), r.reach()
					if s.Index > reach {
						r.Fatalf("step %d: a restore would reach only index %d, but the status promises more: %+v",
							step, reach, s)
					}
					if bases := r.names(KindBase); slices.ContainsFunc(bases, func(n Name) bool { return !r.isWhole(n) }) {
						r.Fatalf("step %d: one of the archived bases %v is unreadable or lacks a file", step, bases)
					}
				}

				r.memory.SetHook(nil)
				r.node.with(func() { r.node.tight = false })
				r.node.decide()
				r.pass(time.Minute)
				r.wantAll()
			})
		})
	}
}

func (r *rig) takeRandomStep(random *rand.Rand, step int) {
	ops := []targettest.Op{targettest.Put, targettest.Stored, targettest.Get, targettest.List, targettest.Delete}

	switch random.IntN(16) {
	case 0:
		r.memory.SetHook(targettest.Fail(errAway, ops[random.IntN(len(ops))]))
	case 1:
		r.memory.SetHook(slow(700 * time.Millisecond))
	case 2:
		r.memory.SetHook(func(ctx context.Context, _ targettest.Op, _ string) error {
			_ = sleep.For(ctx, 10*time.Second)
			return errAway
		})
	case 3, 4:
		r.memory.SetHook(nil)
	case 5:
		r.crash()
		r.node.decide()
		r.start()
	case 6:
		r.node.decide()
		r.node.cutLog()
	case 7:
		r.node.with(func() { r.node.tight = random.IntN(3) == 0 })
	case 8:
		r.node.add(raft.LogNoop)
	case 9:
		r.node.tick()
	default:
		r.node.decide()
		r.node.setTables("a", fmt.Sprint("t", step/10), fmt.Sprint("u", step))
	}
}
