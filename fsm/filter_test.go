package fsm

import (
	"math/rand/v2"
	"testing"
)

// Each false positive is a read from the disk, and each layer adds some.
func TestTheFilterOfALargeStateHasFewLayers(t *testing.T) {
	t.Parallel()
	const records, asked = 1 << 20, 100_000
	f, added, others := filterFor(records), rand.NewPCG(1, 1), rand.NewPCG(2, 2)
	for _, c := range []struct{ keys, layers, wrong int }{
		{records, 1, asked / 500},
		{staleAt(records), 1, asked / 25},
		{staleAt(records) * 3 / 2, 2, asked / 20},
	} {
		for f.keys < c.keys {
			f.add(added.Uint64())
		}
		wrong := 0
		for range asked {
			if f.has(others.Uint64()) {
				wrong++
			}
		}
		if len(f.layers) != c.layers || wrong > c.wrong {
			t.Errorf("%d keys: %d layers and %d false positives, want %d and at most %d", c.keys, len(f.layers), wrong, c.layers, c.wrong)
		}
	}
	added.Seed(1, 1)
	for i := range f.keys {
		if !f.has(added.Uint64()) {
			t.Fatalf("key %d is called absent", i)
		}
	}
}
