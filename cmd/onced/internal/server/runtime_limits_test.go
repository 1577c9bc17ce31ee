package server

import (
	"runtime/debug"
	"testing"
)

// A node gets a memory limit, but not against GOMEMLIMIT.
func TestMemoryLimitYieldsToTheEnvironment(t *testing.T) {
	const given = 3 << 30
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(given)) // as the runtime would have it from GOMEMLIMIT
	t.Setenv("GOMEMLIMIT", "3GiB")
	if setGoMemoryLimit(t.Context()); debug.SetMemoryLimit(-1) != given {
		t.Errorf("memory limit with GOMEMLIMIT=3GiB = %d, want it unchanged", debug.SetMemoryLimit(-1))
	}
	t.Setenv("GOMEMLIMIT", "")
	if setGoMemoryLimit(t.Context()); debug.SetMemoryLimit(-1) > memoryLimit {
		t.Errorf("memory limit without GOMEMLIMIT = %d, want at most %d", debug.SetMemoryLimit(-1), memoryLimit)
	}
}

// The limit stays well above the live heap, however large that is.
func TestMemoryLimitStaysWellAboveTheLiveHeap(t *testing.T) {
	for _, live := range []int64{0, 100 << 20, 400 << 20, 4 << 30} {
		if got := computeMemoryLimit(live, 0); got < memoryLimit || got < live+live/2 {
			t.Errorf("memory limit for %d live bytes = %d, want at least 1.5 times as much, and at least %d",
				live, got, memoryLimit)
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
		if got := computeMemoryLimit(c.live, uint64(c.container)); got != c.want {
			t.Errorf("%d bytes live in a container of %d: a limit of %d, want %d", c.live, c.container, got, c.want)
		}
	}
}
