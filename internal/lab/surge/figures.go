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

// Between returns the figures of a span. Failed and the times are complete after Drain.
func (l *Load) Between(from, to time.Time) (f Figures) {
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

// CommonestError describes the error that calls have had most often.
func (l *Load) CommonestError() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	said, most := "no call has failed", 0
	for cause, n := range l.causes {
		if n > most {
			said, most = fmt.Sprintf("%d times: %s", n, cause), n
		}
	}
	return said
}

// The cluster has recovered once, for a span of calmFor, the first call of every order has succeeded
// within promptWithin.
const (
	promptWithin = time.Second
	calmFor      = 2 * time.Second
)

// Recovery returns how long after from the last order was due whose first call failed or was slow.
// recovered says whether enough good orders have followed.
func (l *Load) Recovery(from time.Time) (took time.Duration, recovered bool) {
	judged := time.Now().Add(-promptWithin) // later orders may still be prompt
	lastBad, lastGood := from, from
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, o := range l.orders {
		prompt := !o.replied.IsZero() && !o.refused && o.replied.Sub(o.due) <= promptWithin
		switch {
		case o.due.After(judged) && !o.refused:
		case prompt && o.due.After(lastGood):
			lastGood = o.due
		case !prompt && o.due.After(lastBad):
			lastBad = o.due
		}
	}
	return lastBad.Sub(from), lastGood.Sub(lastBad) >= calmFor
}

// AwaitRecovery returns Recovery as soon as the cluster has recovered, or can no longer do so
// within limit.
func (l *Load) AwaitRecovery(ctx context.Context, from time.Time, limit time.Duration) (took time.Duration, recovered bool) {
	end := from.Add(limit + calmFor + 2*promptWithin)
	for {
		took, recovered = l.Recovery(from)
		if took > limit {
			return took, false
		}
		if recovered || time.Now().After(end) || Pause(ctx, 250*time.Millisecond) != nil {
			return took, recovered
		}
	}
}
