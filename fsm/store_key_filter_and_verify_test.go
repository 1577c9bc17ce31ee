package fsm

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

// Each false positive is a read from the disk, and each layer adds some.
func TestLargeKeyFilterHasFewLayersAndFalsePositives(t *testing.T) {
	t.Parallel()
	const records, asked = 1 << 20, 100_000
	f, added, others := newKeyFilter(NewMemory(), records), rand.NewPCG(1, 1), rand.NewPCG(2, 2)
	for _, c := range []struct{ keys, layers, wrong int }{
		{records, 1, asked / 500},
		{keyFilterCapacity(records), 1, asked / 25},
		{keyFilterCapacity(records) * 3 / 2, 2, asked / 20},
	} {
		for f.keys < c.keys {
			f.add(added.Uint64())
		}
		wrong := 0
		for range asked {
			if f.mayContain(others.Uint64()) {
				wrong++
			}
		}
		if len(f.layers) != c.layers || wrong > c.wrong {
			t.Errorf("%d keys: %d layers and %d false positives, want %d and at most %d",
				c.keys, len(f.layers), wrong, c.layers, c.wrong)
		}
	}

	added.Seed(1, 1)
	for i := range f.keys {
		if !f.mayContain(added.Uint64()) {
			t.Fatalf("the key filter lacks key %d, which was added", i)
		}
	}
}

// Building the key filter adds hashes by the thousand, so the counts lie around that.
func TestKeyFilterBuiltFromRecordsContainsEveryKey(t *testing.T) {
	t.Parallel()
	for _, records := range []int{1, 999, 1000, 1001, 2500} {
		tm := newTestMachine(t)
		for i := range records {
			tm.mustApply(reserveCmd(fmt.Sprintf("order-%04d", i), "a"))
		}
		again, _, err := Open(tm.m.store.engine)
		if err != nil {
			t.Fatal(err)
		}
		f := again.Fill()
		if whole, err := f.Run(func() bool { return false }); !whole || err != nil {
			t.Fatalf("building the key filter for %d records = %t, %v; want it complete", records, whole, err)
		}
		again.Filled(f)
		if !again.HasFilter() {
			t.Fatalf("%d records: the machine has no key filter after building one", records)
		}
		for i := range records {
			if again.store.loadPacked(appendRecordID(nil, "default", fmt.Sprintf("order-%04d", i))) == nil {
				t.Fatalf("%d records: the stored key %d is not found after building the key filter", records, i)
			}
		}
	}
}
