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
	withWriterFixture(t, func(f *writerFixture) {
		f.startWriter()
		f.node.appendEntry(raft.LogNoop)
		f.node.appendEntry(raft.LogConfiguration)
		f.node.appendEntry(raft.LogBarrier)
		f.node.appendTick()
		last := f.node.appendCommit()
		f.node.appendEntry(raft.LogNoop) // the state has no hash for it
		f.advanceTime(time.Second)
		f.assertFullyArchived()
		if all := f.verifiedSegments(); len(all) != 1 || len(all[0].Entries) != 5 || all[0].StateHash != fakeStateHashAt(last) {
			f.Errorf("segments = %+v, want one with 5 entries and the state hash after the last command", all)
		}
	})
}

func TestNoDecisionWaitsLongerThanASecond(t *testing.T) {
	withWriterFixture(t, func(f *writerFixture) {
		f.node.phase = 1.0 / 3
		f.startWriter()
		const perSecond = 20
		for range 10 * perSecond {
			last := f.node.appendCommit()
			f.advanceTime(time.Second / perSecond)
			if lost := last - f.restorableIndex(); lost >= perSecond {
				f.Fatalf("%d entries are not archived at a rate of %d a second, want less than a second's worth",
					lost, perSecond)
			}
		}
		all := f.objectNames(KindSegment)
		if len(all) != 10 || all[0].Time.Std().Nanosecond() != 300e6 {
			f.Errorf("segments = %v, want 10, each written a third into its second", all)
		}
	})
}

func TestAnIdleClusterWritesFewSegmentsAndHasNoLag(t *testing.T) {
	withWriterFixture(t, func(f *writerFixture) {
		f.startWriter()
		for range 25 * 4 {
			f.node.appendTick()
			f.advanceTime(15 * time.Second)
			if s := f.Status(); s.Lag != 0 {
				f.Fatalf("archive status of an idle cluster = %+v, want no lag", s)
			}
		}
		f.assertObjectCount(2, KindSegment)
		f.stopWriter()
		f.assertFullyArchived()
	})
}

func TestEntriesThatRaftHasNotCommittedAreNotArchived(t *testing.T) {
	withWriterFixture(t, func(f *writerFixture) {
		f.startWriter()
		f.node.withLock(func() { f.node.uncommitted = 2 })
		committed := f.node.appendCommit()
		f.node.appendCommit()
		f.node.appendCommit()
		f.advanceTime(5 * time.Second)
		if all := f.verifiedSegments(); len(all) != 1 || all[0].Name().Last != committed || all[0].StateHash != 0 {
			f.Fatalf("segments = %+v, want one without a state hash that ends at raft's commit index %d",
				all, committed)
		}
		f.node.withLock(func() { f.node.uncommitted = 0 })
		f.advanceTime(time.Second)
		f.assertFullyArchived()
	})
}

func TestABacklogStaysInTheLogAndIsCutIntoSegments(t *testing.T) {
	withWriterFixture(t, func(f *writerFixture) {
		f.startWriter()
		f.memory.SetHook(targettest.Fail(errTargetDown))
		f.node.appendCommit()
		f.advanceTime(time.Second)
		read := f.node.entriesRead
		for _, mebibytes := range []int{3, 3, 3, 9, 1} {
			f.node.appendCommitOfSize(mebibytes << 20)
			f.advanceTime(time.Minute)
		}
		if kept, _ := f.ResumeIndexes(); f.node.entriesRead != read || kept != 1 {
			f.Errorf("while the target was down, %d more entries were read and the log is kept after index %d; "+
				"want 0 and 1", f.node.entriesRead-read, kept)
		}
		f.memory.SetHook(nil)
		f.advanceTime(time.Second)
		f.assertFullyArchived()
		f.assertObjectCount(1, KindBase)
		all := f.verifiedSegments()
		for i, entries := range []int{1, 2, 1, 1, 1} { // the large entry has a segment of its own
			if len(all) != 5 || len(all[i].Entries) != entries {
				f.Fatalf("segments of the backlog = %v, want five, with 1, 2, 1, 1 and 1 entries", f.objectNames(KindSegment))
			}
		}
		if all[4].StateHash == 0 {
			f.Error("the last segment lacks the state hash")
		}
	})
}

func TestASegmentWhoseResponseIsLostIsWrittenOnce(t *testing.T) {
	withWriterFixture(t, func(f *writerFixture) {
		f.startWriter()
		f.memory.SetHook(targettest.Fail(errTargetDown, targettest.Stored))
		for range 5 {
			f.node.appendCommit()
			f.advanceTime(time.Second)
		}
		f.assertObjectCount(1, KindSegment)
		if s := f.Status(); s.Index != 1 {
			f.Errorf("status while the upload of a segment is unconfirmed = %+v, want index 1", s)
		}
		f.memory.SetHook(nil)
		f.advanceTime(time.Second)
		f.assertFullyArchived()
	})
}

func TestARestartContinuesWithoutABase(t *testing.T) {
	for name, end := range map[string]func(*writerFixture){"stop": (*writerFixture).stopWriter, "crash": func(f *writerFixture) { f.crashWriter() }} {
		t.Run(name, func(t *testing.T) {
			withWriterFixture(t, func(f *writerFixture) {
				f.startWriter()
				for range 15 {
					f.node.appendCommit()
					f.advanceTime(time.Second)
				}
				f.node.appendCommit()
				end(f)
				f.node.appendCommit()
				f.memory.SetHook(targettest.Fail(errTargetDown))
				f.startWriter()
				if _, got := f.ResumeIndexes(); got < 10 || got > f.restorableIndex() {
					f.Errorf("restart while the target is down: the log is kept after index %d, "+
						"want from 10 to the archived index %d", got, f.restorableIndex())
				}
				f.memory.SetHook(nil)
				f.advanceTime(2 * time.Second)
				f.assertFullyArchived()
				f.assertObjectCount(1, KindBase)
				f.advanceTime(time.Hour - 15*time.Second)
				f.assertObjectCount(2, KindBase) // an hour after the first, not after the start
			})
		})
	}
}

func TestAStartTrustsTheBookmarkOnlyAsFarAsTheTargetAgrees(t *testing.T) {
	bookmark := func(text string) func(*writerFixture) {
		return func(f *writerFixture) {
			if err := os.WriteFile(filepath.Join(f.dataDir, bookmarkFile), []byte(text), 0o600); err != nil {
				f.Fatal(err)
			}
		}
	}

	for name, meanwhile := range map[string]func(*writerFixture){
		"the target is emptied":   func(f *writerFixture) { f.memory = new(targettest.Memory); f.settings.Target = f.memory },
		"a segment is deleted":    func(f *writerFixture) { f.memory.Remove(f.objectNames(KindSegment)[1].String()) },
		"a file is deleted":       func(f *writerFixture) { f.memory.Remove(objectNameForContent(f.node.tables["a"])) },
		"the list is damaged":     func(f *writerFixture) { f.memory.Set(f.objectNames(KindBase)[0].String(), []byte("x")) },
		"the log is cut":          func(f *writerFixture) { f.node.truncateLog() },
		"the bookmark is damaged": bookmark("{"),
		"the bookmark is ahead":   bookmark(`{"target":"memory","clusterId":"c0ffee","instance":"a1","index":900}`),
		"the cluster is restored": bookmark(`{"target":"memory","clusterId":"01d","instance":"a1","index":1}`),
	} {
		t.Run(name, func(t *testing.T) {
			withWriterFixture(t, func(f *writerFixture) {
				f.startWriter()
				for range 3 {
					f.node.appendCommit()
					f.advanceTime(time.Second)
				}
				f.stopWriter()

				f.node.appendCommit()
				meanwhile(f)
				f.startWriter()
				f.node.appendCommit()
				f.advanceTime(time.Second)

				bases := f.objectNames(KindBase)
				if s := f.Status(); s.Index != 6 || f.restorableIndex() != 6 || bases[len(bases)-1].Last < 5 {
					f.Errorf("after the restart a restore from %v reaches index %d, status = %+v; "+
						"want a new base, and index 6 in both", bases, f.restorableIndex(), s)
				}
			})
		})
	}
}

func TestAStopArchivesTheLastEntriesButDoesNotWaitForAHangingTarget(t *testing.T) {
	withWriterFixture(t, func(f *writerFixture) {
		f.startWriter()
		f.node.appendCommit()
		f.stopWriter()
		f.assertFullyArchived()

		f.memory.SetHook(targettest.Hang)
		f.startWriter()
		f.node.appendCommit()
		f.advanceTime(time.Minute)
		began := time.Now()
		f.stopWriter()
		if took := time.Since(began); took > time.Second {
			f.Errorf("stopping the writer while the target hangs took %v, want at most 1s", took)
		}
	})
}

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
				f.node.appendCommit()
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

func TestTheLagCountsWhileTheNodeIsBehindAndNotAfterwards(t *testing.T) {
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
		f.node.appendCommit()
		if s := f.Status(); s.Lag > time.Second || len(f.Warnings()) > 0 {
			f.Errorf("after the node caught up: status = %+v, warnings = %v; want a lag of at most 1s and no warning",
				s, f.Warnings())
		}
	})
}
