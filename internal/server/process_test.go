package server

import (
	"runtime/debug"
	"testing"
)

// The garbage collector is set for a node, but not against GOGC.
func TestRelaxGC(t *testing.T) {
	for _, c := range []struct {
		gogc string
		want int
	}{{"", gcPercent}, {"77", 77}, {"off", 77}} {
		t.Setenv("GOGC", c.gogc)
		before := debug.SetGCPercent(77) // as the runtime would have it from GOGC
		relaxGC(t.Context())
		got := debug.SetGCPercent(before)
		if got != c.want {
			t.Errorf("GOGC=%q: %d, want %d", c.gogc, got, c.want)
		}
	}
}

// What lives never comes near the limit, however much it is.
func TestMemoryLimitLeavesRoom(t *testing.T) {
	for _, live := range []int64{0, 100 << 20, 400 << 20, 4 << 30} {
		if got := limitFor(live, 0); got < memoryLimit || got < live+live/2 {
			t.Errorf("%d bytes live: a limit of %d", live, got)
		}
	}
}

func TestMemoryLimitFollowsTheContainer(t *testing.T) {
	for _, c := range []struct{ live, container, want int64 }{
		{0, 250 << 20, 200 << 20},
		{190 << 20, 250 << 20, 200 << 20},
		{0, 2 << 30, memoryLimit},
		{600 << 20, 2 << 30, 900 << 20},
		{900 << 20, 1000 << 20, 800 << 20},
	} {
		if got := limitFor(c.live, uint64(c.container)); got != c.want {
			t.Errorf("%d bytes live in a container of %d: a limit of %d, want %d", c.live, c.container, got, c.want)
		}
	}
}
