package storage

import (
	"math"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// Space is the size of a disk, and how much of it is free, in bytes.
type Space struct{ Free, Total uint64 }

// SpaceOf returns the space of the disk that holds dir.
func SpaceOf(dir string) (Space, error) {
	u, err := vfs.Default.GetDiskUsage(dir)
	return Space{Free: u.AvailBytes, Total: u.TotalBytes}, err
}

// Reserve returns the room that new claims must leave. It is for the outcomes of the
// claims that are under way, and for the work that gives room back.
func (s Space) Reserve() uint64 { return min(max(s.Total/20, 2*writeRoom), 1<<30) }

// Short reports whether only the reserve is left.
func (s Space) Short() bool { return s.Free < s.Reserve() }

// Tight reports whether the node should give back all the room that it can.
func (s Space) Tight() bool { return s.Free < 2*s.Reserve() }

// Space returns the space of the node's disk. Memory, and a disk that does not tell,
// never run short.
func (s *Store) Space() Space {
	if s.dir != "" {
		if space, err := SpaceOf(s.dir); err == nil {
			return space
		}
	}
	return Space{Free: math.MaxInt64, Total: math.MaxInt64}
}

// onlyUpkeep reports whether entries do no more than elect a leader, let time pass and
// sweep. A full disk must take those, or it would stay full.
func onlyUpkeep(entries []*raft.Log) bool {
	for _, l := range entries {
		if l.Type == raft.LogNoop && len(l.Data) == 0 {
			continue
		}
		e, err := fsm.DecodeEntry(l.Data)
		if err != nil {
			return false
		}
		for _, c := range e.Commands {
			if c.Op != fsmpb.Op_OP_TICK && c.Op != fsmpb.Op_OP_SWEEP {
				return false
			}
		}
	}
	return true
}
