package storage

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// deleteUnprovenLogEntries deletes the entries that the newest snapshot does not prove to be committed.
// After raft has installed a snapshot it keeps the end of the old log, where some entries may never
// have been committed. As leader it would send them on, and another node would apply them.
//
// raft's own mechanism, IsMonotonic, also deletes acknowledged entries above the snapshot, and is not
// repeated after a crash.
//
// The state must include the snapshot by now. contradicted reports that the log had
// another entry at the snapshot's index.
func (s *Store) deleteUnprovenLogEntries() (contradicted bool, err error) {
	list, err := s.snaps.List()
	if err != nil || len(list) == 0 {
		return false, err
	}
	snap := list[0]
	first, err1 := s.entries.FirstIndex()
	last, err2 := s.entries.LastIndex()
	if err := errors.Join(err1, err2); err != nil {
		return false, err
	}

	var at raft.Log
	err = s.entries.readAndVerify(snap.Index, &at)
	missing := errors.Is(err, raft.ErrLogNotFound)
	if err != nil && !missing {
		return false, err
	}
	contradicted = !missing && at.Term != snap.Term

	// What follows the last gap holds the snapshot's entry, or begins right after it.
	stale := s.beforeGap
	if contradicted || last < snap.Index {
		stale = last
	}
	if first > 0 && first <= stale {
		if err := s.forceDeleteLogRange(first, stale); err != nil {
			return false, err
		}
	}
	s.beforeGap = 0

	if (missing || contradicted) && snap.Index > 1 {
		s.entries.placeholder.Store(placeholderEntryForSnapshot(snap))
	}
	return contradicted, nil
}

// placeholderEntryForSnapshot returns a placeholder for the last entry of a snapshot. raft looks for
// that entry when the first append after the snapshot is repeated, and without it asks for the same
// snapshot again and again. A leader cannot send the placeholder, because the entry before it is
// missing, and no node stores an entry with extensions.
func placeholderEntryForSnapshot(snap *raft.SnapshotMeta) *raft.Log {
	return &raft.Log{Index: snap.Index, Term: snap.Term, Type: raft.LogNoop, Extensions: []byte("anchor")}
}

// forceDeleteLogRange deletes entries, even if an older snapshot or a transfer would need them.
func (s *Store) forceDeleteLogRange(first, last uint64) error {
	if cache, ok := s.Logs.(*logCache); ok {
		cache.clearIfOverlaps(first, last)
	}
	return s.entries.deleteEntries(first, last)
}

// Installed must be called when States.Install has taken in a snapshot that raft has
// received, before raft goes on. Unless it returns nil, the node must stop. Its next
// start completes the work.
func (s *Store) Installed() *HaltError {
	switch contradicted, err := s.deleteUnprovenLogEntries(); {
	case err != nil:
		return toHaltError(fmt.Errorf("delete the log below a snapshot: %w", err))
	case contradicted: // raft remembers the deleted entry, and would refuse all that follow (hashicorp/raft#697)
		return &HaltError{
			ExitStalled,
			errors.New("a snapshot has replaced the end of this node's log; nothing is lost: start the node again"),
		}
	}
	s.replaceReceivedSnapshotsWithMarker()
	return nil
}
