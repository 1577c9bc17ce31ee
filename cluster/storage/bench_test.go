package storage

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

var (
	benchRecords      = flag.Int("records", 200_000, "records that BenchmarkStateSizeAndReopen fills a state with")
	benchLeavePending = flag.Bool("pending", false, "nobody settles them")
)

func openStateForBenchmark(b *testing.B, dir string) *diskState {
	b.Helper()
	s, err := openDiskState(dir, stateOptions{
		Logger: slog.New(slog.DiscardHandler),
		Failed: func(err error) { b.Fatalf("the state's disk failed: %v", err) },
	})
	if err != nil {
		b.Fatal(err)
	}
	return s
}

// recordGenerator reserves and commits new keys of 40 bytes, with responses of 64.
type recordGenerator struct {
	m         *fsm.Machine
	now       fsm.Time
	n         int
	namespace string // "": default
}

func (g *recordGenerator) apply(c *fsm.Command) fsm.Result {
	return g.m.Apply(g.m.Index()+1, &fsm.Entry{TimeUs: int64(g.now), Commands: []*fsm.Command{c}})[0]
}

func (g *recordGenerator) key(n int) string {
	return fmt.Sprintf("%08x-bench-%025d", uint32(n)*2654435761, n)
}

// incompressibleDigest returns a digest that, like a real one, cannot be compressed.
func incompressibleDigest(key string, n int) string {
	return fmt.Sprintf("sha256-%x", sha256.Sum256(append([]byte(key), byte(n))))
}

// addRecords adds size records.
func (g *recordGenerator) addRecords(size int) {
	g.now = g.now.Add(time.Millisecond)
	namespace := cmp.Or(g.namespace, fsm.DefaultNamespace)
	reserves, commits := &fsm.Entry{TimeUs: int64(g.now)}, &fsm.Entry{TimeUs: int64(g.now)}
	for range size {
		g.n++
		reserves.Commands = append(reserves.Commands, &fsm.Command{
			Op: fsmpb.Op_OP_RESERVE, Namespace: namespace, Key: g.key(g.n),
			AttemptId: incompressibleDigest(g.key(g.n), 1)[7:39], RequestDigest: incompressibleDigest(g.key(g.n), 2),
		})
	}
	results := g.m.Apply(g.m.Index()+1, reserves)
	if *benchLeavePending {
		return
	}
	for i, r := range results {
		commits.Commands = append(commits.Commands, &fsm.Command{
			Op: fsmpb.Op_OP_COMMIT, Namespace: namespace, Key: reserves.Commands[i].Key, Token: r.Record.Token,
			HasResponse: true, Response: []byte(incompressibleDigest(reserves.Commands[i].Key, 3)[7:]),
			OutcomeDigest: incompressibleDigest(reserves.Commands[i].Key, 4),
		})
	}
	g.m.Apply(g.m.Index()+1, commits)
}

// BenchmarkLifecycle is a reserve and a commit of a new key, 256 in an entry.
func BenchmarkLifecycle(b *testing.B) {
	s := openStateForBenchmark(b, b.TempDir())
	defer s.Close()
	g := &recordGenerator{m: fsm.New(s), now: 1_800_000_000_000_000}
	b.ReportAllocs()
	for g.n < b.N {
		g.addRecords(256)
	}
}

// BenchmarkStateSizeAndReopen measures the memory and disk space of many records, and the time to
// open them again:
//
//	go test ./cluster/storage -run xxx -bench Size -benchtime 1x -records 5000000
func BenchmarkStateSizeAndReopen(b *testing.B) {
	debug.SetGCPercent(400) // as a node does
	debug.SetMemoryLimit(448 << 20)
	dir := b.TempDir()
	s := openStateForBenchmark(b, dir)
	g := &recordGenerator{m: fsm.New(s), now: 1_800_000_000_000_000}
	began := time.Now()
	for g.n < *benchRecords {
		g.addRecords(256)
	}
	b.ReportMetric(float64(time.Since(began).Microseconds())/float64(g.n), "us/record")
	b.ReportMetric(residentMegabytes(b), "resident-MB")
	var live runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&live)
	b.ReportMetric(float64(live.HeapAlloc)/(1<<20), "live-MB")
	began = time.Now()
	if err := errors.Join(s.Flush(), s.Close()); err != nil {
		b.Fatal(err)
	}
	b.ReportMetric(float64(time.Since(began).Milliseconds()), "flush-ms")
	b.ReportMetric(float64(diskUsageOf(dir))/float64(g.n), "disk-B/record")

	began = time.Now()
	s = openStateForBenchmark(b, dir)
	m, whole, err := fsm.Open(s)
	if !whole || err != nil {
		b.Fatalf("reopening the state: found = %t, err = %v; want it found", whole, err)
	}
	b.ReportMetric(float64(time.Since(began).Microseconds())/1000, "open-ms")
	began = time.Now()
	fill := m.Fill()
	if _, err := fill.Run(func() bool { return false }); err != nil {
		b.Fatal(err)
	}
	m.Filled(fill)
	b.ReportMetric(time.Since(began).Seconds(), "fill-s")
	began = time.Now()
	const asked = 20_000
	for i := range asked {
		key := g.key(1 + int(uint32(i)*2654435761%uint32(g.n)))
		if _, ok := m.Record("default", key); !ok {
			b.Fatalf("the record %s is missing after the state was reopened", key)
		}
	}
	b.ReportMetric(float64(time.Since(began).Microseconds())/asked, "us/old-record")
	g.m = m
	began = time.Now()
	for to := g.n + 100_000; g.n < to; {
		g.addRecords(256)
	}
	b.ReportMetric(float64(time.Since(began).Microseconds())/100_000, "us/later-record")
	if err := s.Close(); err != nil {
		b.Fatal(err)
	}
}

// residentMegabytes returns the memory that the process occupies.
func residentMegabytes(b *testing.B) float64 {
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		b.Skip("no /proc")
	}
	kb, _ := strconv.ParseFloat(string(regexp.MustCompile(`VmRSS:\s+(\d+)`).FindSubmatch(status)[1]), 64)
	return kb / 1024
}

// BenchmarkAppend stores one synced entry after the other. It reports the median
// wait and the processor time.
func BenchmarkAppend(b *testing.B) {
	for _, size := range []int{300, 8_000, 60_000} {
		b.Run(fmt.Sprint("bytes=", size), func(b *testing.B) {
			l, err := OpenLog(filepath.Join(b.TempDir(), "log"), LogOptions{
				Logger: slog.New(slog.DiscardHandler),
				Failed: func(err error) { b.Fatalf("the log's disk failed: %v", err) },
			})
			if err != nil {
				b.Fatal(err)
			}
			defer l.Close()
			measureAppends(b, l, size)
		})
	}
}

func measureAppends(b *testing.B, l raft.LogStore, size int) {
	b.Helper()
	data := make([]byte, size)
	var waits []time.Duration
	began := processorTime(syscall.RUSAGE_SELF)
	for b.Loop() {
		at := time.Now()
		if err := l.StoreLog(&raft.Log{Index: uint64(len(waits) + 1), Term: 1, Data: data}); err != nil {
			b.Fatal(err)
		}
		waits = append(waits, time.Since(at))
	}
	slices.Sort(waits)
	b.ReportMetric(float64(waits[len(waits)/2].Microseconds()), "p50-µs")
	b.ReportMetric(float64((processorTime(syscall.RUSAGE_SELF)-began).Microseconds())/float64(len(waits)), "cpu-µs/op")
}
