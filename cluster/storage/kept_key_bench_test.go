package storage

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// BenchmarkKeptKey measures the disk for a key of 40 bytes that is kept for ever, after a full
// compaction. In the second run it also has an operation and a request id:
//
//	go test ./cluster/storage -run xxx -bench KeptKey -benchtime 1x -records 1000000
func BenchmarkKeptKey(b *testing.B) {
	b.Run("bare", func(b *testing.B) { measureDiskPerKeyKeptForever(b, false) })
	b.Run("named", func(b *testing.B) { measureDiskPerKeyKeptForever(b, true) })
}

func measureDiskPerKeyKeptForever(b *testing.B, named bool) {
	s := openStateForBenchmark(b, b.TempDir())
	defer s.Close()
	defer s.pacer.suspendPacing()()
	w := &steadyWorkload{
		s: s, recordGenerator: recordGenerator{m: fsm.New(s), now: 1_800_000_000_000_000},
		random: rand.NewChaCha8([32]byte{}), named: named,
	}
	w.apply(&fsm.Command{Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level})
	w.apply(&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: fsm.DefaultNamespace, Policy: &fsmpb.PolicyPatch{KeepForever: new(true)}})
	for w.m.RecordCount() < int64(*benchRecords) {
		w.now = w.now.Add(time.Duration(w.random.Uint64() % uint64(time.Second)))
		w.reserveAndCommit(10)
	}
	compacted := func() float64 {
		if err := s.compactAll(b.Context()); err != nil {
			b.Fatal(err)
		}
		return float64(s.db.Metrics().Total().TablesSize) / float64(w.m.RecordCount())
	}
	w.now = w.now.Add(2 * 24 * time.Hour)
	w.apply(&fsm.Command{Op: fsmpb.Op_OP_TICK})
	b.ReportMetric(compacted(), "expired-B/key")

	w.now = w.now.Add(7 * 24 * time.Hour)
	kept := 0
	for more := true; more; {
		r := w.apply(&fsm.Command{Op: fsmpb.Op_OP_SWEEP, Limit: fsm.MaxSweep})
		kept, more = kept+r.Kept, r.More
	}
	if int64(kept) != w.m.RecordCount() || kept < *benchRecords {
		b.Fatalf("sweeps have kept %d of %d records for ever, want all, and at least %d",
			kept, w.m.RecordCount(), *benchRecords)
	}
	b.ReportMetric(compacted(), "kept-B/key")
}
