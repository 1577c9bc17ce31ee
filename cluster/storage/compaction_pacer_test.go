package storage

import (
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestCompactionIsPacedOnlyWithoutWaitersOrBacklog(t *testing.T) {
	t.Parallel()
	s := mustOpenDiskState(t, vfs.NewMem())
	defer s.Close()
	done := s.pacer.suspendPacing()
	if pause := s.pacer.pauseDurationAfterWork(paceStep); pause != 0 {
		t.Errorf("compaction pause while pacing is suspended = %v, want 0", pause)
	}
	done()
	if pause := s.pacer.pauseDurationAfterWork(paceStep); pause <= paceStep {
		t.Errorf("compaction pause without a backlog = %v, want more than %v", pause, paceStep)
	}
	var flushes, compactions pebble.Metrics
	flushes.MemTable.Count, compactions.Levels[0].FillFactor = 3, 2
	if !hasCompactionBacklog(&flushes) || !hasCompactionBacklog(&compactions) {
		t.Error("waiting memtables or an overfull level do not count as a compaction backlog")
	}
}
