package archive

import (
	"testing"
	"time"

	"github.com/onced/onced/internal/archive/target"
)

func TestArchiveOnTheDataDiskShrinksWhenSpaceIsLow(t *testing.T) {
	withWriterFixture(t, func(f *writerFixture) {
		var err error
		if f.settings.Target, err = target.Open(f.TempDir()); err != nil {
			f.Fatal(err)
		}
		f.startWriter()
		f.advanceHoursWithWrites(2)
		f.node.appendKeyCommit()
		f.advanceTime(time.Second)
		f.assertObjectCount(3, KindBase)

		f.node.withLock(func() { f.node.lowOnSpace = true })
		f.node.appendKeyCommit()
		f.advanceTime(11 * time.Second)
		f.assertWarning("archive_fails", "the archive is on the data disk")
		f.assertObjectCount(1, KindBase)
		f.assertObjectCount(1, KindSegment)
		if f.restorableIndex() != f.node.Index()-1 {
			f.Errorf("while the data disk is low on space a restore reaches index %d, want the one before %d",
				f.restorableIndex(), f.node.Index())
		}

		f.node.withLock(func() { f.node.lowOnSpace = false })
		f.advanceTime(time.Second)
		f.assertFullyArchived()
	})
}
