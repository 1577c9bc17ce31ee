package scale

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/onced/onced/tools/bench/setup"
)

// plan says what is measured, and how much of it.
type plan struct {
	turning  int   // records of the steady state
	thin     int   // records of the part count
	heavy    int   // records of the part bytes
	archived int   // records of the part archive
	modelled []int // records of the models of the part depth
	hourly   int   // records of the model of the part archive
	tended   int   // records of the cluster under maintenance

	turn   time.Duration // the usual length of a measurement under load
	warmup time.Duration // before each turn
}

var (
	fullPlan = plan{
		turning: 2_000_000, tended: 20_000_000,
		thin: 700_000_000, heavy: 40_000_000, archived: 1_500_000, modelled: []int{modelOfThousand}, hourly: modelOfThousand,
		warmup: 2 * time.Second, turn: 10 * time.Second,
	}
	quickPlan = plan{
		turning: leastPrepared, tended: 5 * leastPrepared,
		thin: leastPrepared, heavy: leastPrepared, archived: leastPrepared, modelled: []int{leastPrepared}, hourly: leastPrepared,
		warmup: 500 * time.Millisecond, turn: 2 * time.Second,
	}
)

// clients is the number of clients at saturation.
const clients = 64

func planOf(o setup.Options) plan {
	p := fullPlan
	if o.Quick {
		p = quickPlan
	}
	if o.Records != nil {
		most := max(leastPrepared, slices.Max(o.Records))
		p.turning, p.tended = most, most
		p.thin, p.heavy, p.archived, p.modelled = most, most, most, nil
		for _, records := range o.Records {
			p.modelled = append(p.modelled, max(leastPrepared, records))
		}
	}
	return p
}

// runner is one run.
type runner struct {
	setup.Options
	plan
	began time.Time

	clusters []*cluster // all clusters that were started
	table    figures
}

// end stops everything that is running, and removes the data that is not to be kept.
func (r *runner) end() {
	for _, c := range r.clusters {
		c.Kill()
		if strings.HasPrefix(c.Dir, r.Dir) {
			_ = os.RemoveAll(c.Dir) // at the latest, the end of the program removes it
		}
	}
}

// drop stops a cluster that is no longer needed.
func (r *runner) drop(c *cluster) error {
	r.clusters = slices.DeleteFunc(r.clusters, func(x *cluster) bool { return x == c })
	return c.remove()
}

// say prints the progress.
func (r *runner) say(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "%6.1fs  %s\n", time.Since(r.began).Seconds(), fmt.Sprintf(format, args...))
}

// pause waits for d, or until ctx ends.
func pause(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

var errNothing = errors.New("no operation was done")
