package chaos

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/internal/fsowner"
	"github.com/onced/onced/internal/lab/nodetest"
)

func needRoot(t *testing.T, programs ...string) {
	t.Helper()
	if os.Geteuid() != 0 {
		nodetest.SkipForMissing(t, "root")
	}
	nodetest.NeedPrograms(t, programs...)
}

func newTestDisk(t *testing.T) *loopDisk {
	t.Helper()
	needRoot(t, "mkfs.ext4", "losetup", "xfs_io", "fsfreeze")
	dir := t.TempDir()
	d, err := newLoopDisk(filepath.Join(dir, "image"), filepath.Join(dir, "mount"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.remove(); err != nil {
			t.Error(err)
		}
		if isMounted(d.mount) {
			t.Error("the disk is still mounted")
		}
	})
	return d
}

func TestPowerCutLosesOnlyUnsyncedData(t *testing.T) {
	t.Parallel()
	d := newTestDisk(t)
	if err := d.writeSyncedAndUnsyncedCanary("bird"); err != nil {
		t.Fatal(err)
	}
	if err := d.powerCut(); err != nil {
		t.Fatal(err)
	}
	if d.writable() {
		t.Error("a disk without power takes writes")
	}
	if err := d.remountAfterPowerCut(); err != nil {
		t.Fatal(err)
	}
	if lost, err := d.lostCanaryBytes("bird"); err != nil || lost != 400 {
		t.Errorf("the power cut lost %d bytes, error = %v; want the 400 that were not synced", lost, err)
	}
	if !d.writable() {
		t.Error("the disk takes nothing when the power is back")
	}
}

// TestSkippedSyncLosesDataInAPowerCut: if fdatasync did nothing, the data that it confirmed is
// lost with the power. Otherwise the data is there.
func TestSkippedSyncLosesDataInAPowerCut(t *testing.T) {
	t.Parallel()
	d := newTestDisk(t)
	needRoot(t, "strace", "dd")
	for _, lies := range []bool{true, false} {
		path := filepath.Join(d.mount, "file-"+strconv.FormatBool(lies))
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := fsowner.SyncDir(os.Open, d.mount); err != nil {
			t.Fatal(err)
		}

		args := []string{"dd", "if=/dev/zero", "of=" + path, "bs=4096", "count=1", "conv=fdatasync,notrunc"}
		if lies {
			args = append([]string{"strace", "-f", "-o", "/dev/null", "-e", "trace=fdatasync,fsync", "-e", "inject=fdatasync,fsync:retval=0"}, args...)
		}
		if err := runProgram(args[0], args[1:]...); err != nil {
			t.Fatal(err)
		}

		if err := d.powerCut(); err != nil {
			t.Fatal(err)
		}
		if err := d.remountAfterPowerCut(); err != nil {
			t.Fatal(err)
		}
		b, err := os.ReadFile(path)
		if err != nil || lies == (len(b) == 4096) {
			t.Errorf("sync lies = %v: %d bytes survive the power cut, error = %v; want all 4096 only after a real sync",
				lies, len(b), err)
		}
	}
}

func TestStraceMakesSyncsFailOrSlow(t *testing.T) {
	t.Parallel()
	d := newTestDisk(t)
	needRoot(t, "strace", "dd")
	sync := func(inject string) (time.Duration, error) {
		began := time.Now()
		err := runProgram("strace", "-f", "-o", "/dev/null", "-e", "trace=fdatasync", "-e", "inject=fdatasync:"+inject,
			"dd", "if=/dev/zero", "of="+filepath.Join(d.mount, "file"), "bs=4096", "count=1", "conv=fdatasync")
		return time.Since(began), err
	}
	if _, err := sync("error=EIO"); err == nil {
		t.Error("a failing sync was taken for a good one")
	}
	if took, err := sync("delay_enter=300000"); err != nil || took < 300*time.Millisecond {
		t.Errorf("a delayed sync took %v, error = %v; want success after at least 300 ms", took, err)
	}
}

func TestFullDiskRefusesWrites(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	d := newTestDisk(t)
	if n, err := d.fillFreeSpace(); err != nil || n < diskSize/2 {
		t.Fatalf("filling the disk wrote %d bytes, error = %v; want at least %d", n, err, diskSize/2)
	}
	if d.writable() {
		t.Error("a full disk takes writes")
	}
	if err := errors.Join(d.removeFiller(), d.powerCut(), d.remountAfterPowerCut()); err != nil {
		t.Fatal(err) // once a power cut brought the filler back: the run with seed 9505
	}
	// The space is free once the journal is written.
	nodetest.Eventually(t, "the disk takes writes with space on it", d.writable)
}

func TestFrozenDiskBlocksWritesUntilThawed(t *testing.T) {
	t.Parallel()
	d := newTestDisk(t)
	if err := d.freeze(); err != nil {
		t.Fatal(err)
	}
	wrote := make(chan bool)
	go func() { wrote <- d.writable() }()
	select {
	case <-wrote:
		t.Error("a write went through a frozen disk")
	case <-time.After(quietPeriod):
	}
	if err := d.thaw(); err != nil {
		t.Fatal(err)
	}
	if !nodetest.Receive(t, wrote) {
		t.Error("the write failed after the thaw")
	}
}

func TestReadOnlyDiskRefusesWritesUntilRepaired(t *testing.T) {
	t.Parallel()
	d := newTestDisk(t)
	if err := d.makeReadOnly(); err != nil {
		t.Fatal(err)
	}
	waitUntil(t, "writes fail", func() bool { return !d.writable() })
	if err := d.fsckAndRemount(); err != nil {
		t.Fatal(err)
	}
	if !d.writable() {
		t.Error("the disk takes nothing after its repair")
	}
}

// A mount namespace that is made during a run has copies of the mounts.
func TestRemountLeavesOneLoopDeviceDespiteACopiedMount(t *testing.T) {
	d := newTestDisk(t)
	needRoot(t, "unshare")
	other := exec.CommandContext(t.Context(), "unshare", "--mount", "sh", "-c", "echo made; exec sleep 600")
	made, err := other.StdoutPipe()
	if err = errors.Join(err, other.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = other.Wait() })
	if _, err := made.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(d.powerCut(), d.remountAfterPowerCut()); err != nil {
		t.Fatal(err)
	}
	devices, err := exec.Command("losetup", "--associated", d.image).Output()
	if err != nil || strings.Count(string(devices), "\n") != 1 {
		t.Errorf("the image must have one device: %s %v", devices, err)
	}
}
