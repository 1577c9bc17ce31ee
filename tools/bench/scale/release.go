package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/onced/onced/internal/localcluster"
)

// releaseParts are the figures that can be compared with a release.
var releaseParts = []string{"join", "sweep"}

// comparison is the result of a run with -released.
type comparison struct {
	Records int    `json:"records"`
	Join    *turns `json:"join,omitempty"`  // seconds from a new node's start to its vote
	Sweep   *turns `json:"sweep,omitempty"` // milliseconds that a sweep adds to p99
	Pace    *turns `json:"pace,omitempty"`  // records that it removes in a second meanwhile
}

// turns has one figure of each build for each round.
type turns struct {
	Released []float64 `json:"released"`
	This     []float64 `json:"this"`
}

// compare measures this build and the release in turn, each time on a fresh copy of data
// that the release has written.
func (r *runner) compare(ctx context.Context) (*comparison, error) {
	got := &comparison{Records: r.records[0]}
	var expiring *savedCluster
	var err error
	if slices.Contains(r.parts, "sweep") { // first, so that the joins use the time until they expire
		if expiring, err = r.saved(ctx, "sweep", r.fillExpiring); err != nil {
			return nil, err
		}
	}
	if slices.Contains(r.parts, "join") {
		lasting, err := r.saved(ctx, "join", r.fillLasting)
		if err != nil {
			return nil, err
		}
		if got.Join, err = r.inTurn(ctx, "join", lasting, r.timeJoin); err != nil {
			return nil, err
		}
	}
	if expiring != nil {
		if err = pause(ctx, time.Until(expiring.Expires)); err == nil {
			got.Pace = &turns{}
			got.Sweep, err = r.inTurn(ctx, "sweep", expiring, func(ctx context.Context, c *cluster) (float64, error) {
				added, pace, err := r.addedBySweep(ctx, c)
				if c.onced == r.released {
					got.Pace.Released = append(got.Pace.Released, pace)
				} else {
					got.Pace.This = append(got.Pace.This, pace)
				}
				return added, err
			})
		}
	}
	return got, err
}

func (r *runner) inTurn(ctx context.Context, name string, from *savedCluster, measure func(context.Context, *cluster) (float64, error)) (*turns, error) {
	var got [2][]float64
	var ratios []float64
	for round := range r.rounds {
		for _, side := range []int{round % 2, 1 - round%2} {
			c, err := r.copyOf(from, []string{r.released, r.onced}[side])
			if err != nil {
				return nil, err
			}
			figure, err := measure(ctx, c)
			if err = errors.Join(err, r.drop(c)); err != nil {
				return nil, fmt.Errorf("%s with %s: %w", name, c.onced, err)
			}
			got[side] = append(got[side], figure)
		}
		ratios = append(ratios, got[1][round]/got[0][round])
		r.say("%s: %.2f against the release's %.2f; median ratio so far %.2f", name, got[1][round], got[0][round], median(ratios))
	}
	return &turns{Released: got[0], This: got[1]}, nil
}

// timeJoin lets a second node join an idle first one.
func (r *runner) timeJoin(ctx context.Context, c *cluster) (float64, error) {
	if err := c.start(ctx, c.nodes[0]); err != nil {
		return 0, err
	}
	if err := c.nodes[0].idle(ctx); err != nil {
		return 0, err
	}
	began := time.Now()
	if err := c.join(ctx, c.nodes[1]); err != nil {
		return 0, err
	}
	took := time.Since(began)
	return took.Seconds(), c.nodes[1].holds(ctx, r.records[0])
}

// addedBySweep returns the p99 of calls during the sweep, but for no longer than
// sweepFor, less that of an empty cluster. The time after the sweep would flatter a build
// that leaves work for later. pace is how many records were removed each second.
func (r *runner) addedBySweep(ctx context.Context, c *cluster) (added, pace float64, err error) {
	empty, err := r.layOut(len(c.nodes))
	if err != nil {
		return 0, 0, err
	}
	empty.onced = c.onced
	usual, err := r.latencies(ctx, empty, 500*time.Millisecond, func(ctx context.Context) error { return pause(ctx, 3*time.Second) })
	if err = errors.Join(err, r.drop(empty)); err != nil {
		return 0, 0, err
	}
	var thirds []float64 // their median, because one hiccup decides the p99 of so few calls
	for third := range slices.Chunk(usual, len(usual)/3+1) {
		thirds = append(thirds, ms(quantile(third, 0.99)))
	}
	began := time.Now()
	var left float64
	checked := r.scaled(5 * time.Second) // after a start, each node reads all its records
	during, err := r.latencies(ctx, c, checked, func(ctx context.Context) error {
		before, err := scrape(ctx, c.nodes[0].url)
		if err != nil {
			return err
		}
		from := time.Now()
		watched, cancel := context.WithTimeout(ctx, r.sweepFor)
		defer cancel()
		err = localcluster.Await(watched, startTime, func() error { return nothingLeft(watched, c) }, c.nodes...)
		took := time.Since(from)
		if err == nil {
			_ = pause(watched, 3*time.Second) // the nodes give the room back
		} else if watched.Err() == nil {
			return err
		}
		m, err := scrape(ctx, c.nodes[0].url)
		left = m.shortRecords()
		pace = (before.shortRecords() - left) / took.Seconds()
		return err
	})
	with, without := ms(quantile(during, 0.99)), median(thirds)
	r.say("sweep: %s has %.0f records left after %.0f s; p99 %.1f ms instead of %.1f", c.onced, left, time.Since(began).Seconds(), with, without)
	return max(0, with-without), pace, err
}

// latencies starts c, and after a pause measures a low load for as long as do runs.
func (r *runner) latencies(ctx context.Context, c *cluster, after time.Duration, do func(context.Context) error) ([]time.Duration, error) {
	if err := errors.Join(c.start(ctx, c.nodes...), pause(ctx, after)); err != nil {
		return nil, err
	}
	k, err := r.beside(ctx, c, do)
	if err != nil {
		return nil, err
	}
	_, took, failed := k.split(nil)
	r.failed(failed)
	if len(took) == 0 {
		return nil, errNothing
	}
	return took, nil
}

// scaled adapts a time that suits a million records.
func (r *runner) scaled(d time.Duration) time.Duration {
	return d / 1_000_000 * time.Duration(r.records[0])
}
