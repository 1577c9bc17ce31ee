package storage

import (
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// Space is the size of a disk, and how much of it is free, in bytes.
type Space struct {
	Free, Total uint64
	Compaction  uint64 // what the state's largest compaction would need now; 0: not measured
}

// SpaceOf returns the space of the disk that holds dir.
func SpaceOf(dir string) (Space, error) {
	u, err := vfs.Default.GetDiskUsage(dir)
	return Space{Free: u.AvailBytes, Total: u.TotalBytes}, err
}

// Reserve returns the free space that new claims must leave. It is for the outcomes of the claims that
// are under way, and for the work that frees space.
func (s Space) Reserve() uint64 {
	usual := min(max(s.Total/20, 2*minFreeForWrite), 1<<30)
	return max(usual, s.Compaction+compactionMinFree+stateMemtableSize) // more only while compactions are behind
}

// Short reports whether only the reserve is left.
func (s Space) Short() bool { return s.Free < s.Reserve() }

// Tight reports whether the disk is low on space, so that the node should free all that it can.
func (s Space) Tight() bool { return s.Free < 2*s.Reserve() }

// Space returns the space of the node's disk. Memory, and a disk that does not report its size, never
// run short.
func (s *Store) Space() Space {
	if s.dir != "" {
		if space, err := SpaceOf(s.dir); err == nil {
			space.Free += uint64(s.compactionSpace.bytes.Load())
			space.Compaction = s.largestCompaction.Load()
			return space
		}
	}
	return Space{Free: math.MaxInt64, Total: math.MaxInt64}
}

// Full reports whether the log is about to refuse all entries but those that pass a full disk.
func (s Space) Full() bool { return s.Free < minFreeForWrite+minFreeForDelete }

// PassesFullDisk reports whether a full disk takes the command. It must take what frees space, or it
// would stay full, and the little that a node needs to become ready.
func PassesFullDisk(c *fsm.Command) bool {
	switch c.GetOp() {
	case fsmpb.Op_OP_TICK, fsmpb.Op_OP_SWEEP, fsmpb.Op_OP_NODE_INFO, fsmpb.Op_OP_NAMESPACE_PUT, fsmpb.Op_OP_TOKEN_DELETE:
		return true
	}
	return isRequestedDeletion(c)
}

func isRequestedDeletion(c *fsm.Command) bool {
	return c.GetOp() == fsmpb.Op_OP_NAMESPACE_DELETE || c.GetOp() == fsmpb.Op_OP_REDACT || c.GetOp() == fsmpb.Op_OP_FORGET
}

// MaxEntriesUnderWay is how many entries a leader may have without a decision, from fsm.OverlapLevel on.
const MaxEntriesUnderWay = 16

// maxWindowBytesOnFullDisk is enough for the windows that a leader makes until it learns of the full disks. The
// others may go on without this node, which must then not follow them until even a deletion does not fit.
const maxWindowBytesOnFullDisk = 4 << 20

// canAppendOnFullDisk reports whether a full disk takes entries, and how many of their bytes count towards
// maxWindowBytesOnFullDisk. A follower cannot take an entry without those before it. So a batch with a deletion
// is taken whole. The other commands that pass a full disk come all the time, so a batch of them may have only the
// ordinary entries that were under way when the disks became full: a window, and a change of members. That holds
// at every feature level, because the entry that raises it may not be applied yet.
func canAppendOnFullDisk(entries []*raft.Log) (windowBytes int64, ok bool) {
	ordinary := 0
	for _, l := range entries {
		if l.Type == raft.LogNoop && len(l.Data) == 0 {
			continue
		}
		e, err := fsm.DecodeEntry(l.Data)
		switch {
		case err != nil || slices.ContainsFunc(e.Commands, func(c *fsm.Command) bool { return !PassesFullDisk(c) }):
			ordinary, windowBytes = ordinary+1, windowBytes+int64(len(l.Data))
		case slices.ContainsFunc(e.Commands, isRequestedDeletion):
			return 0, true
		}
	}
	if ordinary == 1 {
		windowBytes = 0
	}
	return windowBytes, ordinary < len(entries) && ordinary <= MaxEntriesUnderWay+1
}
