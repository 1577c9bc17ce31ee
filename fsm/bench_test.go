package fsm

import (
	"bytes"
	"encoding/hex"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
)

// Benchmarks of the machine's frequent commands, in the form in which the HTTP API
// makes them: 40-byte keys, 64-byte responses, digests, UUIDs. cpu-ns/op is
// processor time, including garbage collection, for hosts on which something else
// runs.

var benchRecords = flag.Int("live", 100_000, "records in the larger of the benchmarked machines")

func benchRecordCounts() []int { return []int{10_000, *benchRecords} }

// cpuStopwatch counts processor time while the benchmark's timer runs.
type cpuStopwatch struct {
	b   *testing.B
	sum time.Duration
}

func newCPUStopwatch(b *testing.B) *cpuStopwatch {
	b.ReportAllocs()
	sw := &cpuStopwatch{b: b}
	b.Cleanup(func() { b.ReportMetric(float64(sw.sum.Nanoseconds())/float64(max(1, b.N)), "cpu-ns/op") })
	b.ResetTimer()
	b.StopTimer()
	return sw
}

func (sw *cpuStopwatch) measure(f func()) {
	sw.b.StartTimer()
	began := processorTime()
	f()
	sw.sum += processorTime() - began
	sw.b.StopTimer()
}

func processorTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// benchCommandGenerator makes commands that never repeat.
type benchCommandGenerator struct{ rnd *rand.Rand }

func newBenchCommandGenerator(seed uint64) benchCommandGenerator {
	return benchCommandGenerator{rand.New(rand.NewPCG(seed, 0))}
}

func (gen benchCommandGenerator) randomHex(n int) string {
	b := make([]byte, n/2)
	for i := range b {
		b[i] = byte(gen.rnd.Uint32())
	}
	return hex.EncodeToString(b)
}

func (gen benchCommandGenerator) reserveCmd() *Command {
	id := gen.randomHex(32)
	return &Command{
		Op: fsmpb.Op_OP_RESERVE, Namespace: "default", Key: "order-" + gen.randomHex(34), Operation: "pay",
		AttemptId:     id[:8] + "-" + id[8:12] + "-" + id[12:16] + "-" + id[16:20] + "-" + id[20:],
		RequestDigest: "sha256-" + gen.randomHex(64),
	}
}

func (gen benchCommandGenerator) cmdWithRecordToken(op fsmpb.Op, r *Record) *Command {
	c := &Command{Op: op, Namespace: "default", Key: r.Key, Token: r.Token}
	switch op {
	case fsmpb.Op_OP_COMMIT:
		c.OutcomeDigest, c.HasResponse, c.Response = "sha256-"+gen.randomHex(64), true, []byte(`{"id":"`+gen.randomHex(54)+`"}`)
	case fsmpb.Op_OP_FAIL:
		c.OutcomeDigest, c.ErrorCode = "sha256-"+gen.randomHex(64), "declined"
	}
	return c
}

// benchMachine is a machine with committed records, one batch a millisecond.
type benchMachine struct {
	m        *Machine
	gen      benchCommandGenerator
	now      Time
	reserves []*Command // the reserves of some records
}

func (bm *benchMachine) apply(commands ...*Command) []Result {
	bm.now += 1000
	return bm.m.Apply(bm.m.Index()+1, &Entry{TimeUs: int64(bm.now), Commands: commands})
}

func (bm *benchMachine) reserveNewKeys(n int) (commands []*Command, recs []*Record) {
	for range n {
		commands = append(commands, bm.gen.reserveCmd())
	}
	for _, res := range bm.apply(commands...) {
		recs = append(recs, res.Record)
	}
	return commands, recs
}

func (bm *benchMachine) cmdsWithRecordTokens(op fsmpb.Op, recs []*Record) (commands []*Command) {
	for _, r := range recs {
		commands = append(commands, bm.gen.cmdWithRecordToken(op, r))
	}
	return commands
}

func newBenchMachine(n int) *benchMachine {
	bm := &benchMachine{m: New(NewMemory()), gen: newBenchCommandGenerator(uint64(n)), now: t0}
	for n > 0 {
		commands, recs := bm.reserveNewKeys(min(n, 512))
		bm.apply(bm.cmdsWithRecordTokens(fsmpb.Op_OP_COMMIT, recs)...)
		if n -= len(commands); len(bm.reserves) < 100_000 {
			bm.reserves = append(bm.reserves, commands...)
		}
	}
	return bm
}

var benchMachines = map[int]*benchMachine{}

// sharedBenchMachine returns a machine that several benchmarks share. They add to it.
func sharedBenchMachine(n int) *benchMachine {
	if benchMachines[n] == nil {
		benchMachines[n] = newBenchMachine(n)
	}
	return benchMachines[n]
}

func runAtEachRecordCount(b *testing.B, f func(b *testing.B, bm *benchMachine)) {
	for _, n := range benchRecordCounts() {
		b.Run(fmt.Sprintf("live=%d", n), func(b *testing.B) { f(b, sharedBenchMachine(n)) })
	}
}

func entryWith512Commands() *Entry {
	gen := newBenchCommandGenerator(1)
	e := &Entry{TimeUs: int64(t0)}
	for range 256 {
		c := gen.reserveCmd()
		e.Commands = append(e.Commands, c, gen.cmdWithRecordToken(fsmpb.Op_OP_COMMIT, &Record{Key: c.Key, Token: uint64(t0)}))
	}
	return e
}

func BenchmarkEntryEncode512(b *testing.B) {
	e := entryWith512Commands()
	newCPUStopwatch(b).measure(func() {
		for range b.N {
			if _, err := EncodeEntry(e); err != nil {
				b.Fatal(err)
			}
		}
	})
}

func BenchmarkEntryDecode512(b *testing.B) {
	raw, _ := EncodeEntry(entryWith512Commands())
	b.SetBytes(int64(len(raw)))
	newCPUStopwatch(b).measure(func() {
		for range b.N {
			if _, err := DecodeEntry(raw); err != nil {
				b.Fatal(err)
			}
		}
	})
}

func BenchmarkEntryCheck512(b *testing.B) {
	raw, _ := EncodeEntry(entryWith512Commands())
	b.SetBytes(int64(len(raw)))
	newCPUStopwatch(b).measure(func() {
		for range b.N {
			if err := CheckEntry(raw); err != nil {
				b.Fatal(err)
			}
		}
	})
}

// BenchmarkApply measures single commands, each in an entry of its own.
func BenchmarkApply(b *testing.B) {
	one := func(bm *benchMachine, sw *cpuStopwatch, commands []*Command) {
		sw.measure(func() {
			for _, c := range commands {
				if res := bm.apply(c); res[0].Code != "" {
					b.Fatalf("the benchmarked command was refused: %+v", res[0])
				}
			}
		})
	}

	const chunk = 2048
	for _, op := range []struct {
		name     string
		commands func(bm *benchMachine, n int) []*Command
	}{
		{"reserve", func(bm *benchMachine, n int) (out []*Command) {
			for range n {
				out = append(out, bm.gen.reserveCmd())
			}
			return out
		}},
		{"duplicate", func(bm *benchMachine, n int) (out []*Command) {
			for range n {
				out = append(out, bm.reserves[bm.gen.rnd.IntN(len(bm.reserves))])
			}
			return out
		}},
		{"commit", func(bm *benchMachine, n int) []*Command {
			_, recs := bm.reserveNewKeys(n)
			return bm.cmdsWithRecordTokens(fsmpb.Op_OP_COMMIT, recs)
		}},
		{"fail", func(bm *benchMachine, n int) []*Command {
			_, recs := bm.reserveNewKeys(n)
			return bm.cmdsWithRecordTokens(fsmpb.Op_OP_FAIL, recs)
		}},
		{"release", func(bm *benchMachine, n int) []*Command {
			_, recs := bm.reserveNewKeys(n)
			return bm.cmdsWithRecordTokens(fsmpb.Op_OP_RELEASE, recs)
		}},
		{"extend", func(bm *benchMachine, n int) []*Command {
			_, recs := bm.reserveNewKeys(n)
			return bm.cmdsWithRecordTokens(fsmpb.Op_OP_EXTEND, recs)
		}},
	} {
		b.Run(op.name, func(b *testing.B) {
			runAtEachRecordCount(b, func(b *testing.B, bm *benchMachine) {
				sw := newCPUStopwatch(b)
				for left := b.N; left > 0; left -= chunk {
					one(bm, sw, op.commands(bm, min(left, chunk)))
				}
			})
		})
	}
}

// BenchmarkApplyEntry512 applies the entries of a busy leader: 512 reserves in one
// entry and 512 commits in the next. One operation is one of the 1,024 commands.
func BenchmarkApplyEntry512(b *testing.B) {
	runAtEachRecordCount(b, func(b *testing.B, bm *benchMachine) {
		sw := newCPUStopwatch(b)
		for left := b.N; left > 0; left -= 1024 {
			var reserves []*Command
			for range min(512, (left+1)/2) {
				reserves = append(reserves, bm.gen.reserveCmd())
			}
			var recs []*Record
			sw.measure(func() {
				for _, res := range bm.apply(reserves...) {
					recs = append(recs, res.Record)
				}
			})
			commits := bm.cmdsWithRecordTokens(fsmpb.Op_OP_COMMIT, recs)
			sw.measure(func() { bm.apply(commits...) })
		}
	})
}

func BenchmarkReplayFromMemory(b *testing.B) {
	runAtEachRecordCount(b, func(b *testing.B, bm *benchMachine) {
		newCPUStopwatch(b).measure(func() {
			for i := range b.N {
				if _, ok := bm.m.Replay(bm.reserves[(i*7919)%len(bm.reserves)], bm.now); !ok {
					b.Fatal("a committed key was not replayed from memory")
				}
			}
		})
	})
}

func BenchmarkRecordLookup(b *testing.B) {
	runAtEachRecordCount(b, func(b *testing.B, bm *benchMachine) {
		newCPUStopwatch(b).measure(func() {
			for i := range b.N {
				if _, ok := bm.m.Record("default", bm.reserves[(i*7919)%len(bm.reserves)].Key); !ok {
					b.Fatal("a committed key has no record")
				}
			}
		})
	})
}

func BenchmarkStats(b *testing.B) {
	bm := sharedBenchMachine(benchRecordCounts()[1])
	newCPUStopwatch(b).measure(func() {
		for range b.N {
			bm.m.StatsByNamespace(bm.m.Moment())
		}
	})
}

func BenchmarkView(b *testing.B) {
	runAtEachRecordCount(b, func(b *testing.B, bm *benchMachine) {
		newCPUStopwatch(b).measure(func() {
			for range b.N {
				bm.m.View()
			}
		})
	})
}

// BenchmarkApplyAfterTakingAView measures the first reserves after a view was taken: they
// must copy what the view shares.
func BenchmarkApplyAfterTakingAView(b *testing.B) {
	bm := sharedBenchMachine(benchRecordCounts()[1])
	sw := newCPUStopwatch(b)
	for range b.N {
		bm.m.View()
		c := bm.gen.reserveCmd()
		sw.measure(func() { bm.apply(c) })
	}
}

func BenchmarkSnapshotWrite(b *testing.B) {
	runAtEachRecordCount(b, func(b *testing.B, bm *benchMachine) {
		v := bm.m.View()
		newCPUStopwatch(b).measure(func() {
			for range b.N {
				n, err := v.WriteTo(io.Discard)
				if err != nil {
					b.Fatal(err)
				}
				b.SetBytes(n)
			}
		})
	})
}

func BenchmarkSnapshotRead(b *testing.B) {
	runAtEachRecordCount(b, func(b *testing.B, bm *benchMachine) {
		raw := snapshotOf(b, bm.m)
		b.SetBytes(int64(len(raw)))
		newCPUStopwatch(b).measure(func() {
			for range b.N {
				if _, err := ReadSnapshot(bytes.NewReader(raw), NewMemory()); err != nil {
					b.Fatal(err)
				}
			}
		})
	})
}

// BenchmarkSweep is one sweep with the default limit, when everything is due.
func BenchmarkSweep(b *testing.B) {
	var m *Machine
	var worst time.Duration
	sw := newCPUStopwatch(b)
	for range b.N {
		if m == nil || m.namespaces["default"].records < 2*DefaultSweepLimit {
			m = newBenchMachine(benchRecordCounts()[1]).m
			m.Apply(m.Index()+1, &Entry{TimeUs: int64(m.now.Add(240 * time.Hour))})
		}
		before := sw.sum
		sw.measure(func() { m.Apply(m.Index()+1, &Entry{Commands: []*Command{sweepCmd(0)}}) })
		worst = max(worst, sw.sum-before)
	}
	b.ReportMetric(float64(worst.Nanoseconds()), "worst-cpu-ns")
}
