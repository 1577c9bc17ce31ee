package storage

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
)

// withoutRoom is a disk that says that it is full.
type withoutRoom struct{ vfs.FS }

func (withoutRoom) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: 1 << 30}, nil
}

// receiver returns a store that has received a stream of records, and has no space to install it.
func receiver(t *testing.T, dir string) (s *Store, id string, own *fsm.Machine) {
	_, theirs := sender(t)
	var stream bytes.Buffer
	view := theirs.View()
	defer view.Release()
	_, err := view.WriteTo(&stream)
	must(t, err)

	s, own = begun(t, dir)
	record(own, "default", "own", 10)
	id, err = deliver(t, s, theirs.Index(), stream.Bytes())
	must(t, err)
	s.States.options.FS = withoutRoom{vfs.Default}
	return s, id, own
}

func TestASnapshotThatDoesNotFitIsRemoved(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, id, own := receiver(t, dir)
	_, r, err := s.Snapshots.Open(id)
	must(t, err)
	defer r.Close()
	if err := s.States.Install(wrapped{r}, nil); !isDiskFullError(err) {
		t.Fatalf("installing a snapshot on a full disk: err = %v, want a disk-full error", err)
	}
	if !s.States.SnapshotLackedRoom() || s.States.SnapshotLackedRoom() {
		t.Error("SnapshotLackedRoom does not report the failed installation exactly once")
	}
	closed(t, s)
	if _, m := begun(t, dir); m.StateHash() != own.StateHash() {
		t.Error("after a snapshot did not fit on its disk, the node does not restart with its former state")
	}
}

func TestAStartWithoutSpaceForItsSnapshotIsNoDamage(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, _, _ := receiver(t, dir)
	closed(t, s)

	s, _ = mustStorage(t, dir)
	s.States.options.FS = withoutRoom{vfs.Default}
	_, err := s.OpenState()
	var halt *HaltError
	if !errors.As(err, &halt) || halt.ExitCode != ExitRefused {
		t.Fatalf("start without free space to install the snapshot: err = %v, want a halt with ExitRefused", err)
	}
	closed(t, s)

	_, m := begun(t, dir)
	if _, ok := m.Record("default", "order-7"); !ok {
		t.Error("the received snapshot is not installed at a start with enough free space")
	}
}

// keepsItsFile is raft's sink on a full disk.
type keepsItsFile struct{ raft.SnapshotSink }

func (keepsItsFile) Cancel() error { return errors.New("the last bytes cannot be written") }

func TestACancelledSnapshotLeavesNothing(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, _ := begun(t, dir)
	_, trans := raft.NewInmemTransport("n1")
	sink, err := s.snaps.SnapshotStore.Create(1, 7, 2, raft.Configuration{}, 1, trans)
	must(t, err)
	ours := sink.(*snapshotChecksumSink)
	defer ours.SnapshotSink.Cancel()
	ours.SnapshotSink = keepsItsFile{ours.SnapshotSink}
	if sink.Cancel() == nil {
		t.Error("Cancel of a snapshot does not return the error of raft's sink")
	}
	if left, err := os.ReadDir(filepath.Join(dir, SnapshotsDir)); err != nil || len(left) > 0 {
		t.Errorf("snapshot directory after a cancelled snapshot = %v, %v; want it empty", left, err)
	}
}
