package scale

import (
	"context"
	"fmt"
	"time"

	"github.com/onced/onced/internal/localcluster"
	"github.com/onced/onced/tools/bench/table"
)

// compareNodes measures guarded operations and duplicates on clusters with different numbers of nodes,
// alternately. Then it measures how a node catches up.
func (r *runner) compareNodes(ctx context.Context) error {
	var all []*cluster
	for _, n := range r.nodes {
		c, err := r.newCluster(ctx, n)
		if err != nil {
			return err
		}
		all = append(all, c)
	}
	type kind struct{ rates, middles, tails []float64 }
	w1, w2 := make([]kind, len(all)), make([]kind, len(all))
	for range r.Rounds {
		for i, c := range all {
			name := nodeCount(r.nodes[i])
			res, err := r.w1(ctx, c)
			if err != nil {
				return err
			}
			r.say("nodes: %s, guarded operations %.0f a second, p99 %.1f ms", name, res.OpsPerSecond, res.LatencyMs.P99)
			w1[i] = kind{append(w1[i].rates, res.OpsPerSecond), append(w1[i].middles, res.LatencyMs.P50), append(w1[i].tails, res.LatencyMs.P99)}
			if res, err = r.w2(ctx, c); err != nil {
				return err
			}
			r.say("nodes: %s, duplicates %.0f a second, p99 %.1f ms", name, res.OpsPerSecond, res.LatencyMs.P99)
			w2[i] = kind{append(w2[i].rates, res.OpsPerSecond), append(w2[i].middles, res.LatencyMs.P50), append(w2[i].tails, res.LatencyMs.P99)}
		}
	}
	for i, n := range r.nodes {
		for _, k := range []struct {
			what  string
			kind  kind
			where string
		}{{"guarded operations", w1[i], "at the leader"}, {"duplicates", w2[i], "spread over all nodes"}} {
			r.table.add(fmt.Sprintf("%s on %s", k.what, nodeCount(n)), table.Median(k.kind.rates), perSecond, fmt.Sprintf("64 clients %s; p50 %s, p99 %s",
				k.where, number(table.Median(k.kind.middles), milliseconds), number(table.Median(k.kind.tails), milliseconds)))
		}
	}
	for i, c := range all {
		if r.nodes[i] >= 3 {
			if err := r.catchUp(ctx, c); err != nil {
				return fmt.Errorf("catch-up: %w", err)
			}
			break
		}
	}
	for _, c := range all {
		if err := r.drop(c); err != nil {
			return err
		}
	}
	return nil
}

func nodeCount(n int) string {
	if n == 1 {
		return "1 node"
	}
	return fmt.Sprintf("%d nodes", n)
}

// catchUp kills a node, commits as many records as in the first size, and reports how
// long the node takes from its start until it has applied them all.
func (r *runner) catchUp(ctx context.Context, c *cluster) error {
	leader, others, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	behind := others[0]
	before, err := appliedIndex(ctx, leader)
	if err != nil {
		return err
	}
	r.say("nodes: one is killed while %s records are committed", sized(r.sweepSize()))
	behind.Kill()
	if err := fillAt(ctx, leader.URL, "default", r.sweepSize()); err != nil {
		return err
	}
	want, err := appliedIndex(ctx, leader)
	if err != nil {
		return err
	}
	began := time.Now()
	if err := c.Begin(behind); err != nil {
		return err
	}
	err = localcluster.Await(ctx, startTime, func() error {
		at, err := appliedIndex(ctx, behind)
		if err == nil && at < want {
			_ = pause(ctx, 20*time.Millisecond) // each request costs the node time
			err = fmt.Errorf("it has applied %.0f of %.0f", at, want)
		}
		return err
	}, behind)
	if err != nil {
		return err
	}
	took := time.Since(began)
	r.say("nodes: it caught up in %.2f s", took.Seconds())
	r.table.add(fmt.Sprintf("catch-up of a node that missed %s records", sized(r.sweepSize())), took.Seconds(), seconds,
		fmt.Sprintf("%s, from its start; %s log entries, by batches; the others idle", nodeCount(len(c.Members)), number(want-before, whole)))
	return c.AwaitReady(ctx, behind)
}
