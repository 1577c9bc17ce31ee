package bench

import (
	"context"
	"errors"
	"maps"
	"math"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

const (
	// The range and the precision of a histogram: from a microsecond up, in
	// nanoseconds, exact to a thousandth.
	leastLatency = int64(time.Microsecond)
	mostLatency  = int64(10 * time.Minute)
	precision    = 3

	// maxErrorKinds limits the kinds of errors that one client counts separately.
	maxErrorKinds = 32
)

// workerStats has the results of one client. Only the two atomic counts are shared, with
// the progress report.
type workerStats struct {
	op        Op
	done      atomic.Int64
	failed    atomic.Int64
	calls     int64
	latencies *hdrhistogram.Histogram
	errors    map[string]int64
	last      time.Time
	_         [64]byte // keeps the counts of two workers out of one cache line
}

func newWorkerStats(op Op) *workerStats {
	return &workerStats{op: op, latencies: newLatencyHistogram(), errors: map[string]int64{}}
}

func newLatencyHistogram() *hdrhistogram.Histogram {
	return hdrhistogram.New(leastLatency, mostLatency, precision)
}

// recordCall counts one call in the measured time.
func (w *workerStats) recordCall(n int, err error, took time.Duration, at time.Time) {
	w.calls++
	w.last = at
	if err != nil {
		w.failed.Add(1)
		code := errorCode(err)
		if _, known := w.errors[code]; !known && len(w.errors) >= maxErrorKinds {
			code = "other"
		}
		w.errors[code]++
	}
	if n > 0 {
		w.done.Add(int64(n))
	}
	if n > 0 || err == nil {
		_ = w.latencies.RecordValue(min(max(int64(took), 0), mostLatency)) // cannot fail: the value is in the range
	}
}

// errorCode returns the name of an error in the results.
func errorCode(err error) string {
	if coded, ok := errors.AsType[interface {
		error
		Code() string
	}](err); ok {
		return coded.Code()
	}
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return codeTimeout
	}
	// Use the innermost text. The texts around it have ports and addresses, and
	// each connection would be a kind of its own.
	for {
		inner := errors.Unwrap(err)
		if inner == nil {
			return err.Error()
		}
		err = inner
	}
}

// mergedStats has the results of all workers together.
type mergedStats struct {
	operations int64
	latencies  *hdrhistogram.Histogram
	errors     map[string]int64
	last       time.Time
}

// mergeWorkerStats adds up the workers. Their goroutines must have ended.
func mergeWorkerStats(workers []*workerStats) *mergedStats {
	c := &mergedStats{latencies: newLatencyHistogram(), errors: map[string]int64{}}
	for _, w := range workers {
		c.operations += w.done.Load()
		c.latencies.Merge(w.latencies)
		for code, n := range maps.All(w.errors) {
			c.errors[code] += n
		}
		if w.last.After(c.last) {
			c.last = w.last
		}
	}
	return c
}

// toResult returns the results of a run of that length.
func (s *mergedStats) toResult(clients int, length time.Duration) *Result {
	ms := func(ns int64) float64 { return float64(ns/int64(time.Microsecond)) / 1000 }
	r := &Result{
		Clients: clients, Seconds: max(0, length.Round(time.Millisecond).Seconds()), Operations: s.operations, Errors: s.errors,
		LatencyMs: Latency{
			P50:  ms(s.latencies.ValueAtPercentile(50)),
			P90:  ms(s.latencies.ValueAtPercentile(90)),
			P99:  ms(s.latencies.ValueAtPercentile(99)),
			P999: ms(s.latencies.ValueAtPercentile(99.9)),
			Max:  ms(s.latencies.Max()),
		},
	}
	if r.Seconds > 0 {
		r.OpsPerSecond = roundToTwoDecimals(float64(s.operations) / r.Seconds)
	}
	return r
}

// roundToTwoDecimals keeps two digits after the point: more would be noise.
func roundToTwoDecimals(f float64) float64 { return math.Round(f*100) / 100 }
