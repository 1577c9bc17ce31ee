package storage

import (
	"encoding/base64"
	"encoding/hex"
	"flag"
	"math/rand/v2"
	"runtime/debug"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

var benchOperations = flag.Int("operations", 1_050_000, "operations that BenchmarkSteadyStateCost measures")

// BenchmarkSteadyStateCost measures the processor time of an operation in a state that loses as many
// records as it gains, with its sweeps, purges and compactions:
//
//	go test ./cluster/storage -run xxx -bench Steady -benchtime 1x -records 2100000
func BenchmarkSteadyStateCost(b *testing.B) {
	debug.SetGCPercent(400) // as a node does
	s := openStateForBenchmark(b, b.TempDir())
	defer s.Close()
	defer s.pacer.suspendPacing()()
	w := &steadyWorkload{
		s: s, recordGenerator: recordGenerator{m: fsm.New(s), now: 1_800_000_000_000_000},
		random: rand.NewChaCha8([32]byte{}),
	}
	policy := &fsmpb.PolicyPatch{TtlUs: new(int64(*benchRecords) * 1e6 / steadyRate), RetentionUs: new(int64(0))}
	w.apply(&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: fsm.DefaultNamespace, Policy: policy})
	w.runOperations(b, *benchRecords*3/2)
	written := func() uint64 { all := s.db.Metrics().Total(); return all.TableBytesCompacted + all.TableBytesFlushed }
	had, before, began := w.m.RecordCount(), written(), processorTime(syscall.RUSAGE_SELF)
	w.runOperations(b, *benchOperations)
	each := func(v float64) float64 { return v / float64(*benchOperations) }
	b.ReportMetric(each(float64((processorTime(syscall.RUSAGE_SELF) - began).Microseconds())), "cpu-us/operation")
	b.ReportMetric(each(float64(written()-before)), "written-B/operation")
	b.ReportMetric(1-each(float64(w.m.RecordCount()-had)), "removed/operation")
	b.ReportMetric(float64(s.db.Metrics().Total().TablesSize)/float64(w.m.RecordCount()), "disk-B/record")
}

const steadyRate = 7000 // operations in a second of log time

// steadyWorkload does to a state what a node under full load does.
type steadyWorkload struct {
	recordGenerator
	s      *diskState
	random *rand.ChaCha8
}

func (w *steadyWorkload) runOperations(b *testing.B, operations int) {
	const size = 35 // of an entry
	for range operations / size {
		w.n += size
		w.now = w.now.Add(size * time.Second / steadyRate)
		w.reserveAndCommit(size)
		if w.n%(steadyRate/10) == 0 {
			w.apply(&fsm.Command{Op: fsmpb.Op_OP_SWEEP, Limit: fsm.MaxSweep})
		}
		if w.n%(30*steadyRate) == 0 {
			if err := w.s.purge(b.Context()); err != nil {
				b.Fatal(err)
			}
		}
		for w.n%steadyRate == 0 && w.s.db.Metrics().Compact.NumInProgress > 0 {
			time.Sleep(20 * time.Millisecond) // a node's compactions keep up
		}
	}
}

func (w *steadyWorkload) reserveAndCommit(keys int) {
	reserves, commits := &fsm.Entry{TimeUs: int64(w.now)}, &fsm.Entry{TimeUs: int64(w.now)}
	for range keys {
		var r [152]byte
		_, _ = w.random.Read(r[:])
		key := hex.EncodeToString(r[:20])
		reserves.Commands = append(reserves.Commands, &fsm.Command{
			Op: fsmpb.Op_OP_RESERVE, Namespace: fsm.DefaultNamespace, Key: key, Holder: "payments-7d9f8b6c5-x2x4q payments[1]",
			AttemptId: base64.RawURLEncoding.EncodeToString(r[20:39]), RequestDigest: "sha256-" + hex.EncodeToString(r[40:72]),
		})
		commits.Commands = append(commits.Commands, &fsm.Command{
			Op: fsmpb.Op_OP_COMMIT, Namespace: fsm.DefaultNamespace, Key: key, HasResponse: true,
			Response: base64.RawURLEncoding.AppendEncode(nil, r[72:120]), OutcomeDigest: "sha256-" + hex.EncodeToString(r[120:]),
		})
	}
	for i, r := range w.m.Apply(w.m.Index()+1, reserves) {
		commits.Commands[i].Token = r.Record.Token
	}
	w.m.Apply(w.m.Index()+1, commits)
}
