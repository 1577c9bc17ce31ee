package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"time"
)

// plan says what is measured, and how much of it.
type plan struct {
	records []int
	nodes   []int
	parts   []string // the parts to run

	released string        // the binary to compare with; "": none
	keep     string        // where the filled clusters of a comparison stay; "": nowhere
	sweepFor time.Duration // how long a comparison watches a sweep at most

	turning int // records of the steady state; 0: it is not measured
	large   int // records of the large node; 0: it is not measured

	turn         time.Duration // of a young cluster beside those two
	rounds       int           // for each throughput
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
		rounds: 3, warmup: 2 * time.Second, w1: 10 * time.Second, w2: 5 * time.Second, ttl: 3 * time.Minute,
		steady: 50 * time.Second, restarts: 3, failovers: 10, handovers: 5, besideSettle: 5 * time.Second, turn: 10 * time.Second,
	}
	quickPlan = plan{
		rounds: 1, warmup: 500 * time.Millisecond, w1: time.Second, w2: time.Second, ttl: 15 * time.Second,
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

func partNames() (names []string) {
	for _, p := range parts {
		if !slices.Contains(names, p.name) {
			names = append(names, p.name)
		}
	}
	return names
}

// set sets the plan from the arguments.
func (p *plan) set(records, nodes, only string, rest []string) (err error) {
	if len(rest) > 0 {
		return fmt.Errorf("what is %q?", rest[0])
	}
	for _, n := range []int{p.turning, p.large} {
		if n != 0 && (n < leastPrepared || p.turning != 0 && p.large != 0 || p.released != "" || only != "") {
			return fmt.Errorf("-steady and -large need %d records or more, and go with neither each other, -released nor -only", leastPrepared)
		}
	}
	if p.records, err = numbers(records, 1_000, 50_000_000); err != nil {
		return err
	}
	if p.nodes, err = numbers(nodes, 1, 9); err != nil {
		return err
	}
	known := partNames()
	if p.released != "" {
		known = releaseParts
	}
	p.parts = known
	if only != "" {
		p.parts = strings.Split(only, ",")
		for _, name := range p.parts {
			if !slices.Contains(known, name) {
				return fmt.Errorf("no part is named %q; they are %s", name, strings.Join(known, ", "))
			}
		}
	}
	return nil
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
	plan
	dir        string
	onced      string
	fileSystem string
	began      time.Time

	clusters []*cluster // all clusters that were started
	grown    []*grown
	expiring *cluster
	expires  time.Time
	table    table

	saturated time.Duration // duration of all load at saturation
	elections float64       // during it
}

// all runs the parts.
func (r *runner) all(ctx context.Context) error {
	for _, p := range parts {
		if !slices.Contains(r.parts, p.name) {
			continue
		}
		if err := p.do(r, ctx); err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
	}
	if r.saturated > 0 {
		r.table.add(fmt.Sprintf("elections in %.1f minutes at saturation", r.saturated.Minutes()), r.elections, count,
			"all throughput runs and fillings")
	}
	return nil
}

// end stops everything that is running.
func (r *runner) end() {
	for _, c := range r.clusters {
		c.stop()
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

// setting returns the paragraph above the table.
func (r *runner) setting() string {
	return fmt.Sprintf("Measured %s at %s, in %s: %d cores, %s, load generator and all nodes on this one machine, %s, fsync on, default settings "+
		"unless a line says otherwise; key 40 bytes, response 64. Medians of %d.",
		r.began.UTC().Format(time.DateOnly), revision(), time.Since(r.began).Round(time.Second), runtime.NumCPU(), processor(), r.fileSystem, r.rounds)
}

// revision returns the commit that this program was built from.
func revision() string {
	commit, changes := "an unknown commit", ""
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			switch s.Key {
			case "vcs.revision":
				commit = s.Value[:min(12, len(s.Value))]
			case "vcs.modified":
				if s.Value == "true" {
					changes = " and changes"
				}
			}
		}
	}
	return commit + changes
}

func processor() string {
	b, _ := os.ReadFile("/proc/cpuinfo")
	for line := range strings.Lines(string(b)) {
		if name, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(name) == "model name" {
			return strings.TrimSpace(value)
		}
	}
	return runtime.GOARCH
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
