package storage

import (
	"bytes"
	"errors"
	"io"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
)

// markerContent is the whole content of a marker: raft's snapshot of this node's own state. The
// state itself is in state/, and at least as new as the snapshot.
const markerContent = "onced: the state is in " + StateDir + "\n"

// flushMarkerSnapshot is the snapshot of a state that stays in its engine.
type flushMarkerSnapshot struct{ engine stateEngine }

// Persist implements raft.FSMSnapshot. Once the engine has written everything to
// the disk, raft may delete the log up to the snapshot.
func (s flushMarkerSnapshot) Persist(sink raft.SnapshotSink) error {
	err := s.engine.Flush()
	if err == nil {
		_, err = sink.Write([]byte(markerContent))
	}
	if err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

// Release implements raft.FSMSnapshot.
func (s flushMarkerSnapshot) Release() {}

// currentStateSnapshotStore sends the present state when raft opens a snapshot that is only a marker. raft
// does that for a node that is too far behind for the log. The state may be newer than the snapshot
// says; the other node skips the entries that it already includes.
type currentStateSnapshotStore struct {
	raft.SnapshotStore
	view   func() *fsm.View
	sizes  *logSizeTracker
	states *States // nil in memory

	mu        sync.Mutex
	transfers map[*Transfer]struct{} // those that hold the log
}

// Create implements raft.SnapshotStore.
func (s *currentStateSnapshotStore) Create(version raft.SnapshotVersion, index, term uint64,
	configuration raft.Configuration, configurationIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(version, index, term, configuration, configurationIndex, trans)
	if err != nil || s.states == nil {
		return sink, err
	}
	return &checkpointUnpackSink{SnapshotSink: sink, states: s.states, index: index}, nil
}

// Open implements raft.SnapshotStore. For a marker it returns a *Transfer, which alone knows its size.
func (s *currentStateSnapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, r, live, err := s.openStoredOrDetectMarker(id)
	if err != nil || !live {
		return meta, r, err
	}
	return meta, s.newTransfer(meta.Index), nil
}

// openStoredOrDetectMarker opens a stored snapshot. live means that it is only a marker for the state in the engine;
// then there is nothing to read.
func (s *currentStateSnapshotStore) openStoredOrDetectMarker(
	id string,
) (meta *raft.SnapshotMeta, r io.ReadCloser, live bool, err error) {
	meta, r, err = s.SnapshotStore.Open(id)
	if err != nil {
		return nil, nil, false, err
	}
	head := make([]byte, len(markerContent))
	n, err := io.ReadFull(r, head)
	switch {
	case err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF):
		return nil, nil, false, errors.Join(err, r.Close())
	case string(head[:n]) == markerContent:
		return meta, r, true, r.Close()
	}
	discard := func() error { return s.removeSnapshot(id) }
	return meta, &storedSnapshotReader{io.MultiReader(bytes.NewReader(head[:n]), r), r, discard}, false, nil
}

// removeSnapshot removes a snapshot from the disk.
func (s *currentStateSnapshotStore) removeSnapshot(id string) error {
	if files, ok := s.SnapshotStore.(*fileSnapshotStore); ok {
		return files.removeSnapshot(id)
	}
	return nil
}

// storedSnapshotReader is a stored snapshot whose first bytes were already read.
type storedSnapshotReader struct {
	io.Reader
	io.Closer
	discard func() error // removes the snapshot
}
