package bench

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/onced/onced/internal/timeouts"
)

// Grace is how long calls may still take that are under way at the end of a run.
// Then their context ends.
const Grace = 10 * time.Second

// progressEvery is how often Run reports its progress.
const progressEvery = 200 * time.Millisecond

// Op makes one call of a client and waits for its end. A client makes one call at a
// time. n is the number of guarded operations that were done: the size of a batch,
// or 1. With an error, n may be less, or 0. The error is counted under its Code()
// string if it has that method, and otherwise under its text.
type Op func(ctx context.Context) (n int, err error)

// Load describes a run. Start is called once for each client, 0 to Clients-1,
// before any call. If Rate is 0, each client makes its next call when the last one
// has ended (closed loop). A Rate is in calls a second over all clients (open
// loop). Then each call has a time at which it should be sent, even if earlier ones
// have not ended, and its latency counts from that time. So a server that hangs for
// a second does not get fewer calls in that second (no coordinated omission). A
// call that finds no free client before the end is counted as the error not_sent.
type Load struct {
	Clients int
	Rate    float64
	For     time.Duration // the measured time
	Warmup  time.Duration // before the measured time
	Start   func(client int) (Op, error)
	CPU     func() (time.Duration, error) // used by the servers since they began; nil: not known
}

// Progress is how far a run is. The counts are those of the measured time.
type Progress struct {
	Warmup     bool
	Elapsed    time.Duration // since the start of the warm-up
	Total      time.Duration
	Operations int64
	Errors     int64
}

// notSentCode is for calls of an open loop that found no free client.
const notSentCode = "not_sent"

// Run runs the load and returns the results. If ctx ends earlier, it returns the
// results so far and ctx's error. After any other error, from Start or because the
// Load is invalid, the Result is nil. progress, unless nil, is called a few times a
// second, by one goroutine.
//
// A call counts if it began in the measured time (or, with a rate, should have),
// even if it ended later. Failed calls have no latency.
func (l Load) Run(ctx context.Context, progress func(Progress)) (*Result, error) {
	if l.Clients < 1 || l.For <= 0 || l.Warmup < 0 ||
		l.Rate < 0 || math.IsNaN(l.Rate) || math.IsInf(l.Rate, 0) || l.Start == nil {
		return nil, errors.New("bench: a load needs clients, a time above zero, a rate of zero or more, and Start")
	}
	workers := make([]*workerStats, l.Clients)
	for i := range workers {
		op, err := l.Start(i)
		if err != nil {
			return nil, fmt.Errorf("client %d: %w", i, err)
		}
		workers[i] = newWorkerStats(op)
	}

	calls, endCalls := context.WithCancel(context.WithoutCancel(ctx))
	defer endCalls()
	stop := make(chan struct{}) // closed at the end of the measured time
	r := &loadRun{rate: l.Rate, calls: calls, stop: stop, begin: time.Now()}
	r.from = r.begin.Add(l.Warmup)
	r.until.Store(int64(l.Warmup + l.For))

	var running sync.WaitGroup
	for _, w := range workers {
		running.Go(func() { r.runWorker(w) })
	}
	ended := make(chan struct{})
	go func() { running.Wait(); close(ended) }()

	meter := cpuMeter{cpu: l.CPU}
	r.reportProgressUntilEnd(ctx, l, workers, &meter, progress)
	close(stop)
	finish := time.Now()
	grace := timeouts.Of(Grace)
	if ctx.Err() != nil {
		grace = time.Second // a user who stops the run does not want to wait
	}
	timer := time.AfterFunc(grace, endCalls)
	<-ended
	timer.Stop()
	meter.stop()

	res := mergeWorkerStats(workers)
	if res.last.After(finish) {
		finish = res.last
	}
	if l.Rate > 0 {
		r.countMissedScheduledCalls(res, workers)
	}
	out := res.toResult(l.Clients, finish.Sub(r.from))
	meter.addToResult(out)
	return out, ctx.Err()
}

// loadRun is the state that the workers of one Run share.
type loadRun struct {
	rate  float64
	calls context.Context
	stop  <-chan struct{}
	begin time.Time
	from  time.Time    // start of the measured time
	until atomic.Int64 // its end, in nanoseconds after begin
	next  atomic.Int64 // the next slot of an open loop
}

// reportProgressUntilEnd waits until the measured time is over or ctx ends. It reads the processor
// time at the start of the measured time, and reports progress.
func (r *loadRun) reportProgressUntilEnd(
	ctx context.Context, l Load, workers []*workerStats, m *cpuMeter, progress func(Progress),
) {
	total := l.Warmup + l.For
	warm := time.NewTimer(time.Until(r.from))
	defer warm.Stop()
	end := time.NewTimer(time.Until(r.begin.Add(total)))
	defer end.Stop()
	tick := time.NewTicker(progressEvery)
	defer tick.Stop()

	warming := true
	for {
		select {
		case <-warm.C:
			m.start()
			warming = false
			continue
		case <-tick.C:
		case <-end.C:
			return
		case <-ctx.Done():
			r.until.Store(int64(time.Since(r.begin)))
			return
		}

		if progress == nil {
			continue
		}
		p := Progress{Warmup: warming, Elapsed: time.Since(r.begin), Total: total}
		for _, w := range workers {
			p.Operations += w.done.Load()
			p.Errors += w.failed.Load()
		}
		progress(p)
	}
}

// runWorker makes the calls of one client until the end.
func (r *loadRun) runWorker(w *workerStats) {
	var timer *time.Timer
	for {
		began := time.Now()
		if r.rate > 0 {
			slot := r.next.Add(1) - 1
			due := r.begin.Add(time.Duration(float64(slot) / r.rate * float64(time.Second)))
			if wait := due.Sub(began); wait > 0 {
				if timer == nil {
					timer = time.NewTimer(wait)
					defer timer.Stop()
				} else {
					timer.Reset(wait)
				}
				select {
				case <-timer.C:
				case <-r.stop:
					return
				}
			}
			began = due
		}

		if int64(time.Since(r.begin)) >= r.until.Load() {
			return
		}
		n, err := w.op(r.calls)
		if began.Before(r.from) {
			continue
		}
		ended := time.Now()
		w.recordCall(n, err, ended.Sub(began), ended)
	}
}

// countMissedScheduledCalls adds the calls that were due in the measured time but found no free
// client.
func (r *loadRun) countMissedScheduledCalls(c *mergedStats, workers []*workerStats) {
	until := time.Duration(r.until.Load())
	slots := func(d time.Duration) int64 { return int64(math.Ceil(d.Seconds() * r.rate)) }
	unsent := slots(until) - slots(r.from.Sub(r.begin))
	for _, w := range workers {
		unsent -= w.calls
	}
	if unsent > 0 {
		c.errors[notSentCode] += unsent
	}
}
