package fsm

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
)

type engineWithFilterLimit struct {
	Engine
	bytes int
}

func (e engineWithFilterLimit) MaxKeyFilterBytes() int { return e.bytes }

func bytesOfKeyFilter(f *keyBloomFilter) (n int) {
	for _, l := range f.layers {
		n += len(l.blocks) * blockBytes
	}
	return n
}

func TestAnOutgrownKeyFilterKeepsItsSizeAndEveryKey(t *testing.T) {
	t.Parallel()
	const covered = 1024
	limited := func() Engine { return engineWithFilterLimit{NewMemory(), covered} }
	tm := &testMachine{tb: t, m: New(limited()), now: t0}
	commitManyKeys(tm, 3*covered)
	check := func(how string, m *Machine) {
		t.Helper()
		if size := bytesOfKeyFilter(m.store.filter); size != covered || m.FilterIsStale() {
			t.Errorf("%s: the key filter has %d bytes, and stale = %v; want %d, and no rebuild", how, size, m.FilterIsStale(), covered)
		}
		for i := range 3 * covered {
			if !m.store.filter.mayContain(xxh64(fmt.Appendf(nil, "default\x00order-%08d", i))) {
				t.Fatalf("%s: the key filter calls the stored key %d absent", how, i)
			}
		}
	}
	check("grown", tm.m)

	for how, read := range map[string]func(*Filling, func() bool) (bool, error){"records": (*Filling).Run, "indexes": (*Filling).ReadIndexes} {
		f := tm.m.Fill()
		if whole, err := read(f, neverStop); !whole || err != nil {
			t.Fatalf("building the key filter from the %s = %v, %v", how, whole, err)
		}
		tm.m.Filled(f)
		check("built from the "+how, tm.m)
	}

	joined, err := ReadSnapshot(bytes.NewReader(snapshotOf(t, tm.m)), limited())
	if err != nil {
		t.Fatal(err)
	}
	check("from a snapshot", joined)
}

func TestAKeyFilterWithoutMemoryForItsNextLayerIsRebuiltAsOne(t *testing.T) {
	t.Parallel()
	m, random := New(engineWithFilterLimit{NewMemory(), MinKeyFilterBytes}), rand.NewPCG(1, 1)
	f := m.store.filter
	for range 10 {
		f.add(random.Uint64())
		last := &f.layers[len(f.layers)-1]
		last.freeKeys = min(last.freeKeys, 0)
	}
	if size := bytesOfKeyFilter(f); size > MinKeyFilterBytes || !m.FilterIsStale() {
		t.Errorf("an overfull key filter has %d bytes in %d layers, and stale = %v; want at most %d, and a rebuild",
			size, len(f.layers), m.FilterIsStale(), MinKeyFilterBytes)
	}
}
