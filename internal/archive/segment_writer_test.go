package archive

import (
	"context"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/internal/archive/target/targettest"
	"github.com/onced/onced/internal/sleep"
)

func TestASegmentHasEntriesOfEveryTypeAndTheStateHash(t *testing.T) {
	withRig(t, func(r *rig) {
		r.start()
		r.node.add(raft.LogNoop)
		r.node.add(raft.LogConfiguration)
		r.node.add(raft.LogBarrier)
		r.node.tick()
		last := r.node.decide()
		r.node.add(raft.LogNoop) // the state has no hash for it
		r.pass(time.Second)
		r.wantAll()
		if all := r.segments(); len(all) != 1 || len(all[0].Entries) != 5 || all[0].StateHash != hashAt(last) {
			r.Errorf("segments = %+v, want one with 5 entries and the state hash after the last command", all)
		}
	})
}

func TestNoDecisionWaitsLongerThanASecond(t *testing.T) {
	withRig(t, func(r *rig) {
		r.node.turn = 1.0 / 3
		r.start()
		const perSecond = 20
		for range 10 * perSecond {
			last := r.node.decide()
			r.pass(time.Second / perSecond)
			if lost := last - r.reach(); lost >= perSecond {
				r.Fatalf("%d entries are not archived at a rate of %d a second, want less than a second's worth",
					lost, perSecond)
			}
		}
		all := r.names(KindSegment)
		if len(all) != 10 || all[0].Time.Std().Nanosecond() != 300e6 {
			r.Errorf("segments = %v, want 10, each written a third into its second", all)
		}
	})
}

func TestAnIdleClusterWritesFewSegmentsAndHasNoLag(t *testing.T) {
	withRig(t, func(r *rig) {
		r.start()
		for range 25 * 4 {
			r.node.tick()
			r.pass(15 * time.Second)
			if s := r.Status(); s.Lag != 0 {
				r.Fatalf("archive status of an idle cluster = %+v, want no lag", s)
			}
		}
		r.want(2, KindSegment)
		r.stop()
		r.wantAll()
	})
}

func TestEntriesThatRaftHasNotCommittedAreNotArchived(t *testing.T) {
	withRig(t, func(r *rig) {
		r.start()
		r.node.with(func() { r.node.uncommitted = 2 })
		committed := r.node.decide()
		r.node.decide()
		r.node.decide()
		r.pass(5 * time.Second)
		if all := r.segments(); len(all) != 1 || all[0].Name().Last != committed || all[0].StateHash != 0 {
			r.Fatalf("segments = %+v, want one without a state hash that ends at raft's commit index %d",
				all, committed)
		}
		r.node.with(func() { r.node.uncommitted = 0 })
		r.pass(time.Second)
		r.wantAll()
	})
}

func TestABacklogStaysInTheLogAndIsCutIntoSegments(t *testing.T) {
	withRig(t, func(r *rig) {
		r.start()
		r.memory.SetHook(targettest.Fail(errAway))
		r.node.decide()
		r.pass(time.Second)
		read := r.node.read
		for _, mebibytes := range []int{3, 3, 3, 9, 1} {
			r.node.decideBytes(mebibytes << 20)
			r.pass(time.Minute)
		}
		if kept, _ := r.ResumeIndexes(); r.node.read != read || kept != 1 {
			r.Errorf("while the target was down, %d more entries were read and the log is kept after index %d; "+
				"want 0 and 1", r.node.read-read, kept)
		}
		r.memory.SetHook(nil)
		r.pass(time.Second)
		r.wantAll()
		r.want(1, KindBase)
		all := r.segments()
		for i, entries := range []int{1, 2, 1, 1, 1} { // the large entry has a segment of its own
			if len(all) != 5 || len(all[i].Entries) != entries {
				r.Fatalf("segments of the backlog = %v, want five, with 1, 2, 1, 1 and 1 entries", r.names(KindSegment))
			}
		}
		if all[4].StateHash == 0 {
			r.Error("the last segment lacks the state hash")
		}
	})
}

func TestASegmentWhoseResponseIsLostIsWrittenOnce(t *testing.T) {
	withRig(t, func(r *rig) {
		r.start()
		r.memory.SetHook(targettest.Fail(errAway, targettest.Stored))
		for range 5 {
			r.node.decide()
			r.pass(time.Second)
		}
		r.want(1, KindSegment)
		if s := r.Status(); s.Index != 1 {
			r.Errorf("status while the upload of a segment is unconfirmed = %+v, want index 1", s)
		}
		r.memory.SetHook(nil)
		r.pass(time.Second)
		r.wantAll()
	})
}

func TestARestartContinuesWithoutABase(t *testing.T) {
	for name, end := range map[string]func(*rig){"stop": (*rig).stop, "crash": func(r *rig) { r.crash() }} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(r *rig) {
				r.start()
				for range 15 {
					r.node.decide()
					r.pass(time.Second)
				}
				r.node.decide()
				end(r)
				r.node.decide()
				r.memory.SetHook(targettest.Fail(errAway))
				r.start()
				if _, got := r.ResumeIndexes(); got < 10 || got > r.reach() {
					r.Errorf("restart while the target is down: the log is kept after index %d, "+
						"want from 10 to the archived index %d", got, r.reach())
				}
				r.memory.SetHook(nil)
				r.pass(2 * time.Second)
				r.wantAll()
				r.want(1, KindBase)
				r.pass(time.Hour - 15*time.Second)
				r.want(2, KindBase) // an hour after the first, not after the start
			})
		})
	}
}

func TestAStartTrustsTheBookmarkOnlyAsFarAsTheTargetAgrees(t *testing.T) {
	bookmark := func(text string) func(*rig) {
		return func(r *rig) {
			if err := os.WriteFile(filepath.Join(r.dataDir, bookmarkFile), []byte(text), 0o600); err != nil {
				r.Fatal(err)
			}
		}
	}

	for name, meanwhile := range map[string]func(*rig){
		"the target is emptied":   func(r *rig) { r.memory = new(targettest.Memory); r.settings.Target = r.memory },
		"a segment is deleted":    func(r *rig) { r.memory.Remove(r.names(KindSegment)[1].String()) },
		"a file is deleted":       func(r *rig) { r.memory.Remove(fileOf(r.node.tables["a"])) },
		"the list is damaged":     func(r *rig) { r.memory.Set(r.names(KindBase)[0].String(), []byte("x")) },
		"the log is cut":          func(r *rig) { r.node.cutLog() },
		"the bookmark is damaged": bookmark("{"),
		"the bookmark is ahead":   bookmark(`{"target":"memory","clusterId":"c0ffee","instance":"a1","index":900}`),
		"the cluster is restored": bookmark(`{"target":"memory","clusterId":"01d","instance":"a1","index":1}`),
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(r *rig) {
				r.start()
				for range 3 {
					r.node.decide()
					r.pass(time.Second)
				}
				r.stop()

				r.node.decide()
				meanwhile(r)
				r.start()
				r.node.decide()
				r.pass(time.Second)

				bases := r.names(KindBase)
				if s := r.Status(); s.Index != 6 || r.reach() != 6 || bases[len(bases)-1].Last < 5 {
					r.Errorf("after the restart a restore from %v reaches index %d, status = %+v; "+
						"want a new base, and index 6 in both", bases, r.reach(), s)
				}
			})
		})
	}
}

func TestAStopArchivesTheLastEntriesButDoesNotWaitForAHangingTarget(t *testing.T) {
	withRig(t, func(r *rig) {
		r.start()
		r.node.decide()
		r.stop()
		r.wantAll()

		r.memory.SetHook(targettest.Hang)
		r.start()
		r.node.decide()
		r.pass(time.Minute)
		began := time.Now()
		r.stop()
		if took := time.Since(began); took > time.Second {
			r.Errorf("stopping the writer while the target hangs took %v, want at most 1s", took)
		}
	})
}

func TestAFailingTargetShowsInTheStatusAndWarnsAfterTenSeconds(t *testing.T) {
	var resumed atomic.Bool
	for detail, fault := range map[string]targettest.Hook{
		"segments: the target is away; a restore would end at 2000-01-01T00:00:00": targettest.Fail(errAway),
		"segments: a write has not ended within 10s": func(ctx context.Context, _ targettest.Op, _ string) error {
			for !resumed.Load() && sleep.For(ctx, time.Second/2) == nil {
			}
			return nil
		},
	} {
		t.Run(detail[10:25], func(t *testing.T) {
			withRig(t, func(r *rig) {
				r.start()
				r.memory.SetHook(fault)
				r.node.decide()
				r.pass(9 * time.Second)
				if s := r.Status(); s.Index != 1 || s.Lag != 9*time.Second || len(r.Warnings()) > 0 {
					r.Errorf("after 9s of failed uploads: status = %+v, warnings = %v; "+
						"want index 1, a lag of 9s and no warning yet", s, r.Warnings())
				}

				r.pass(2 * time.Second)
				r.wantWarning("archive_fails", detail)
				if r.Status().Err == nil {
					r.Error("the archive's status has no error after 11s of failed uploads")
				}

				r.memory.SetHook(nil)
				if r.Status().Err == errNoResponse {
					resumed.Store(true)
				}
				r.pass(time.Second)
				r.wantAll()
			})
		})
	}
}

func TestTheLagCountsWhileTheNodeIsBehindAndNotAfterwards(t *testing.T) {
	withRig(t, func(r *rig) {
		r.start()
		r.node.with(func() { r.node.behind = true })
		r.pass(30 * time.Minute)
		if s := r.Status(); s.Lag < 29*time.Minute || len(r.Warnings()) > 0 {
			r.Errorf("node behind its cluster for 30m: status = %+v, warnings = %v; want that lag and no warning",
				s, r.Warnings())
		}
		r.node.with(func() { r.node.behind = false })
		r.pass(time.Second)
		r.node.decide()
		if s := r.Status(); s.Lag > time.Second || len(r.Warnings()) > 0 {
			r.Errorf("after the node caught up: status = %+v, warnings = %v; want a lag of at most 1s and no warning",
				s, r.Warnings())
		}
	})
}
