package storage

import (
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
