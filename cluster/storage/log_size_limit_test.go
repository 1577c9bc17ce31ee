package storage

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

func TestTheLogIsBoundedInBytes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, _ := openStoreWithState(t, dir)
	space, last := Space{Free: 1 << 40, Total: 8 << 20}, uint64(0) // a bound of ten entries
	grow := func(n, least, most uint64, when string) {
		t.Helper()
		for range n {
			last++
			must(t, s.Logs.StoreLog(commandEntry(t, last, &fsm.Command{Op: fsmpb.Op_OP_COMMIT, Response: make([]byte, 100<<10)})))
		}
		for range 2 {
			must(t, s.BoundLog(space, func() {
				last++ // markers are named by index and millisecond
				appendLogEntries(t, s.Logs, last, last)
				must(t, s.writeMarkerSnapshot(&raft.SnapshotMeta{Index: last, Term: 2}))
			}))
		}
		var large uint64
		must(t, s.log.Walk(func(l *raft.Log) error { large += uint64(len(l.Data) / (100 << 10)); return nil }))
		if large < least || large > most {
			t.Fatalf("%s: the size limit leaves %d large entries in the log, want %d to %d", when, large, least, most)
		}
	}

	grow(5, 5, 5, "below the bound")
	grow(20, 10, 12, "after a burst")

	has := last
	canContinue := func(when string) { // raft names the receiver's last entry in the call that sends the next
		t.Helper()
		if err := s.Logs.GetLog(has, new(raft.Log)); err != nil {
			t.Fatalf("%s, the receiver's last entry is gone, so it needs another snapshot: %v", when, err)
		}
	}
	transfer := s.snaps.newTransfer(has)
	grow(20, 20, 21, "during a transfer")
	canContinue("after a transfer")

	has = last - 16
	transfer.Installed(func() uint64 { return has })
	must(t, transfer.Close())
	grow(0, 14, 17, "while the receiver catches up")
	canContinue("while it catches up")

	space.Free = 1
	grow(0, 10, 12, "when the disk is low on space")

	mustCloseStore(t, s)
	s, _ = mustOpenStore(t, dir)
	s.States.engine = memoryState{}
	grow(5, 10, 12, "after a restart")
}
