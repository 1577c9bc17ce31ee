package storage

import (
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestTablesArePacedOnlyWhileNothingWaits(t *testing.T) {
	t.Parallel()
	s := opened(t, vfs.NewMem())
	defer s.Close()
	done := s.pacer.suspendPacing()
	if rest := s.pacer.pauseDurationAfterWork(paceStep); rest != 0 {
		t.Errorf("compaction pause while pacing is suspended = %v, want 0", rest)
	}
	done()
	if rest := s.pacer.pauseDurationAfterWork(paceStep); rest <= paceStep {
		t.Errorf("compaction pause without a backlog = %v, want more than %v", rest, paceStep)
	}
	var flushes, compactions pebble.Metrics
	flushes.MemTable.Count, compactions.Levels[0].FillFactor = 3, 2
	if !hasCompactionBacklog(&flushes) || !hasCompactionBacklog(&compactions) {
		t.Error("waiting memtables or an overfull level do not count as a compaction backlog")
	}
}
