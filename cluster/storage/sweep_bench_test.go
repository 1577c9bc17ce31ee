package storage

import (
	"flag"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

var sweepLimit = flag.Uint("sweep", 250, "records that a sweep of BenchmarkSweep removes at most")

// BenchmarkSweep measures how long entries take that remove some of many records,
// all due at once, and what the removal of one record costs:
//
//	go test ./cluster/storage -run xxx -bench Sweep -benchtime 1x -records 1000000
func BenchmarkSweep(b *testing.B) {
	b.Run("due", func(b *testing.B) {
		g := fillStateForSweep(b, "default")
		g.now = g.now.Add(9 * 24 * time.Hour)
		measureSweeps(b, g)
	})
	b.Run("deleted", func(b *testing.B) {
		g := fillStateForSweep(b, "gone")
		began := time.Now()
		g.apply(&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_DELETE, Namespace: "gone", Force: true})
		b.ReportMetric(float64(time.Since(began).Microseconds())/1000, "delete-ms")
		measureSweeps(b, g)
	})
}

func fillStateForSweep(b *testing.B, namespace string) *recordGenerator {
	s := openStateForBenchmark(b, b.TempDir())
	b.Cleanup(func() { _ = s.Close() })
	g := &recordGenerator{m: fsm.New(s), now: 1_800_000_000_000_000, namespace: namespace}
	if namespace != "default" {
		g.apply(&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: namespace})
	}
	for g.n < *benchRecords {
		g.addRecords(256)
	}
	return g
}

func measureSweeps(b *testing.B, g *recordGenerator) {
	runtime.LockOSThread() // so that its own processor time can be measured
	defer runtime.UnlockOSThread()
	var took []time.Duration
	removed, all := 0, processorTime(syscall.RUSAGE_SELF)
	for {
		began := processorTime(rusageThread)
		r := g.apply(&fsm.Command{Op: fsmpb.Op_OP_SWEEP, Limit: uint32(*sweepLimit)})
		took = append(took, processorTime(rusageThread)-began)
		if removed += r.Removed; !r.More {
			break
		}
	}
	slices.Sort(took)
	for _, q := range []struct {
		of   float64
		name string
	}{{0.5, "p50-cpu-ms"}, {0.99, "p99-cpu-ms"}, {1, "worst-cpu-ms"}} {
		b.ReportMetric(float64(took[int(q.of*float64(len(took)-1))].Microseconds())/1000, q.name)
	}
	b.ReportMetric(float64((processorTime(syscall.RUSAGE_SELF)-all).Microseconds())/float64(max(1, removed)), "cpu-us/record")
	b.ReportMetric(float64(removed), "removed")
}

const rusageThread = 1 // RUSAGE_THREAD, which package syscall lacks

// processorTime returns the processor time of this process, or of this thread.
func processorTime(who int) time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(who, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
