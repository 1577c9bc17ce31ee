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
	records = flag.Int("records", 200_000, "records that BenchmarkSize fills a state with")
	pending = flag.Bool("pending", false, "nobody settles them")
)

func openedForBench(b *testing.B, dir string) *diskState {
	b.Helper()
	s, err := openDiskState(dir, stateOptions{Logger: slog.New(slog.DiscardHandler), Failed: func(err error) { b.Fatal(err) }})
	if err != nil {
		b.Fatal(err)
	}
	return s
}

// filler reserves and commits new keys of 40 bytes, with responses of 64.
type filler struct {
	m         *fsm.Machine
	now       fsm.Time
	n         int
	namespace string // "": default
}

func (f *filler) apply(c *fsm.Command) fsm.Result {
	return f.m.Apply(f.m.Index()+1, &fsm.Entry{TimeUs: int64(f.now), Commands: []*fsm.Command{c}})[0]
}

func (f *filler) key(n int) string { return fmt.Sprintf("%08x-bench-%025d", uint32(n)*2654435761, n) }

// digest returns a digest that, like a real one, cannot be compressed.
func digest(key string, n int) string {
	return fmt.Sprintf("sha256-%x", sha256.Sum256(append([]byte(key), byte(n))))
}

// entry adds size records.
func (f *filler) entry(size int) {
	f.now = f.now.Add(time.Millisecond)
	namespace := cmp.Or(f.namespace, fsm.DefaultNamespace)
	reserves, commits := &fsm.Entry{TimeUs: int64(f.now)}, &fsm.Entry{TimeUs: int64(f.now)}
	for range size {
		f.n++
		reserves.Commands = append(reserves.Commands, &fsm.Command{
			Op: fsmpb.Op_OP_RESERVE, Namespace: namespace, Key: f.key(f.n),
			AttemptId: digest(f.key(f.n), 1)[7:39], RequestDigest: digest(f.key(f.n), 2),
		})
	}
	results := f.m.Apply(f.m.Index()+1, reserves)
	if *pending {
		return
	}
	for i, r := range results {
		commits.Commands = append(commits.Commands, &fsm.Command{
			Op: fsmpb.Op_OP_COMMIT, Namespace: namespace, Key: reserves.Commands[i].Key, Token: r.Record.Token,
			HasResponse: true, Response: []byte(digest(reserves.Commands[i].Key, 3)[7:]), OutcomeDigest: digest(reserves.Commands[i].Key, 4),
		})
	}
	f.m.Apply(f.m.Index()+1, commits)
}

// BenchmarkLifecycle is a reserve and a commit of a new key, 256 in an entry.
func BenchmarkLifecycle(b *testing.B) {
	s := openedForBench(b, b.TempDir())
	defer s.Close()
	f := &filler{m: fsm.New(s), now: 1_800_000_000_000_000}
	b.ReportAllocs()
	for f.n < b.N {
		f.entry(256)
	}
}

// BenchmarkSize measures the memory and disk space of many records, and the time to
// open them again:
//
//	go test ./cluster/storage -run xxx -bench Size -benchtime 1x -records 5000000
func BenchmarkSize(b *testing.B) {
	debug.SetGCPercent(400) // as a node does
	debug.SetMemoryLimit(448 << 20)
	dir := b.TempDir()
	s := openedForBench(b, dir)
	f := &filler{m: fsm.New(s), now: 1_800_000_000_000_000}
	began := time.Now()
	for f.n < *records {
		f.entry(256)
	}
	b.ReportMetric(float64(time.Since(began).Microseconds())/float64(f.n), "us/record")
	b.ReportMetric(resident(b), "resident-MB")
	var live runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&live)
	b.ReportMetric(float64(live.HeapAlloc)/(1<<20), "live-MB")
	began = time.Now()
	if err := errors.Join(s.Flush(), s.Close()); err != nil {
		b.Fatal(err)
	}
	b.ReportMetric(float64(time.Since(began).Milliseconds()), "flush-ms")
	b.ReportMetric(float64(diskUsageOf(dir))/float64(f.n), "disk-B/record")

	began = time.Now()
	s = openedForBench(b, dir)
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
		key := f.key(1 + int(uint32(i)*2654435761%uint32(f.n)))
		if _, ok := m.Record("default", key); !ok {
			b.Fatalf("the record %s is missing after the state was reopened", key)
		}
	}
	b.ReportMetric(float64(time.Since(began).Microseconds())/asked, "us/old-record")
	f.m = m
	began = time.Now()
	for to := f.n + 100_000; f.n < to; {
		f.entry(256)
	}
	b.ReportMetric(float64(time.Since(began).Microseconds())/100_000, "us/later-record")
	if err := s.Close(); err != nil {
		b.Fatal(err)
	}
}

// resident returns the memory that the process occupies.
func resident(b *testing.B) float64 {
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
			l, err := OpenLog(filepath.Join(b.TempDir(), "log"), LogOptions{Logger: slog.New(slog.DiscardHandler), Failed: func(err error) { b.Fatal(err) }})
			if err != nil {
				b.Fatal(err)
			}
			defer l.Close()
			appends(b, l, size)
		})
	}
}

func appends(b *testing.B, l raft.LogStore, size int) {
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
