package cluster

import (
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// lazySyncFS is a disk in memory that can lose power. vfs.MemFS copies a whole file at each sync,
// which is slow for a write-ahead log. Here that copy waits until the file closes or the power fails.
type lazySyncFS struct {
	*vfs.MemFS
	mu   sync.Mutex // guards open, and the fields of its files
	open map[*lazySyncFile]bool
}

func newLazySyncFS(disk *vfs.MemFS) *lazySyncFS {
	return &lazySyncFS{MemFS: disk, open: map[*lazySyncFile]bool{}}
}

func (fs *lazySyncFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := fs.MemFS.Create(name, category)
	if err != nil || !strings.HasSuffix(name, ".log") {
		return file, err
	}

	fs.mu.Lock()
	defer fs.mu.Unlock()
	lazy := &lazySyncFile{File: file, fs: fs}
	fs.open[lazy] = true
	return lazy, nil
}

// cloneAfterPowerCut returns a disk with all that was synced, and a part of the rest.
func (fs *lazySyncFS) cloneAfterPowerCut(t *testing.T, keep vfs.CrashCloneCfg) *lazySyncFS {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for file := range fs.open {
		if err := file.applyDeferredSync(); err != nil {
			t.Errorf("power cut: %v", err)
		}
	}
	return newLazySyncFS(fs.CrashClone(keep))
}

// lazySyncFile is only appended to, and nobody reads it while it is open. File has the synced part.
type lazySyncFile struct {
	vfs.File
	fs       *lazySyncFS
	unsynced []byte
}

func (f *lazySyncFile) Write(p []byte) (int, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	f.unsynced = append(f.unsynced, p...)
	return len(p), nil
}

func (f *lazySyncFile) Sync() error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	return f.writeUnsynced()
}

func (f *lazySyncFile) SyncData() error { return f.Sync() }

func (f *lazySyncFile) Close() error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	delete(f.fs.open, f)
	return errors.Join(f.applyDeferredSync(), f.File.Close())
}

// applyDeferredSync brings File into the state that it would have without this wrapper.
func (f *lazySyncFile) applyDeferredSync() error {
	return errors.Join(f.File.Sync(), f.writeUnsynced())
}

func (f *lazySyncFile) writeUnsynced() error {
	_, err := f.File.Write(f.unsynced)
	f.unsynced = f.unsynced[:0]
	return err
}

func TestASimulatedPowerCutLosesOnlyWhatWasNotSynced(t *testing.T) {
	t.Parallel()
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for percent, want := range map[int]string{0: "synced", 100: "synced, written"} {
		for _, closed := range []bool{false, true} {
			disk := newLazySyncFS(vfs.NewCrashableMem())
			file, err := disk.Create("1.log", vfs.WriteCategoryUnspecified)
			check(file, err)
			dir, err := disk.OpenDir("")
			check(dir, err)
			check(dir, dir.Sync())

			check(file.Write([]byte("synced")))
			check(file, file.SyncData())
			check(file.Write([]byte(", written")))
			if closed {
				check(file, file.Close())
			}

			disk = disk.cloneAfterPowerCut(t, vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: rand.New(rand.NewPCG(1, 1))})
			if got, err := disk.UnsafeGetFileDataBuffer("1.log"); string(got) != want {
				t.Errorf("%d %% of the unsynced data kept, closed %t: file = %q (%v), want %q", percent, closed, got, err, want)
			}
		}
	}
}
