package archive

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/internal/archive/target/targettest"
)

func TestAnHourlyBaseReadsOnlyNewFilesAlsoAfterARestart(t *testing.T) {
	withWriterFixture(t, func(f *writerFixture) {
		f.startWriter()
		f.assertFullyArchived()
		if got := f.node.takeOpenedFiles(); got != "a b manifest" {
			f.Errorf("the first base read the files %q, want a, b and manifest", got)
		}
		for i, table := range []string{"c", "d"} {
			f.node.setTableFiles("a", table)
			f.node.appendKeyCommit()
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

func TestGapInTheLogTriggersANewBaseAtOnce(t *testing.T) {
	withWriterFixture(t, func(f *writerFixture) {
		f.startWriter()
		f.node.withLock(func() { f.node.state++ })
		f.node.setTableFiles("a", "b") // the same names and sizes
		f.node.appendKeyCommit()
		f.node.dropAllAppliedLogEntries()
		f.setFileUploadHook(delayHook(time.Minute))
		f.advanceTime(time.Second)
		f.node.appendKeyCommit()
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

func TestBaseIsWrittenSoonAfterATargetOutageEnds(t *testing.T) {
	withWriterFixture(t, func(f *writerFixture) {
		f.startWriter()
		f.memory.SetHook(targettest.Fail(errTargetDown))
		f.advanceHoursWithWrites(2)
		f.advanceTime(10 * time.Second)
		f.node.dropAllAppliedLogEntries()
		f.memory.SetHook(nil)
		f.advanceTime(time.Second + shortenedRetryDelay)
		f.assertFullyArchived()
	})
}

func TestNextBaseReuploadsMissingOrTruncatedFiles(t *testing.T) {
	withWriterFixture(t, func(f *writerFixture) {
		f.startWriter()
		f.memory.Remove(objectNameForContent(f.node.tables["a"])) // as a lifecycle rule does
		f.memory.Set(objectNameForContent(f.node.tables["b"]), []byte("table"))
		f.node.appendKeyCommit()
		f.advanceTime(time.Hour)
		f.assertFullyArchived()
	})
}

func TestDamagedTableFailsTheBaseWithAWarning(t *testing.T) {
	withWriterFixture(t, func(f *writerFixture) {
		f.node.damagedFile = "b"
		f.startWriter()
		f.advanceTime(11 * time.Second)
		f.assertObjectCount(0, KindBase)
		f.assertWarning("archive_fails", "base: b is damaged; no base is whole yet")
		if s := f.Status(); s.Index != 0 || s.Lag != 11*time.Second || len(f.node.checkpointFileNames()) > 0 {
			f.Errorf("with a damaged table: status = %+v, linked files = %v; want index 0, a lag of 11s and no files",
				s, f.node.checkpointFileNames())
		}
	})
}

func TestCheckpointFilesAreUnlinkedAfterUploadOrFailure(t *testing.T) {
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
				if got := f.node.checkpointFileNames(); !slices.Equal(got, []string{"b", "manifest"}) {
					f.Errorf("after the first upload the checkpoint links %v, want only b and manifest", got)
				}
				c.fault(f)
				if got := f.node.checkpointFileNames(); len(got) > 0 {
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

func TestSlowFirstBaseRenewsItsCheckpointWithoutFailing(t *testing.T) {
	withWriterFixture(t, func(f *writerFixture) {
		f.node.setTableFiles("a", "b", "c", "d")
		f.memory.SetHook(targettest.Fail(errTargetDown))
		f.startWriter()
		f.setFileUploadHook(delayHook(25 * time.Minute))
		f.advanceTime(2 * time.Minute)
		f.assertWarning("archive_lags", "no base is whole yet")
		f.advanceTime(time.Hour)
		f.assertWarning("archive_lags", "no base is whole yet")
		if got := f.node.checkpointFileNames(); f.node.checkpoints != 2 || !slices.Equal(got, []string{"c", "d", "manifest"}) {
			f.Errorf("after an hour of uploads, checkpoint %d links %v; want checkpoint 2 with c, d and manifest",
				f.node.checkpoints, got)
		}
		f.advanceTime(90 * time.Minute)
		f.assertFullyArchived()
	})
}

func TestNoCheckpointIsMadeWhileTheTargetIsDown(t *testing.T) {
	withWriterFixture(t, func(f *writerFixture) {
		f.memory.SetHook(targettest.Fail(errTargetDown))
		f.startWriter()
		f.advanceHoursWithWrites(2)
		if f.node.checkpoints > 0 {
			f.Errorf("%d checkpoints were made while the target was down, want 0", f.node.checkpoints)
		}
	})
}
