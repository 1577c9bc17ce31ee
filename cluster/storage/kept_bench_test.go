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
	b.Run("bare", func(b *testing.B) { measureKeptKey(b, false) })
	b.Run("named", func(b *testing.B) { measureKeptKey(b, true) })
}

func measureKeptKey(b *testing.B, named bool) {
	s := openedForBench(b, b.TempDir())
	defer s.Close()
	defer s.pacer.suspendPacing()()
	t := &turnover{s: s, filler: filler{m: fsm.New(s), now: 1_800_000_000_000_000}, random: rand.NewChaCha8([32]byte{}), named: named}
	t.apply(&fsm.Command{Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level})
	t.apply(&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: fsm.DefaultNamespace, Policy: &fsmpb.PolicyPatch{KeepForever: new(true)}})
	for t.m.RecordCount() < int64(*records) {
		t.now = t.now.Add(time.Duration(t.random.Uint64() % uint64(time.Second)))
		t.operate(10)
	}
	compacted := func() float64 {
		if err := s.compactAll(b.Context()); err != nil {
			b.Fatal(err)
		}
		return float64(s.db.Metrics().Total().TablesSize) / float64(t.m.RecordCount())
	}
	t.now = t.now.Add(2 * 24 * time.Hour)
	t.apply(&fsm.Command{Op: fsmpb.Op_OP_TICK})
	b.ReportMetric(compacted(), "expired-B/key")

	t.now = t.now.Add(7 * 24 * time.Hour)
	kept := 0
	for more := true; more; {
		r := t.apply(&fsm.Command{Op: fsmpb.Op_OP_SWEEP, Limit: fsm.MaxSweep})
		kept, more = kept+r.Kept, r.More
	}
	if int64(kept) != t.m.RecordCount() || kept < *records {
		b.Fatalf("sweeps have kept %d of %d records for ever, want all, and at least %d",
			kept, t.m.RecordCount(), *records)
	}
	b.ReportMetric(compacted(), "kept-B/key")
}
