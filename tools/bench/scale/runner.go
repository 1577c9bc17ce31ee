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
	records  []int // the sizes of growth
	nodes    []int
	turning  int   // records of the steady state
	thin     int   // records of the part count
	heavy    int   // records of the part bytes
	archived int   // records of the part archive
	modelled []int // records of the models of the part depth
	hourly   int   // records of the model of the part archive
	tended   int   // records of the cluster under maintenance

	turn         time.Duration // of a young cluster beside those two
	warmup       time.Duration // before each
	w1, w2       time.Duration // duration of each measurement
	ttl          time.Duration // of records that expire together; longer than the time to create them
	steady       time.Duration // duration of the load during snapshots: two of raft's intervals
	restarts     int
	failovers    int
	handovers    int
	besideSettle time.Duration // duration of a background load before and after the event
}

var (
	fullPlan = plan{
		records: []int{1_000_000, 20_000_000}, nodes: []int{1, 3, 5}, turning: 2_000_000, tended: 20_000_000,
		thin: 700_000_000, heavy: 40_000_000, archived: 1_500_000, modelled: []int{modelOfThousand}, hourly: modelOfThousand,
		warmup: 2 * time.Second, w1: 10 * time.Second, w2: 5 * time.Second, ttl: 3 * time.Minute,
		steady: 50 * time.Second, restarts: 3, failovers: 10, handovers: 5, besideSettle: 5 * time.Second, turn: 10 * time.Second,
	}
	quickPlan = plan{
		records: []int{10_000, 100_000}, nodes: []int{1, 3, 5}, turning: leastPrepared, tended: 5 * leastPrepared,
		thin: leastPrepared, heavy: leastPrepared, archived: leastPrepared, modelled: []int{leastPrepared}, hourly: leastPrepared,
		warmup: 500 * time.Millisecond, w1: time.Second, w2: time.Second, ttl: 15 * time.Second,
		steady: 32 * time.Second, restarts: 1, failovers: 2, handovers: 1, besideSettle: time.Second, turn: 2 * time.Second,
	}
)

// clients is the number of clients at saturation.
const clients = 64

// part is a group of figures that does not depend on others.
type part struct {
	name string
	do   func(*runner, context.Context) error
}

// parts are run in this order. Records that expire are created first, so that the other
// parts use the time until then.
var parts = []part{
	{"sweep", (*runner).fillSweep},
	{"growth", (*runner).growth},
	{"nodes", (*runner).compareNodes},
	{"hotkey", (*runner).hotKey},
	{"growth", (*runner).grownRestarts},
	{"sweep", (*runner).sweep},
	{"failover", (*runner).failover},
}

func planOf(o setup.Options) plan {
	p := fullPlan
	if o.Quick {
		p = quickPlan
	}
	if o.Records != nil {
		most := max(leastPrepared, slices.Max(o.Records))
		p.records, p.turning, p.tended = o.Records, most, most
		p.thin, p.heavy, p.archived, p.modelled = most, most, most, nil
		for _, records := range o.Records {
			p.modelled = append(p.modelled, max(leastPrepared, records))
		}
	}
	if o.Nodes != nil {
		p.nodes = o.Nodes
	}
	return p
}

// sweepSize is how many records expire at once, and how many a node misses: the largest
// size up to a million.
func (p *plan) sweepSize() int {
	size := p.records[0]
	for _, n := range p.records {
		if n <= 1_000_000 {
			size = n
		}
	}
	return size
}

// runner is one run.
type runner struct {
	setup.Options
	plan
	began time.Time

	clusters []*cluster // all clusters that were started
	grown    []*grown
	expiring *cluster
	expires  time.Time
	table    figures

	saturated time.Duration // duration of all load at saturation
	elections float64       // during it
}

// all runs the chosen parts of those that share a table.
func (r *runner) all(ctx context.Context, chosen []string) error {
	for _, p := range parts {
		if !slices.Contains(chosen, p.name) {
			continue
		}
		if err := p.do(r, ctx); err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
	}
	if r.saturated > 0 {
		r.table.add("elections at saturation", r.elections, whole,
			fmt.Sprintf("in %.1f minutes: all throughput runs and fillings", r.saturated.Minutes()))
	}
	return nil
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

// saturate runs f, which saturates c, and counts the elections in that time.
func (r *runner) saturate(ctx context.Context, c *cluster, f func() error) error {
	before, err := c.term(ctx)
	if err != nil {
		return err
	}
	began := time.Now()
	if err := f(); err != nil {
		return err
	}
	r.saturated += time.Since(began)
	after, err := c.term(ctx)
	r.elections += after - before
	return err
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
