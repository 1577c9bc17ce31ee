package fsm

import (
	"fmt"
	"sync/atomic"
)

// filter recognises most absent keys without asking the engine. Nearly every
// reserve is for a new key, and engines are slowest at finding nothing. It is a
// Bloom filter of 64-byte blocks, in layers. Each costs a cache miss and adds its errors,
// so a small one is followed by half a million keys, and then they double. The filter of
// a large state begins with one layer that lasts until it is stale.
//
// A key that it calls absent is granted. So it must know every existing record
// before it is asked (Machine.Fill), and each new record before its entry is
// answered.
type filter struct {
	layers []layer
	keys   int // keys that were added, including removed ones
}

type layer struct {
	blocks []block
	room   int // keys that still fit
}

type block [8]uint64

const (
	firstLayer = 1 << 12 // keys
	keyBits    = 12
	probes     = 7 // each uses 9 bits of the hash
)

// staleAt returns how many keys the filter of so many records may have.
func staleAt(records int64) int { return int(2*records + 1_000_000) }

// filterFor returns an empty filter for a state with so many records.
func filterFor(records int64) *filter {
	if records < 1<<20 {
		return new(filter)
	}
	const bits = 8 // twice as many at first, and a node holds two filters while it fills one
	room := staleAt(records)
	return &filter{layers: []layer{{make([]block, room/(512/bits)), room}}}
}

func (f *filter) add(hash uint64) {
	if len(f.layers) == 0 || f.layers[len(f.layers)-1].room == 0 {
		room, bits := max(1<<18<<len(f.layers), f.keys/2), keyBits
		if len(f.layers) == 0 {
			room = firstLayer
		}
		if room < 1<<20 {
			bits *= 2 // the errors of all layers add up, and small layers cost little
		}
		f.layers = append(f.layers, layer{make([]block, room*bits/512), room})
	}
	l := &f.layers[len(f.layers)-1]
	l.room--
	f.keys++
	b := l.block(hash)
	for i := range probes {
		bit := probe(hash, i)
		b[bit/64] |= 1 << (bit % 64)
	}
}

// addAll is faster than adding between other work, because the processor overlaps its cache misses.
func (f *filter) addAll(hashes []uint64) {
	for _, hash := range hashes {
		f.add(hash)
	}
}

// has reports whether hash was added. It may also return true for a hash that was
// not.
func (f *filter) has(hash uint64) bool {
	for i := len(f.layers) - 1; i >= 0; i-- {
		if f.layers[i].has(hash) {
			return true
		}
	}
	return false
}

func (l *layer) has(hash uint64) bool {
	b := l.block(hash)
	for i := range probes {
		if bit := probe(hash, i); b[bit/64]&(1<<(bit%64)) == 0 {
			return false
		}
	}
	return true
}

// probe returns the i-th bit for hash within its block.
func probe(hash uint64, i int) uint64 { return hash >> (9 * i) % 512 }

// block chooses the block by other bits of the hash than probe uses.
func (l *layer) block(hash uint64) *block {
	mixed := hash * 0x9e3779b97f4a7c15
	return &l.blocks[(mixed>>32)*uint64(len(l.blocks))>>32]
}

// Filling reads the whole state of an opened machine while the machine works. It
// fills the filter for absent keys and checks the state against its hash.
type Filling struct {
	view *View
	late []uint64 // hashes of records that were added since; guarded by the machine's lock
	made *filter
	size int64 // records in the view
	read atomic.Int64
}

// FilteringSource is a Source with filters of its own. A machine uses them until a Fill has
// made its filter, which is cheaper.
type FilteringSource interface {
	// GetUnlikely is Get for a key that is probably absent. Its result is the same.
	GetUnlikely(key, room []byte) ([]byte, bool)
}

// HasFilter reports whether the machine recognises new keys without its engine.
func (m *Machine) HasFilter() bool { return m.store.absent != nil }

// Progress returns how many records Run has read, and of how many. It needs no lock.
func (f *Filling) Progress() (read, records int64) { return f.read.Load(), f.size }

// TakeLate spares Filled the records that were added while Run worked, which may be
// millions. The caller must hold the write lock, and call add without it, before Filled.
func (f *Filling) TakeLate() (add func()) {
	late := f.late
	f.late = nil
	return func() { f.made.addAll(late) }
}

// Fill starts to read a machine. The caller must hold the machine's write lock for
// Fill, release it for Run, and hold it again for Filled.
func (m *Machine) Fill() *Filling {
	f := &Filling{view: m.View(), size: m.RecordCount()}
	m.store.filling = f
	return f
}

// Run reads the state until stop returns true. whole is false if it was stopped.
// The error is ErrDamaged: the records in the engine do not match the state hash.
func (f *Filling) Run(stop func() bool) (whole bool, err error) {
	defer f.view.Release()
	f.made = filterFor(f.size)
	var sum uint64
	var m Machine // only for its scratch buffer
	var r Record
	var hashes []uint64 // not in the filter yet
	n := 0
	f.view.state.Scan(all([]byte{kindRecord}), func(id, value []byte) bool {
		hashes = append(hashes, hashOf(id[1:]))
		ns, key := splitID(id[1:])
		unpackInto(&r, value, ns, string(key))
		sum += m.hashRecord(&r)
		n++
		f.read.Store(int64(n))
		if n%1000 != 0 {
			return true
		}
		f.made.addAll(hashes)
		hashes = hashes[:0]
		return !stop()
	})
	f.made.addAll(hashes)
	if stop() {
		return false, nil
	}
	f.view.state.Scan(all([]byte{kindFingerprint}), func(id, value []byte) bool {
		ns, text := splitID(id[1:])
		sum += m.hashFingerprint(ns, string(text), string(value))
		return true
	})
	if sum != f.view.records {
		return true, fmt.Errorf("%w: state: %d records do not add up to the hash at index %d", ErrDamaged, n, f.view.Index())
	}
	return true, nil
}

// Filled installs the new filter. The caller must hold the write lock.
func (m *Machine) Filled(f *Filling) {
	f.TakeLate()()
	m.store.absent, m.store.filling = f.made, nil
}

// FilterIsStale reports whether the machine needs a new Fill: it has no filter yet,
// or most keys in its filter were removed.
func (m *Machine) FilterIsStale() bool {
	s := m.store
	if s.absent == nil {
		return true
	}
	return s.absent.keys > staleAt(m.RecordCount())
}
