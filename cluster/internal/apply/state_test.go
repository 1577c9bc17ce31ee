package apply

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// newFSMRecordingHalts returns a State and the halts that it has reported.
func newFSMRecordingHalts() (*State, *[]*storage.HaltError) {
	var halts []*storage.HaltError
	return New(Options{Halt: func(e *storage.HaltError) { halts = append(halts, e) }}), &halts
}

func newRaftLogEntry(t *testing.T, index uint64, cmds ...*fsm.Command) *raft.Log {
	t.Helper()
	b, err := fsm.EncodeEntry(&fsm.Entry{TimeUs: 1_800_000_000_000_000, Commands: cmds})
	if err != nil {
		t.Fatal(err)
	}
	return &raft.Log{Index: index, Term: 1, Type: raft.LogCommand, Data: b}
}

// An entry that cannot be read halts the node with exit code 70 and is never
// skipped: nothing after it is applied, and no snapshot is taken.
func TestAnUnreadableEntryHalts(t *testing.T) {
	t.Parallel()
	good := newRaftLogEntry(t, 1, reserveCmd("order-0001"))
	later := bytes.Clone(good.Data)
	later[0] = 200 // a version of the future
	flipped := bytes.Clone(good.Data)
	flipped[len(flipped)-1] ^= 1
	for name, data := range map[string][]byte{"later version": later, "flipped bit": flipped, "empty": {}, "garbage": []byte("garbage")} {
		a, halts := newFSMRecordingHalts()
		if _, ok := a.Apply(good).(Result); !ok {
			t.Fatal("a good entry is refused")
		}
		a.Apply(&raft.Log{Index: 2, Term: 1, Type: raft.LogCommand, Data: data})
		a.Apply(newRaftLogEntry(t, 3, reserveCmd("order-0002")))
		if got := a.Index(); got != 1 {
			t.Errorf("unreadable entry 2 (%s): applied up to %d, want 1", name, got)
		}
		if len(*halts) != 1 || (*halts)[0].ExitCode != storage.ExitHalted || !strings.Contains((*halts)[0].Error(), "log entry 2 ") {
			t.Errorf("unreadable entry 2 (%s): halts = %v, want one that names the entry", name, *halts)
		}
		if _, err := a.Snapshot(); !errors.Is(err, ErrHalted) {
			t.Errorf("snapshot after an unreadable entry (%s): %v, want errHalted", name, err)
		}
		if err := a.Restore(io.NopCloser(strings.NewReader(""))); !errors.Is(err, ErrHalted) {
			t.Errorf("restore after an unreadable entry (%s): %v, want errHalted", name, err)
		}
	}
}

// A replica whose state differs from the leader's at an index halts. One with the
// same state goes on.
func TestADivergedReplicaHalts(t *testing.T) {
	t.Parallel()
	for _, off := range []uint64{0, 1} {
		a, halts := newFSMRecordingHalts()
		a.Apply(newRaftLogEntry(t, 1, &fsm.Command{Op: fsmpb.Op_OP_TICK}))
		var index, hash uint64
		a.Read(func(m *fsm.Machine) { index, hash = m.LastTick() })
		a.Apply(newRaftLogEntry(t, 2, &fsm.Command{Op: fsmpb.Op_OP_TICK, CheckIndex: index, CheckHash: hash + off}))
		a.Apply(newRaftLogEntry(t, 3, reserveCmd("order-0001")))
		switch {
		case off == 0 && (len(*halts) != 0 || a.Index() != 3):
			t.Errorf("the same state hash as the leader: halts %v at index %d, want no halt and index 3",
				*halts, a.Index())
		case off == 1 && (len(*halts) != 1 || (*halts)[0].ExitCode != storage.ExitHalted || a.Index() != 2):
			t.Errorf("another state hash than the leader: halts %v at index %d, want one halt at index 2",
				*halts, a.Index())
		}
	}
}

// limitedSnapshotSink is a snapshot sink that takes a limited number of bytes.
type limitedSnapshotSink struct {
	bytes.Buffer
	capacity          int
	closed, cancelled int
}

var errSinkFull = errors.New("no room")

func (s *limitedSnapshotSink) Write(b []byte) (int, error) {
	if s.Len()+len(b) > s.capacity {
		return 0, errSinkFull
	}
	return s.Buffer.Write(b)
}

func (s *limitedSnapshotSink) ID() string    { return "test" }
func (s *limitedSnapshotSink) Close() error  { s.closed++; return nil }
func (s *limitedSnapshotSink) Cancel() error { s.cancelled++; return nil }

// A snapshot that cannot be written is cancelled; one that can be is closed.
// It stands for the state in the engine, which other nodes get as a stream.
// Restoring replaces the state machine completely or not at all.
func TestSnapshotsAreWrittenAndRestoredAtomically(t *testing.T) {
	t.Parallel()
	a, halts := newFSMRecordingHalts()
	a.Apply(newRaftLogEntry(t, 1, reserveCmd("order-0001"), reserveCmd("order-0002")))
	frozen, err := a.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	var stream bytes.Buffer
	view := a.View()
	a.Apply(newRaftLogEntry(t, 2, reserveCmd("order-0003"))) // later than the view
	if _, err := view.WriteTo(&stream); err != nil {
		t.Fatal(err)
	}
	view.Release()
	small, large := &limitedSnapshotSink{capacity: 10}, &limitedSnapshotSink{capacity: 1 << 20}
	if err := frozen.Persist(small); !errors.Is(err, errSinkFull) || small.cancelled != 1 || small.closed != 0 {
		t.Errorf("snapshot to a full disk: %v, sink cancelled %d and closed %d times; want the disk's error, 1 and 0",
			err, small.cancelled, small.closed)
	}
	if err := frozen.Persist(large); err != nil || large.cancelled != 0 || large.closed != 1 {
		t.Errorf("snapshot that fits: %v, sink cancelled %d and closed %d times; want no error, 0 and 1",
			err, large.cancelled, large.closed)
	}
	frozen.Release()

	b, _ := newFSMRecordingHalts()
	b.Apply(newRaftLogEntry(t, 1, reserveCmd("order-0009")))
	whole := stream.Bytes()
	for _, cut := range []int{0, 1, len(whole) / 2, len(whole) - 1} {
		if err := b.Restore(io.NopCloser(bytes.NewReader(whole[:cut]))); !errors.Is(err, fsm.ErrDamaged) {
			t.Errorf("restoring a snapshot that is cut at byte %d: %v, want ErrDamaged", cut, err)
		}
		b.Read(func(m *fsm.Machine) {
			if _, ok := m.Record("default", "order-0009"); !ok || m.Index() != 1 {
				t.Errorf("restoring a snapshot that is cut at byte %d has destroyed the old state", cut)
			}
		})
	}
	if err := b.Restore(io.NopCloser(bytes.NewReader(whole))); err != nil {
		t.Fatal(err)
	}
	b.Read(func(m *fsm.Machine) {
		_, old := m.Record("default", "order-0009")
		_, first := m.Record("default", "order-0001")
		_, later := m.Record("default", "order-0003")
		if old || !first || later || m.Index() != 1 {
			t.Errorf("restored state has its old key: %v, the snapshot's: %v, a later one: %v, index %d; want false, true, false, 1",
				old, first, later, m.Index())
		}
	})
	if len(*halts) != 0 {
		t.Errorf("taking snapshots halted the node: %v", *halts)
	}
}

// An entry of a later version is not damage: another binary helps, not other data.
func TestAnEntryOfALaterVersionHaltsAndAsksForThatVersion(t *testing.T) {
	t.Parallel()
	unknown := reserveCmd("later-0001")
	later := newRaftLogEntry(t, 2, &fsm.Command{Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level + 1})
	damaged := newRaftLogEntry(t, 2, unknown)
	damaged.Data[0]++
	for want, l := range map[string]*raft.Log{
		"log entry 2 was written by a later version: start that version on this data": later,
		"damaged data": damaged,
	} {
		a, halts := newFSMRecordingHalts()
		a.Apply(newRaftLogEntry(t, 1, reserveCmd("order-0001")))
		a.Apply(l)
		if len(*halts) != 1 || !strings.Contains((*halts)[0].Error(), want) || a.Index() != 1 {
			t.Errorf("after an unreadable entry 2: halts %v at index %d, want one halt with %q at index 1",
				*halts, a.Index(), want)
		}
	}
}
