// Package events keeps the recent events of a node: what happened to keys, as the
// log decided it, and to the cluster. It is for people who watch, and is no record.
// A reader that is too slow misses events, and a restart forgets them. What must be
// known later is in the records and in the audit trail.
//
// Every node applies the same log, so the events of keys, and their ids, are the
// same on all nodes. A reader can continue at another node.
package events

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/onced/onced/fsm"
)

// Kind says what has happened.
type Kind string

// What can happen to keys.
const (
	Granted   Kind = "granted"   // a caller may run it
	Duplicate Kind = "duplicate" // a repeat, which got a response without running
	Conflict  Kind = "conflict"  // the key was used with another request
	Committed Kind = "committed"
	Failed    Kind = "failed"
	Released  Kind = "released"
	Cancelled Kind = "cancelled"
	Doubted   Kind = "doubted"   // the holder does not know whether the work was done
	Uncertain Kind = "uncertain" // the lease has ended, and nobody has said what happened
	Resolved  Kind = "resolved"  // a person or a probe has said what happened
	Redacted  Kind = "redacted"
)

// What can happen to the cluster. Each node reports what it sees itself.
const (
	Namespace Kind = "namespace" // created, changed, held, opened, deleted or made to forget keys
	Leader    Kind = "leader"
	NoLeader  Kind = "no_leader"
	NodeLost  Kind = "node_lost"
	NodeBack  Kind = "node_back"

	LeaderDropped Kind = "leader_dropped" // it did not serve, or was slow
)

// Kinds lists all kinds.
var Kinds = []Kind{
	Granted, Duplicate, Conflict, Committed, Failed, Released, Cancelled, Doubted, Uncertain, Resolved, Redacted,
	Namespace, Leader, NoLeader, NodeLost, NodeBack, LeaderDropped,
}

// ID is the position of an event in the log.
type ID struct {
	Index  uint64 // of the log entry
	Number uint32 // within it
}

func (id ID) String() string {
	return strconv.FormatUint(id.Index, 10) + "-" + strconv.FormatUint(uint64(id.Number), 10)
}

func (id ID) isAfter(o ID) bool {
	return id.Index > o.Index || id.Index == o.Index && id.Number > o.Number
}

// ParseID parses what String returned.
func ParseID(s string) (ID, error) {
	index, number, ok := strings.Cut(s, "-")
	i, err := strconv.ParseUint(index, 10, 64)
	n, err2 := strconv.ParseUint(number, 10, 32)
	if !ok || err != nil || err2 != nil {
		return ID{}, fmt.Errorf("%q is not the id of an event", s)
	}
	return ID{i, uint32(n)}, nil
}

// Event is something that has happened, or several things of one kind.
type Event struct {
	ID        ID
	Time      fsm.Time // log time
	Kind      Kind
	Namespace string
	Key       string // "" if there are several
	Operation string
	Holder    string
	Count     int64
	Detail    string
}
