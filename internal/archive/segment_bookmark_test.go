package archive

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/onced/onced/internal/archive/target/targettest"
)

func TestRestartedWriterResumesWithoutANewBase(t *testing.T) {
	for name, end := range map[string]func(*writerFixture){
		"stop":  (*writerFixture).stopWriter,
		"crash": func(f *writerFixture) { f.crashWriter() },
	} {
		t.Run(name, func(t *testing.T) {
			withWriterFixture(t, func(f *writerFixture) {
				f.startWriter()
				for range 15 {
					f.node.appendKeyCommit()
					f.advanceTime(time.Second)
				}
				f.node.appendKeyCommit()
				end(f)
				f.node.appendKeyCommit()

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

func TestWriterStartsANewBaseIfItsBookmarkIsInvalid(t *testing.T) {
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
		"the log is cut":          func(f *writerFixture) { f.node.dropAllAppliedLogEntries() },
		"the bookmark is damaged": bookmark("{"),
		"the bookmark is ahead":   bookmark(`{"target":"memory","clusterId":"c0ffee","instance":"a1","index":900}`),
		"the cluster is restored": bookmark(`{"target":"memory","clusterId":"01d","instance":"a1","index":1}`),
	} {
		t.Run(name, func(t *testing.T) {
			withWriterFixture(t, func(f *writerFixture) {
				f.startWriter()
				for range 3 {
					f.node.appendKeyCommit()
					f.advanceTime(time.Second)
				}
				f.stopWriter()

				f.node.appendKeyCommit()
				meanwhile(f)
				f.startWriter()
				f.node.appendKeyCommit()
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
