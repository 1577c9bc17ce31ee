package scale

import (
	"context"
	"fmt"
	"time"

	"github.com/onced/onced/tools/bench/table"
)

// smallSize is the size that larger ones are compared with.
const smallSize = 10_000

// grown is a cluster of three nodes with many records.
type grown struct {
	size int
	c    *cluster
}

// growth measures guarded operations on clusters of different sizes, alternately, because the speed of
// the machine changes from minute to minute. The small cluster is created anew each
// time, because a round makes it several times as large.
func (r *runner) growth(ctx context.Context) error {
	for _, size := range r.records {
		r.say("growth: three nodes, %s records", sized(size))
		c, err := r.newFilled(ctx, size)
		if err != nil {
			return err
		}
		r.grown = append(r.grown, &grown{size: size, c: c})
	}
	rates, tails := map[int][]float64{}, map[int][]float64{}
	measure := func(size int, c *cluster) error {
		res, err := r.w1(ctx, c)
		if err != nil {
			return err
		}
		rates[size] = append(rates[size], res.OpsPerSecond)
		tails[size] = append(tails[size], res.LatencyMs.P99)
		r.say("growth: guarded operations over %s records: %.0f a second, p99 %.1f ms", sized(size), res.OpsPerSecond, res.LatencyMs.P99)
		return nil
	}
	for range r.Rounds {
		small, err := r.newFilled(ctx, smallSize)
		if err != nil {
			return err
		}
		if err := measure(smallSize, small); err != nil {
			return err
		}
		if err := r.drop(small); err != nil {
			return err
		}
		for _, g := range r.grown {
			if err := measure(g.size, g.c); err != nil {
				return err
			}
		}
	}
	rate, tail := table.Median(rates[smallSize]), table.Median(tails[smallSize])
	r.table.add("guarded operations over 10k records", rate, perSecond, "three nodes, 64 clients at the leader; the sizes in turn")
	r.table.add("p99 of it", tail, milliseconds, "")
	for _, g := range r.grown {
		if err := r.room(ctx, g); err != nil {
			return err
		}
		if g.size <= smallSize {
			continue
		}
		now, nowTail := table.Median(rates[g.size]), table.Median(tails[g.size])
		r.table.add(fmt.Sprintf("guarded operations over %s against 10k", sized(g.size)), now/rate, times, number(now, perSecond))
		r.table.add(fmt.Sprintf("p99 over %s against 10k", sized(g.size)), nowTail/tail, times, number(nowTail, milliseconds))
	}
	return nil
}

// newFilled starts three nodes that hold that many records.
func (r *runner) newFilled(ctx context.Context, size int) (*cluster, error) {
	if size >= seedFrom {
		return r.newSeeded(ctx, size)
	}
	c, err := r.newCluster(ctx, 3)
	if err == nil {
		err = r.fill(ctx, c, "default", size)
	}
	return c, err
}

// room reports the memory and disk space of the nodes after the load. The memory is
// that of the whole process, including the mapped part of its log.
func (r *runner) room(ctx context.Context, g *grown) error {
	var all, state, log []float64
	for _, n := range g.c.Members {
		m, err := scrape(ctx, n.URL)
		if err != nil {
			return err
		}
		all = append(all, m.sum("process_resident_memory_bytes")/1e6)
		state, log = append(state, m.sum("onced_state_bytes")/1e6), append(log, m.sum("onced_log_bytes")/1e6)
	}
	r.table.add("disk of a node at "+sized(g.size), table.Median(state)+table.Median(log), megabytes,
		fmt.Sprintf("the state %s, the log %s", number(table.Median(state), megabytes), number(table.Median(log), megabytes)))
	r.table.add("memory of a node at "+sized(g.size), table.Quantile(all, 1), megabytes,
		fmt.Sprintf("the process, all of it, after the load; the most of three, the least is %s", number(table.Quantile(all, 0), megabytes)))
	return nil
}

// grownRestarts measures the cost of snapshots and restarts for each size, and stops
// the clusters.
func (r *runner) grownRestarts(ctx context.Context) error {
	for _, g := range r.grown {
		if err := r.snapshots(ctx, g); err != nil {
			return err
		}
		_, others, err := g.c.Leader(ctx)
		if err != nil {
			return err
		}
		var all []float64
		for range r.restarts {
			took, err := restart(ctx, g.c, others[0])
			if err != nil {
				return err
			}
			r.say("growth: restart at %s: %.2f s", sized(g.size), took.Seconds())
			all = append(all, took.Seconds())
		}
		r.table.add(fmt.Sprintf("restart at %s, kill -9 to ready", sized(g.size)), table.Median(all), seconds,
			fmt.Sprintf("median of %d", len(all)))
		if err := r.drop(g.c); err != nil {
			return err
		}
	}
	r.grown = nil
	return nil
}

// restart kills a follower and starts it again at once.
func restart(ctx context.Context, c *cluster, n *node) (time.Duration, error) {
	began := time.Now()
	n.Kill()
	if err := c.Start(ctx, n); err != nil {
		return 0, err
	}
	return time.Since(began), nil
}
