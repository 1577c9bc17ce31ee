package gatewayserver

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

const (
	// garbageAllowance is how much garbage may pile up between two collections. A gateway has
	// so little live data that Go would collect after every few hundred requests.
	garbageAllowance = 32 << 20
	// smallestHeap is the least heap that the runtime applies GOGC to.
	smallestHeap = 4 << 20
)

// gcPercentForHeap returns the GOGC that leaves garbageAllowance. A large heap may grow by half: it is mostly
// bodies, which have no pointers, and so cost the collector little.
func gcPercentForHeap(live uint64) int {
	return int(max(50, 100*garbageAllowance/max(live, smallestHeap)))
}

// tuneGCPercent adjusts GOGC after each collection until ctx ends, unless the environment sets
// it. GOMEMLIMIT applies as always.
func tuneGCPercent(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}
	defer debug.SetGCPercent(100)
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}}
	for {
		collected := make(chan struct{})
		runtime.AddCleanup(new(*byte), func(c chan struct{}) { close(c) }, collected)
		metrics.Read(live)
		debug.SetGCPercent(gcPercentForHeap(live[0].Value.Uint64() + live[1].Value.Uint64()))
		select {
		case <-collected:
		case <-ctx.Done():
			return
		}
	}
}
