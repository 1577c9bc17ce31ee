package scale

import (
	"context"
	"fmt"

	"github.com/onced/onced/internal/bench"
	"github.com/onced/onced/tools/bench/table"
)

// stormers is the number of clients that reserve the same key at the same time.
const stormers = 256

// hotKey measures how a storm on one key affects other callers: a load on other keys,
// without the storm and during it.
func (r *runner) hotKey(ctx context.Context) error {
	c, err := r.newCluster(ctx, 3)
	if err != nil {
		return err
	}
	var tails, rates []float64
	for range r.Rounds {
		o := &bench.Onced{Endpoints: c.urls(), Spread: bench.SpreadAny}
		start, err := o.Start("lifecycle")
		if err != nil {
			return err
		}
		beside, err := bench.Load{Clients: clients, For: r.plan.w2, Warmup: r.warmup, Start: start}.Beside(ctx, o, stormers, nil)
		if err != nil {
			return err
		}
		alone := beside.WithoutStorm
		if beside.Operations == 0 || alone.Operations == 0 {
			return fmt.Errorf("%w: %v, %v", errNothing, beside.Errors, alone.Errors)
		}
		if n := o.Storm().DoubleGrants; n > 0 {
			return fmt.Errorf("%d keys were granted twice", n)
		}
		tails = append(tails, beside.LatencyMs.P99/alone.LatencyMs.P99)
		rates = append(rates, beside.OpsPerSecond/alone.OpsPerSecond)
		r.say("hotkey: p99 %.1f ms alone, %.1f ms beside a storm of %d", alone.LatencyMs.P99, beside.LatencyMs.P99, stormers)
	}
	r.table.add(fmt.Sprintf("%d clients storm one key: p99 of guarded operations on other keys", stormers), table.Median(tails), times,
		fmt.Sprintf("%d clients over all nodes, with the storm against without; %s of the rate", clients, number(table.Median(rates), times)))
	return r.drop(c)
}
