package responses

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/bench"
	"github.com/onced/onced/tools/bench/setup"
	"github.com/onced/onced/tools/bench/table"
)

// largeLoad is the work of the other namespace.
type largeLoad struct{ size, perSecond int }

// largeLoads begins with no load, to which the others are compared.
var largeLoads = []largeLoad{
	{}, {fsm.DefaultMaxResponseBytes, 20}, {fsm.DefaultMaxResponseBytes, 80}, {fsm.MaxResponseBytes, 5}, {fsm.MaxResponseBytes, 20},
}

func (l largeLoad) String() string {
	if l.size == 0 {
		return "nothing"
	}
	return fmt.Sprintf("%d responses of %s a second", l.perSecond, formatSize(l.size))
}

// measureSmallOperations returns a table of the latency of small operations between near nodes, beside each
// of largeLoads. With --against, it has the other build too, up to the limit that every release allows.
func measureSmallOperations(ctx context.Context, o setup.Options) (*table.Table, error) {
	type build struct {
		name, onced string
		limit       int
		cluster     *cluster
		p50, p99    map[largeLoad][]float64
	}
	builds := []*build{{name: "onced", onced: o.Onced, limit: fsm.MaxResponseBytes}}
	if o.Against != "" {
		builds = append(builds, &build{name: "onced-against", onced: o.Against, limit: fsm.DefaultMaxResponseBytes})
	}
	for _, b := range builds {
		c, err := startCluster(ctx, b.onced, 0, 0)
		if err != nil {
			return nil, err
		}
		defer c.stop()
		if err := c.setResponseLimit(ctx, b.limit); err != nil {
			return nil, err
		}
		b.cluster, b.p50, b.p99 = c, map[largeLoad][]float64{}, map[largeLoad][]float64{}
	}

	for range o.Rounds {
		for _, large := range largeLoads {
			for _, b := range builds {
				if large.size > b.limit {
					continue
				}
				latency, err := measureLatencyBeside(ctx, o, b.cluster, large)
				if err != nil {
					return nil, err
				}
				b.p50[large], b.p99[large] = append(b.p50[large], latency.P50), append(b.p99[large], latency.P99)
			}
		}
	}

	t := table.New("small operations beside", "system", "p50, ms:", "p99, ms:", "p50 against no load:")
	for _, large := range largeLoads {
		for _, b := range builds {
			var ratios []float64
			for round, p50 := range b.p50[large] {
				ratios = append(ratios, p50/b.p50[largeLoad{}][round])
			}
			if len(ratios) > 0 {
				ratio := table.EstimateRatio(ratios)
				t.Add(large.String(), b.name, table.Median(b.p50[large]), table.Median(b.p99[large]),
					fmt.Sprintf("%.2f x (%s)", ratio.Mean, ratio.Interval()))
			}
		}
	}
	return t, nil
}

func measureLatencyBeside(ctx context.Context, o setup.Options, c *cluster, large largeLoad) (bench.Latency, error) {
	var beside sync.WaitGroup
	var largeErr error
	if large.size > 0 {
		beside.Go(func() {
			_, largeErr = c.runLoad(ctx, largeNamespace, large.size, bench.Load{Clients: 12, Rate: float64(large.perSecond), For: o.For})
		})
	}
	// A rate that is no multiple of the other, so that the calls meet in every phase.
	res, err := c.runLoad(ctx, fsm.DefaultNamespace, 64, bench.Load{Clients: 64, Rate: 199, For: o.For})
	beside.Wait()
	if err := errors.Join(err, largeErr); err != nil {
		return bench.Latency{}, err
	}
	return res.LatencyMs, nil
}
