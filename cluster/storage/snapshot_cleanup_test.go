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

// fullDiskFS is a disk that says that it is full.
type fullDiskFS struct{ vfs.FS }

func (fullDiskFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: 1 << 30}, nil
}

// newSnapshotReceiverOnFullDisk returns a store that has received a stream of records, and has no space to install it.
func newSnapshotReceiverOnFullDisk(t *testing.T, dir string) (s *Store, id string, own *fsm.Machine) {
	_, theirs := newStoreServingSnapshots(t)
	var stream bytes.Buffer
	view := theirs.View()
	defer view.Release()
	_, err := view.WriteTo(&stream)
	must(t, err)

	s, own = openStoreWithState(t, dir)
	commitRandomResponse(own, "default", "own", 10)
	id, err = storeIncomingSnapshot(t, s, theirs.Index(), stream.Bytes())
	must(t, err)
	s.States.options.FS = fullDiskFS{vfs.Default}
	return s, id, own
}

func TestAReceivedSnapshotThatDoesNotFitOnDiskIsDiscarded(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, id, own := newSnapshotReceiverOnFullDisk(t, dir)
	_, r, err := s.Snapshots.Open(id)
	must(t, err)
	defer r.Close()
	if err := s.States.Install(wrappedSnapshotReader{r}, nil); !isDiskFullError(err) {
		t.Fatalf("installing a snapshot on a full disk: err = %v, want a disk-full error", err)
	}
	if !s.States.SnapshotLackedRoom() || s.States.SnapshotLackedRoom() {
		t.Error("SnapshotLackedRoom does not report the failed installation exactly once")
	}
	mustCloseStore(t, s)
	if _, m := openStoreWithState(t, dir); m.StateHash() != own.StateHash() {
		t.Error("after a snapshot did not fit on its disk, the node does not restart with its former state")
	}
}

func TestStartIsRefusedUntilThereIsSpaceForTheSnapshot(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, _, _ := newSnapshotReceiverOnFullDisk(t, dir)
	mustCloseStore(t, s)

	s, _ = mustOpenStore(t, dir)
	s.States.options.FS = fullDiskFS{vfs.Default}
	_, err := s.OpenState()
	var halt *HaltError
	if !errors.As(err, &halt) || halt.ExitCode != ExitRefused {
		t.Fatalf("start without free space to install the snapshot: err = %v, want a halt with ExitRefused", err)
	}
	mustCloseStore(t, s)

	_, m := openStoreWithState(t, dir)
	if _, ok := m.Record("default", "order-7"); !ok {
		t.Error("the received snapshot is not installed at a start with enough free space")
	}
}

// sinkFailingOnCancel is raft's sink on a full disk.
type sinkFailingOnCancel struct{ raft.SnapshotSink }

func (sinkFailingOnCancel) Cancel() error { return errors.New("the last bytes cannot be written") }

func TestACancelledSnapshotLeavesNothing(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, _ := openStoreWithState(t, dir)
	_, trans := raft.NewInmemTransport("n1")
	sink, err := s.snaps.SnapshotStore.Create(1, 7, 2, raft.Configuration{}, 1, trans)
	must(t, err)
	ours := sink.(*snapshotChecksumSink)
	defer ours.SnapshotSink.Cancel()
	ours.SnapshotSink = sinkFailingOnCancel{ours.SnapshotSink}
	if sink.Cancel() == nil {
		t.Error("Cancel of a snapshot does not return the error of raft's sink")
	}
	if left, err := os.ReadDir(filepath.Join(dir, SnapshotsDir)); err != nil || len(left) > 0 {
		t.Errorf("snapshot directory after a cancelled snapshot = %v, %v; want it empty", left, err)
	}
}
