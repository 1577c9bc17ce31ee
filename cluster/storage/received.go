package storage

import (
	"io"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
)

// isMark reports whether a snapshot only stands for the state in the engine. One that
// was received is longer, even that of an empty state.
func isMark(snap *raft.SnapshotMeta) bool { return snap.Size == int64(len(keptMark)) }

// replaceReceived removes the snapshots that came from other nodes, and puts a mark in
// the place of the newest. Each is a second copy of the state, with responses that
// expire or are redacted later. The state must include them. After a failure they stay
// until the next start, or until newer marks push them out.
func (s *Store) replaceReceived() {
	files, ok := s.snaps.SnapshotStore.(*snapshotFiles)
	if !ok {
		return
	}
	all, _, err := files.scan()
	if err == nil && len(all) > 0 && !isMark(all[0]) {
		err = s.mark(all[0])
	}
	for _, snap := range all {
		if err == nil && !isMark(snap) {
			err = files.discard(snap.ID)
		}
	}
	if err != nil {
		files.logger.Warn("a received snapshot stays on the disk", "error", err)
	}
}

// dropUnfitting removes the snapshot in r if raft has just received it, and err says that there
// was no room to install it. The leader is told so, and sends another. This one would only keep
// the disk full, and the node from starting.
func (s *States) dropUnfitting(r io.Reader, err error) error {
	wrapper, fromRaft := r.(raft.ReadCloserWrapper)
	if !fromRaft || !noSpace(err) {
		return nil
	}
	s.noteNoRoom(err)
	if stored, ok := wrapper.WrappedReadCloser().(*rest); ok {
		return stored.discard()
	}
	return nil
}

func (s *States) noteNoRoom(err error) {
	if noSpace(err) {
		s.noRoom.Store(true)
	}
}

// SnapshotLackedRoom reports whether a snapshot from another node has not fitted on the disk
// since the last call.
func (s *States) SnapshotLackedRoom() bool { return s.noRoom.Swap(false) }

// mark flushes the state, and writes a mark with the index, term and members of at.
func (s *Store) mark(at *raft.SnapshotMeta) error {
	_, trans := raft.NewInmemTransport("") // keeps the addresses unchanged
	sink, err := s.Snapshots.Create(1, at.Index, at.Term, at.Configuration, at.ConfigurationIndex, trans)
	if err != nil {
		return err
	}
	return s.States.Snapshot().Persist(sink)
}

// discard removes a snapshot. What a crash leaves of it counts as unfinished, not as
// damaged.
func (s *snapshotFiles) discard(id string) error {
	path := filepath.Join(s.path, id)
	if err := os.Rename(path, path+oldSnapshotParts); err != nil && !os.IsNotExist(err) {
		return err
	}
	return os.RemoveAll(path + oldSnapshotParts)
}
