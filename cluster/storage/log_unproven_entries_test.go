package storage

import (
	"bytes"
	"errors"
	"slices"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
)

// receiveEmptySnapshot stores a snapshot as raft does, and returns its bytes.
func receiveEmptySnapshot(t *testing.T, s *Store, index, term uint64) []byte {
	t.Helper()
	m := fsm.New(fsm.NewMemory())
	m.Apply(index, &fsm.Entry{})
	_, trans := raft.NewInmemTransport("n1")
	sink, err := s.Snapshots.Create(1, index, term, raft.Configuration{}, 1, trans)
	must(t, err)
	state := encodeSnapshotStream(t, m)
	_, err = sink.Write(state)
	must(t, errors.Join(err, sink.Close()))
	return state
}

// The entries have term 2, and the snapshot has index 20.
func TestLogKeepsOnlyEntriesThatMatchAReceivedSnapshot(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for name, c := range map[string]struct {
		log, want []IndexRange
		term      uint64
		restart   bool
	}{
		"ends below":      {log: []IndexRange{{1, 19}}, term: 3},
		"one entry below": {log: []IndexRange{{8, 8}}, term: 3},
		"ends with it":    {log: []IndexRange{{15, 20}}, term: 2, want: []IndexRange{{15, 20}}},
		"another term":    {log: []IndexRange{{1, 25}}, term: 3, restart: true},
		"the same term":   {log: []IndexRange{{1, 25}}, term: 2, want: []IndexRange{{1, 25}}},
		"begins after it": {log: []IndexRange{{21, 25}}, term: 2, want: []IndexRange{{21, 25}}},
		"a gap":           {log: []IndexRange{{1, 9}, {21, 25}}, term: 2, want: []IndexRange{{21, 25}}},
		"older gaps":      {log: []IndexRange{{1, 3}, {6, 9}, {15, 25}}, term: 2, want: []IndexRange{{15, 25}}},
	} {
		for _, when := range []string{"at a start", "while running"} {
			if when == "while running" && len(c.log) > 1 {
				continue // the start has left no gap
			}
			t.Run(name+" "+when, func(t *testing.T) {
				t.Parallel()
				dir := t.TempDir()
				s, _ := openStoreWithState(t, dir)
				for _, r := range c.log {
					appendLogEntries(t, s.Logs, r.First, r.Last)
				}
				state := receiveEmptySnapshot(t, s, 20, c.term)

				check := func() {
					t.Helper()
					if got, err := CheckLog(s.log); err != nil || !slices.Equal(got, c.want) {
						t.Errorf("after a snapshot at index 20 was received, the log has %v (err = %v), want %v",
							got, err, c.want)
					}
					if err := s.Logs.GetLog(8, new(raft.Log)); (err == nil) != (name == "the same term") {
						t.Errorf("GetLog(8) below the received snapshot: err = %v, "+
							"want the entry only if the log matches the snapshot's term", err)
					}
					if list, _ := s.Snapshots.List(); !c.restart && (len(list) != 1 || !isMarkerSnapshot(list[0]) || list[0].Index != 20) {
						t.Errorf("snapshots = %v, want one marker at index 20 instead of the received snapshot", list)
					}
				}

				if when == "while running" {
					must(t, s.States.Install(bytes.NewReader(state), func(*fsm.Machine) {}))
					if halt := s.Installed(); (halt != nil) != c.restart || c.restart && halt.ExitCode != ExitStalled {
						t.Errorf("halt after installing the snapshot = %v, want one with ExitStalled = %t",
							halt, c.restart)
					}
					check()
				}

				mustCloseStore(t, s)
				s, _ = openStoreWithState(t, dir)
				check()
			})
		}
	}
}

func TestGetLogReturnsAPlaceholderAtAReceivedSnapshotsIndex(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, _ := openStoreWithState(t, dir)
	receiveEmptySnapshot(t, s, 20, 2)
	mustCloseStore(t, s)
	s, _ = openStoreWithState(t, dir)
	appendLogEntries(t, s.Logs, 21, 22)
	var previous raft.Log
	if err := s.Logs.GetLog(20, &previous); err != nil || previous.Term != 2 {
		t.Fatalf("GetLog at the snapshot's index: term = %d, err = %v; want a placeholder of term 2",
			previous.Term, err)
	}
	if other, _ := openStoreWithState(t, ""); other.Logs.StoreLog(&previous) == nil {
		t.Error("another node has stored the placeholder for a snapshot's last entry, want it refused")
	}

	must(t, s.forceDeleteLogRange(21, 21))
	for _, index := range []uint64{20, 21} {
		if err := s.Logs.GetLog(index, &previous); !errors.Is(err, raft.ErrLogNotFound) {
			t.Errorf("GetLog(%d) after entry 21 was compacted: err = %v, want ErrLogNotFound", index, err)
		}
	}
}

// Otherwise the node would go on with entries that were never committed, and could send them to others.
func TestNodeHaltsIfUnprovenEntriesCannotBeDeleted(t *testing.T) {
	t.Parallel()
	for _, method := range []string{"List", "FirstIndex", "LastIndex", "GetLog", "DeleteRange"} {
		s, _ := openStoreWithState(t, "")
		appendLogEntries(t, s.Logs, 1, 19)
		receiveEmptySnapshot(t, s, 20, 3)

		s.entries.inner = &failingLogStore{s.entries.inner, method}
		if method == "List" {
			s.snaps.SnapshotStore = unlistableSnapshotStore{s.snaps.SnapshotStore}
		}
		if halt := s.Installed(); halt == nil || !errors.Is(halt, syscall.EIO) {
			t.Errorf("installing a snapshot while %s fails: halt = %v, want one for EIO", method, halt)
		}
	}
}

type unlistableSnapshotStore struct{ raft.SnapshotStore }

func (unlistableSnapshotStore) List() ([]*raft.SnapshotMeta, error) { return nil, syscall.EIO }
