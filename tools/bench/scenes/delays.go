package scenes

import (
	"context"
	"time"
)

const roundTrip = 120 * time.Millisecond

// delayCallerTraffic restarts the nodes with a round trip between the callers and each node.
func (tb *testbed) delayCallerTraffic(ctx context.Context) error {
	tb.nodes.Kill()
	tb.delays.RoundTrip = roundTrip
	for _, m := range tb.nodes.Members {
		hidden, err := tb.delays.OpenLink(m.HTTP)
		if err != nil {
			return err
		}
		m.Arguments = append(m.Arguments, "--http-addr", hidden)
	}
	return tb.nodes.Start(ctx, tb.nodes.Members...)
}
