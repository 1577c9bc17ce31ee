package distance

import (
	"context"
	"time"

	"github.com/onced/onced/tools/bench/peers"
)

// PlayLoad gives one client the load of this part, for another package. It returns the latencies without the work.
// The seed decides the arrivals.
func PlayLoad(ctx context.Context, client peers.Operation, seed uint64, perSecond float64, length time.Duration) ([]time.Duration, error) {
	s := scenario{clients: 1}
	return s.playArrivals(ctx, []peers.Operation{client}, s.drawArrivals(seed, perSecond, length, longestWork))
}
