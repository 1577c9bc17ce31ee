package surge

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// Figures describe a span of time. Only Goodput includes orders that were due before it.
type Figures struct {
	Orders  int
	Offered float64       // orders a second
	Goodput float64       // orders a second whose first response arrived in the span
	Failed  int           // calls, with duplicates and retries
	Late    time.Duration // p99 of the time from when an order was due until its client was called

	// The times from when an order was due until its first call ended, well or not.
	Median, P99, Longest time.Duration
}

// FiguresBetween returns the figures of a span. Failed and the times are complete after Drain.
func (l *Load) FiguresBetween(from, to time.Time) (f Figures) {
	within := func(t time.Time) bool { return !t.Before(from) && t.Before(to) }
	var late, took []time.Duration
	done := 0
	l.mu.Lock()
	for _, o := range l.orders {
		if within(o.done) {
			done++
		}
		if within(o.due) {
			f.Failed += o.failed
			late = append(late, o.late)
		}
		if within(o.due) && !o.replied.IsZero() {
			took = append(took, o.replied.Sub(o.due))
		}
	}
	l.mu.Unlock()

	seconds := to.Sub(from).Seconds()
	f.Orders = len(late)
	f.Offered = float64(f.Orders) / seconds
	f.Goodput = float64(done) / seconds

	if f.Orders > 0 {
		slices.Sort(late)
		f.Late = late[f.Orders*99/100]
	}
	if n := len(took); n > 0 {
		slices.Sort(took)
		f.Median, f.P99, f.Longest = took[n/2], took[n*99/100], took[n-1]
	}
	return f
}

// CountSuccesses returns how many orders have had their response, and how many further calls got it too.
func (l *Load) CountSuccesses() (orders, replays int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.completed, l.replays
}

// CommonestError describes the error that calls have had most often.
func (l *Load) CommonestError() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	description, most := "no call has failed", 0
	for cause, n := range l.errorCounts {
		if n > most {
			description, most = fmt.Sprintf("%d times: %s", n, cause), n
		}
	}
	return description
}

// The cluster has recovered once, for a span of recoveredFor, the first call of every order has succeeded
// within recoveredLatency.
const (
	recoveredLatency = time.Second
	recoveredFor     = 2 * time.Second
)

// RecoveryTime returns how long after from the last order was due whose first call failed or was slow.
// recovered says whether enough good orders have followed.
func (l *Load) RecoveryTime(from time.Time) (took time.Duration, recovered bool) {
	judged := time.Now().Add(-recoveredLatency) // later orders may still be prompt
	lastBad, lastGood := from, from
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, o := range l.orders {
		prompt := !o.replied.IsZero() && !o.firstFailed && o.replied.Sub(o.due) <= recoveredLatency
		switch {
		case o.due.After(judged) && !o.firstFailed:
		case prompt && o.due.After(lastGood):
			lastGood = o.due
		case !prompt && o.due.After(lastBad):
			lastBad = o.due
		}
	}
	return lastBad.Sub(from), lastGood.Sub(lastBad) >= recoveredFor
}

// AwaitRecovery returns RecoveryTime as soon as the cluster has recovered, or can no longer do so
// within limit.
func (l *Load) AwaitRecovery(ctx context.Context, from time.Time, limit time.Duration) (took time.Duration, recovered bool) {
	end := from.Add(limit + recoveredFor + 2*recoveredLatency)
	for {
		took, recovered = l.RecoveryTime(from)
		if took > limit {
			return took, false
		}
		if recovered || time.Now().After(end) || Sleep(ctx, 250*time.Millisecond) != nil {
			return took, recovered
		}
	}
}
