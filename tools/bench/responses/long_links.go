package responses

import (
	"context"
	"time"

	"github.com/onced/onced/internal/bench"
	"github.com/onced/onced/tools/bench/setup"
	"github.com/onced/onced/tools/bench/table"
)

// backlogBytesPerRoundTrip is what a far node is offered: twice what one append carries.
const backlogBytesPerRoundTrip = 2 << 20

// measureLongLinks returns a table of how many responses a second reach far nodes.
func measureLongLinks(ctx context.Context, o setup.Options) (*table.Table, error) {
	t := table.New("far from the leader", "round trip, ms:", "response", "responses a second:", "in a round trip:", "MB a second:")
	for _, farNodes := range []int{1, 2} {
		for _, roundTrip := range []time.Duration{70 * time.Millisecond, 150 * time.Millisecond} {
			rates, err := measureRates(ctx, o, farNodes, roundTrip)
			if err != nil {
				return nil, err
			}
			for i, rate := range rates {
				t.Add([]string{1: "one follower", 2: "both followers"}[farNodes], roundTrip.Milliseconds(),
					formatSize(sizes[i]), rate, rate*roundTrip.Seconds(), rate*float64(sizes[i])/1e6)
			}
		}
	}
	return t, nil
}

// measureRates returns, for each of sizes, the responses a second that reach the last node under more load than it can take.
func measureRates(ctx context.Context, o setup.Options, farNodes int, roundTrip time.Duration) (rates []float64, err error) {
	c, err := startCluster(ctx, o.Onced, farNodes, roundTrip)
	if err != nil {
		return nil, err
	}
	defer c.stop()

	for _, size := range sizes {
		load := bench.Load{Clients: 12, For: 4 * o.For}
		if farNodes == 1 { // the far node slows no caller down
			load.Clients, load.Rate = 128, backlogBytesPerRoundTrip/float64(size)/roundTrip.Seconds()
		}
		if err := c.setResponseLimit(ctx, size); err != nil {
			return nil, err
		}

		began := time.Now()
		res, err := c.runLoad(ctx, largeNamespace, size, load)
		if err == nil {
			err = c.awaitLastNode(ctx)
		}
		if err != nil {
			return nil, err
		}
		rates = append(rates, float64(res.Operations)/time.Since(began).Seconds())
	}
	return rates, nil
}
