package storage

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// lastEntryAfterPowerCut returns what the file would name if the power failed now.
func lastEntryAfterPowerCut(t *testing.T, disk *vfs.MemFS) []byte {
	t.Helper()
	f, entry, err := openLastEntryFile(disk.CrashClone(vfs.CrashCloneCfg{}), "data/log", true, nil)
	must(t, err)
	must(t, f.Close())
	return entry
}

// Without the sync, a log that loses its end after a power cut would open as complete.
func TestLastEntryIsSyncedSoonAfterEachAppend(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		disk, halts := newCrashableDisk(t), &haltRecorder{}
		fault := &diskFault{kind: errorfs.OpFileSyncData, suffix: lastEntryFileName}
		f, _, err := openLastEntryFile(errorfs.Wrap(disk, fault), "data/log", false, halts.add)
		must(t, err)
		awaitSync := func() {
			time.Sleep(lastEntrySyncDelay)
			synctest.Wait()
		}

		for index := range uint64(2) {
			want := encodeLastEntry(index+1, []byte("seal"))
			f.recordAppend(want)
			awaitSync()
			if got := lastEntryAfterPowerCut(t, disk); !bytes.Equal(got, want) {
				t.Errorf("after append %d and a power cut: last entry = %x, want %x", index+1, got, want)
			}
		}

		fault.on.Store(true)
		f.recordAppend(encodeLastEntry(3, nil))
		awaitSync()
		fault.on.Store(false)

		f.recordAppend(encodeLastEntry(4, nil))
		must(t, f.Close())
		awaitSync()
		if got := halts.all(); len(got) != 1 || !errors.Is(got[0], syscall.EIO) {
			t.Errorf("after a failed sync and one that came after Close: reported = %v, want only EIO", got)
		}
	})
}

func TestLogOpensOnlyWithTheEntryThatWasWrittenLast(t *testing.T) {
	t.Parallel()
	disk, rnd := newCrashableDisk(t), rand.New(rand.NewPCG(1, 1))
	l := mustOpenLog(t, disk, false)
	must(t, l.StoreLogs(randomLogEntries(rnd, 3, 1, 2)))
	must(t, l.StoreLogs(randomLogEntries(rnd, 6, 1, 1)))
	must(t, l.Close())
	if got, want := lastEntryAfterPowerCut(t, disk), encodeLastEntry(6, []byte("seal")); !bytes.Equal(got, want) {
		t.Errorf("last entry of a closed log = %x, want %x", got, want)
	}

	for name, c := range map[string]struct {
		index               uint64
		extensions, refusal string
	}{
		"an earlier entry":    {4, "seal", ""},
		"a compacted entry":   {2, "seal", ""},
		"a later entry":       {7, "seal", "entries 7 to 7 are missing"},
		"an entry in the gap": {5, "", "log entry 5"},
		"another last entry":  {6, "other", "not the one that was written last"},
		"another first entry": {3, "other", "not the one that was written last"},
	} {
		files := disk.CrashClone(vfs.CrashCloneCfg{})
		f, _, err := openLastEntryFile(files, "data/log", true, nil)
		must(t, err)
		must(t, errors.Join(f.Write(encodeLastEntry(c.index, []byte(c.extensions))), f.Close()))
		before := files.String()

		l, err := tryOpenLog(files, true, nil)
		if err == nil {
			must(t, l.Close())
		} else if after := files.String(); after != before {
			t.Errorf("%s was written last: the refused log has the files\n%swant them unchanged:\n%s", name, after, before)
		}
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%s was written last: opening the log: err = %v, want %q (empty means none)", name, err, c.refusal)
		}
	}
}
