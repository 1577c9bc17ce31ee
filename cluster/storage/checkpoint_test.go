package storage

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

func newStoreServingSnapshots(t *testing.T) (*Store, *fsm.Machine) {
	s, m := openStoreWithState(t, t.TempDir())
	s.ServeSnapshots(m.View)
	for i := range 60 {
		commitRandomResponse(m, "default", fmt.Sprint("order-", i), 1000)
	}
	return s, m
}

// readOutgoingSnapshot returns the snapshot that s sends to a node with that checkpoint format.
func readOutgoingSnapshot(t *testing.T, s *Store, format uint32) []byte {
	t.Helper()
	if !s.States.hasSpaceForCheckpoint() {
		t.Skip("the disk is too full for a checkpoint")
	}
	transfer := s.snaps.newTransfer(1)
	size, err := transfer.BeginFor(t.Context(), format)
	must(t, err)
	b, err := io.ReadAll(transfer)
	must(t, errors.Join(err, transfer.Close()))
	if int64(len(b)) != size {
		t.Fatalf("the snapshot transfer announced %d bytes, but sent %d", size, len(b))
	}
	assertOneStateDir(t, s)
	return b
}

func assertOneStateDir(t *testing.T, s *Store) {
	t.Helper()
	if entries, err := os.ReadDir(s.States.dir); len(entries) != 1 {
		t.Errorf("state directories = %v, %v; want exactly one, and no leftover of a checkpoint", entries, err)
	}
}

// storeIncomingSnapshot stores a snapshot as raft does. Its beginning comes byte by byte.
func storeIncomingSnapshot(t *testing.T, s *Store, index uint64, b []byte) (id string, err error) {
	_, trans := raft.NewInmemTransport("n1")
	sink, err := s.Snapshots.Create(1, index, 2, raft.Configuration{}, 1, trans)
	must(t, err)
	if _, err := io.Copy(sink, io.MultiReader(iotest.OneByteReader(bytes.NewReader(b[:20])), bytes.NewReader(b[20:]))); err != nil {
		return "", errors.Join(err, sink.Cancel())
	}
	return sink.ID(), sink.Close()
}

type wrappedSnapshotReader struct{ io.ReadCloser }

func (w wrappedSnapshotReader) WrappedReadCloser() io.ReadCloser { return w.ReadCloser }

func installStoredSnapshot(t *testing.T, s *Store, id string) (m *fsm.Machine) {
	_, r, err := s.Snapshots.Open(id)
	must(t, err)
	must(t, errors.Join(s.States.Install(wrappedSnapshotReader{r}, func(got *fsm.Machine) { m = got }), r.Close()))
	return m
}

func TestReceivedCheckpointIsInstalledEvenAfterACrash(t *testing.T) {
	t.Parallel()
	from, want := newStoreServingSnapshots(t)
	secret := commitRandomResponse(want, "default", "secret", 1000)
	must(t, from.States.Compact(t.Context()))
	applyCommandAtTime(want, 0, &fsm.Command{
		Op: fsmpb.Op_OP_REDACT, Namespace: "default", Key: "secret", Actor: "ops", Reason: "asked",
	})
	commitRandomResponse(want, "default", "buffered", 10)

	for _, ending := range []string{"installed", "crash after the mark", "crash before the mark"} {
		dir := t.TempDir()
		s, _ := openStoreWithState(t, dir)
		id, err := storeIncomingSnapshot(t, s, want.Index(), readOutgoingSnapshot(t, from, s.States.CheckpointFormat()))
		must(t, err)
		if list, _ := s.Snapshots.List(); len(list) != 1 || !isMarkerSnapshot(list[0]) {
			t.Fatalf("snapshots after a checkpoint was received = %v, want only a marker", list)
		}

		var m *fsm.Machine
		switch ending {
		case "installed":
			m = installStoredSnapshot(t, s, id)
		case "crash before the mark":
			must(t, errors.Join(os.RemoveAll(filepath.Join(dir, SnapshotsDir, id)), os.Mkdir(s.States.newScratchPath(), 0o700)))
			fallthrough
		default:
			mustCloseStore(t, s)
			s, m = openStoreWithState(t, dir)
		}

		if _, ok := m.Record("default", "order-7"); !ok || m.StateHash() != want.StateHash() ||
			!maps.Equal(dumpKeysAndValues(s.States.engine), dumpKeysAndValues(from.States.engine)) {
			t.Errorf("%s: the state from the received checkpoint differs from the sender's", ending)
		}
		assertOneStateDir(t, s)

		must(t, s.States.Purge(t.Context()))
		mustCloseStore(t, s)
		if stateFilesContainResponse(t, dir, secret) {
			t.Errorf("%s: a redacted response stays in the receiver's files", ending)
		}
	}
}

func TestCrashWhileReceivingACheckpointKeepsTheOldState(t *testing.T) {
	t.Parallel()
	from, _ := newStoreServingSnapshots(t)
	b, dir := readOutgoingSnapshot(t, from, checkpointFormat), t.TempDir()
	s, old := openStoreWithState(t, dir)
	commitRandomResponse(old, "default", "own", 10)
	mustCloseStore(t, s)
	for _, arrived := range []int{20, len(b) / 2, len(b)} {
		if err := unpackCheckpoint(bytes.NewReader(b[:arrived]), s.States.newScratchPath()); (err == nil) != (arrived == len(b)) {
			t.Fatalf("unpacking %d of the %d bytes of a checkpoint: err = %v, want success only with all",
				arrived, len(b), err)
		}
		again, m := openStoreWithState(t, dir)
		if m.StateHash() != old.StateHash() {
			t.Errorf("a crash after %d bytes of a checkpoint had arrived has changed the node's state", arrived)
		}
		assertOneStateDir(t, again)
		mustCloseStore(t, again)
	}
}

type sinkFailingOnClose struct{ raft.DiscardSnapshotSink }

func (*sinkFailingOnClose) Close() error { return io.ErrShortWrite }

func TestAReceivedCheckpointIsRemovedIfWritingItsMarkerFails(t *testing.T) {
	t.Parallel()
	from, _ := newStoreServingSnapshots(t)
	s, _ := openStoreWithState(t, t.TempDir())
	sink := &checkpointUnpackSink{SnapshotSink: new(sinkFailingOnClose), states: s.States}
	_, err := sink.Write(readOutgoingSnapshot(t, from, checkpointFormat))
	if must(t, err); !errors.Is(sink.Close(), io.ErrShortWrite) {
		t.Error("Close of a received checkpoint does not return the error from writing its marker")
	}
	assertOneStateDir(t, s)
}

func TestNodeWithAnotherCheckpointFormatGetsARecordStream(t *testing.T) {
	t.Parallel()
	s, m := newStoreServingSnapshots(t)
	for _, format := range []uint32{0, checkpointFormat + 1} {
		if !bytes.Equal(readOutgoingSnapshot(t, s, format), encodeSnapshotStream(t, m)) {
			t.Errorf("a node with checkpoint format %d does not get the snapshot as a stream of records", format)
		}
	}
}

func TestADamagedCheckpointFromAPeerIsRefused(t *testing.T) {
	t.Parallel()
	from, m := newStoreServingSnapshots(t)
	good, records := readOutgoingSnapshot(t, from, checkpointFormat), encodeSnapshotStream(t, m)
	s, _ := openStoreWithState(t, t.TempDir())
	refused := func(why string, index uint64, b []byte) {
		t.Helper()
		if _, err := storeIncomingSnapshot(t, s, index, b); err == nil || !strings.Contains(err.Error(), why) {
			t.Fatalf("receiving a damaged checkpoint: err = %v, want %q", err, why)
		}
		if list, _ := s.Snapshots.List(); len(list) > 0 {
			t.Errorf("a checkpoint that was refused with %q has left a snapshot", why)
		}
		assertOneStateDir(t, s)
	}
	refused("EOF", 1, good[:len(good)/2])
	refused("after its end", 1, append(slices.Clone(good), 0))
	refused("checksum differs", 1, bytes.Replace(good, []byte("[Options]"), []byte("[Optionz]"), 1))
	refused("not the name of a file", 1, bytes.Replace(good, []byte("MANIFEST"), []byte("../IFEST"), 1))
	refused("end before index", m.Index()+1, good)

	from.States.engine.Commit([]fsm.Change{{Key: []byte("rdefault\x00order-7")}})
	refused("do not add up", 1, readOutgoingSnapshot(t, from, checkpointFormat))

	from, _ = newStoreServingSnapshots(t)
	c, err := from.States.createCheckpoint()
	must(t, err)
	tables, _ := filepath.Glob(filepath.Join(c.dir, "*.sst"))
	table, err := os.ReadFile(tables[0])
	must(t, err)
	table[len(table)/3] ^= 1 // in a response, which the state hash does not read
	var rotten bytes.Buffer
	must(t, errors.Join(os.Remove(tables[0]), os.WriteFile(tables[0], table, 0o600), c.streamAndDelete(&rotten)))
	refused("checksum mismatch", 1, rotten.Bytes())

	if s.States.CheckpointFormat() != 0 {
		t.Error("after a damaged checkpoint the node asks for files again, want it to ask for a stream of records")
	}
	id, err := storeIncomingSnapshot(t, s, m.Index(), records)
	must(t, err)
	if installStoredSnapshot(t, s, id).StateHash() != m.StateHash() || s.States.CheckpointFormat() == 0 {
		t.Error("after a stream of records the node must have the sender's state hash, and accept checkpoints again")
	}
}

func FuzzReadCheckpoint(f *testing.F) {
	c := &hardLinkedStateCheckpoint{dir: f.TempDir()}
	var seed bytes.Buffer
	if err := errors.Join(os.WriteFile(filepath.Join(c.dir, "a.sst"), []byte("table"), 0o600), c.listFiles(), c.streamAndDelete(&seed)); err != nil {
		f.Fatal(err)
	}
	f.Add(seed.Bytes())
	f.Fuzz(func(t *testing.T, b []byte) {
		err := readCheckpointStream(bytes.NewReader(b), func(name string, size uint64, r io.Reader) error {
			if name == ".." || strings.Contains(name, "/") {
				t.Errorf("the file name %q was accepted, although it can lead out of the directory", name)
			}
			_, err := io.CopyN(io.Discard, r, int64(min(size, 1<<40)))
			return err
		})
		if (err == nil) != bytes.Equal(b, seed.Bytes()) {
			t.Errorf("reading the checkpoint %q: err = %v, want success only for the unchanged seed", b, err)
		}
	})
}
