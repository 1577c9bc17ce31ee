package gatewayserver

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

const (
	// garbageRoom is how much garbage may pile up between two collections. A gateway has
	// so little live data that Go would collect after every few hundred requests.
	garbageRoom = 32 << 20
	// smallestHeap is the least heap that the runtime applies GOGC to.
	smallestHeap = 4 << 20
)

// gcPercent returns the GOGC that leaves garbageRoom. A large heap gets Go's default.
func gcPercent(live uint64) int {
	return int(max(100, 100*garbageRoom/max(live, smallestHeap)))
}

// relaxGC adjusts GOGC after each collection until ctx ends, unless the environment sets
// it. GOMEMLIMIT applies as always.
func relaxGC(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}
	defer debug.SetGCPercent(100)
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}}
	for {
		collected := make(chan struct{})
		runtime.AddCleanup(new(*byte), func(c chan struct{}) { close(c) }, collected)
		metrics.Read(live)
		debug.SetGCPercent(gcPercent(live[0].Value.Uint64() + live[1].Value.Uint64()))
		select {
		case <-collected:
		case <-ctx.Done():
			return
		}
	}
}
