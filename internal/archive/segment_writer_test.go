package archive

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/internal/archive/target/targettest"
)

func TestASegmentHasEntriesOfEveryTypeAndTheStateHash(t *testing.T) {
	withWriterFixture(t, func(f *writerFixture) {
		f.startWriter()
		f.node.appendEntry(raft.LogNoop)
		f.node.appendEntry(raft.LogConfiguration)
		f.node.appendEntry(raft.LogBarrier)
		f.node.appendTick()
		last := f.node.appendKeyCommit()
		f.node.appendEntry(raft.LogNoop) // the state has no hash for it
		f.advanceTime(time.Second)
		f.assertFullyArchived()
		if all := f.verifiedSegments(); len(all) != 1 || len(all[0].Entries) != 5 || all[0].StateHash != fakeStateHashAt(last) {
			f.Errorf("segments = %+v, want one with 5 entries and the state hash after the last command", all)
		}
	})
}

func TestEveryEntryIsArchivedWithinASecond(t *testing.T) {
	withWriterFixture(t, func(f *writerFixture) {
		f.node.phase = 1.0 / 3
		f.startWriter()
		const perSecond = 20
		for range 10 * perSecond {
			last := f.node.appendKeyCommit()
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
		committed := f.node.appendKeyCommit()
		f.node.appendKeyCommit()
		f.node.appendKeyCommit()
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
		f.node.appendKeyCommit()
		f.advanceTime(time.Second)

		read := f.node.entriesRead
		for _, mebibytes := range []int{3, 3, 3, 9, 1} {
			f.node.appendKeyCommitOfSize(mebibytes << 20)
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
				f.Fatalf("segments of the backlog = %v, want five, with 1, 2, 1, 1 and 1 entries",
					f.objectNames(KindSegment))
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
			f.node.appendKeyCommit()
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

func TestStopArchivesTheLastEntriesUnlessTheTargetHangs(t *testing.T) {
	withWriterFixture(t, func(f *writerFixture) {
		f.startWriter()
		f.node.appendKeyCommit()
		f.stopWriter()
		f.assertFullyArchived()

		f.memory.SetHook(targettest.Hang)
		f.startWriter()
		f.node.appendKeyCommit()
		f.advanceTime(time.Minute)
		began := time.Now()
		f.stopWriter()
		if took := time.Since(began); took > time.Second {
			f.Errorf("stopping the writer while the target hangs took %v, want at most 1s", took)
		}
	})
}
