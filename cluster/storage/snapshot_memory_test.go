package storage

import (
	"io"
	"testing"

	"github.com/hashicorp/raft"
)

// TestMemorySnapshotIsVisibleOnlyOnceClosed checks that a snapshot in memory exists only once it
// is closed. One that a stop or a crash leaves unfinished does not replace the one
// before. Source: seeds 105 and 108 of the simulation.
func TestMemorySnapshotIsVisibleOnlyOnceClosed(t *testing.T) {
	t.Parallel()
	s := newMemorySnapshotStore()
	_, trans := raft.NewInmemTransport("n1")
	create := func(index uint64, state string) raft.SnapshotSink {
		t.Helper()
		sink, err := s.Create(1, index, 2, raft.Configuration{}, 1, trans)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(sink, state); err != nil {
			t.Fatal(err)
		}
		return sink
	}

	holds := func(want string) {
		t.Helper()
		list, err := s.List()
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		if len(list) > 0 {
			_, r, err := s.Open(list[0].ID)
			if err != nil {
				t.Fatal(err)
			}
			b, _ := io.ReadAll(r)
			got = string(b)
		}
		if got != want {
			t.Errorf("the snapshot in memory holds %q, want %q, that of the last one completed", got, want)
		}
	}

	half := create(5, "ha")
	holds("")
	if err := half.Cancel(); err != nil {
		t.Fatal(err)
	}
	holds("")

	whole := create(6, "whole")
	if err := whole.Close(); err != nil {
		t.Fatal(err)
	}
	holds("whole")

	half = create(7, "ha")
	holds("whole")
	if err := half.Cancel(); err != nil {
		t.Fatal(err)
	}
	_ = half.Close()
	holds("whole")
}
