package scenes

import (
	"context"
	"slices"
	"time"

	"github.com/onced/onced/internal/localcluster"
	"github.com/onced/onced/tools/bench/delay"
)

const (
	roundTrip = 120 * time.Millisecond
	syncDelay = 110 * time.Millisecond
)

// delayCallerTraffic puts a round trip between the callers and each node.
func (tb *testbed) delayCallerTraffic(ctx context.Context) error {
	return tb.delayPort(ctx, "--http-addr", func(m *localcluster.Member) string { return m.HTTP })
}

// delayPeerTraffic puts a round trip between any two nodes.
func (tb *testbed) delayPeerTraffic(ctx context.Context) error {
	return tb.delayPort(ctx, "--peer-addr", func(m *localcluster.Member) string { return m.Peer })
}

// delayPort restarts the nodes behind slow links.
func (tb *testbed) delayPort(ctx context.Context, flag string, advertised func(*localcluster.Member) string) error {
	tb.nodes.Kill()
	tb.delays.RoundTrip = roundTrip
	for _, m := range tb.nodes.Members {
		hidden, err := tb.delays.OpenLink(advertised(m))
		if err != nil {
			return err
		}
		m.Arguments = append(m.Arguments, flag, hidden)
	}
	return tb.nodes.Start(ctx, tb.nodes.Members...)
}

// slowDisks restarts the nodes with slow syncs.
func (tb *testbed) slowDisks(ctx context.Context) error {
	wrapper, err := delay.SyncWrapper(syncDelay)
	if err != nil {
		return err
	}
	tb.nodes.Kill()
	for _, m := range tb.nodes.Members {
		m.Program = slices.Concat(wrapper, m.Program)
	}
	return tb.nodes.Start(ctx, tb.nodes.Members...)
}
