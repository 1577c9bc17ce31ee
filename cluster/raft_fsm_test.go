package cluster

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
)

func newRaftLogEntry(t *testing.T, index uint64, cmds ...*fsm.Command) *raft.Log {
	t.Helper()
	b, err := fsm.EncodeEntry(&fsm.Entry{TimeUs: 1_800_000_000_000_000, Commands: cmds})
	if err != nil {
		t.Fatal(err)
	}
	return &raft.Log{Index: index, Term: 1, Type: raft.LogCommand, Data: b}
}
