package fsm

import (
	"bytes"
	"encoding/binary"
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

// Filling builds the filter of an opened machine while the machine works, and checks the
// state against its hash. There are two ways:
//
//   - Run does both in one pass over the records. It is for a state that is not in use yet.
//   - ReadIndexes builds the filter several times sooner, and CheckRecords follows it.
type Filling struct {
	view *View
	late []uint64 // hashes of records that were added since; guarded by the machine's lock
	made *filter
	size int64 // records in the view
	read atomic.Int64

	withKept   []string // the namespaces that have kept records
	indexedIDs uint64   // the sum of the hashes that ReadIndexes has put into the filter
}

// FilteringSource is a Source with filters of its own. A machine uses them until a Fill has
// made its filter, which is cheaper.
type FilteringSource interface {
	// GetUnlikely is Get for a key that is probably absent. Its result is the same.
	GetUnlikely(key, room []byte) ([]byte, bool)
}

// HasFilter reports whether the machine recognises new keys without its engine.
func (m *Machine) HasFilter() bool { return m.store.absent != nil }

// Progress returns how many records are in the filter, and of how many. It needs no lock.
func (f *Filling) Progress() (read, records int64) { return f.read.Load(), f.size }

// TakeLate spares Filled the records that were added while the filter was built, which may be
// millions. The caller must hold the write lock, and call add without it, before Filled.
func (f *Filling) TakeLate() (add func()) {
	late := f.late
	f.late = nil
	return func() { f.made.addAll(late) }
}

// Fill starts to read a machine. The caller must hold the machine's write lock for
// Fill, release it while the filling reads, and hold it again for Filled.
func (m *Machine) Fill() *Filling {
	f := &Filling{view: m.View(), size: m.RecordCount(), withKept: m.spacesWithKept()}
	m.store.filling = f
	return f
}

// Run builds the filter from the records, until stop returns true. whole is false if it was
// stopped. The error is ErrDamaged: the records in the engine do not match the state hash.
func (f *Filling) Run(stop func() bool) (whole bool, err error) {
	defer f.view.Release()
	f.made = filterFor(f.size)
	return f.readRecords(&pass{stop: stop, take: f.add})
}

// ReadIndexes is Run without reading settled records. Each has an entry in the removal index,
// with its key and its hash, and all others are in the index of pending claims. Only kept
// records are in no index, so it reads the namespaces that have some. The hashes must add up to
// the state hash, which proves that the filter lacks no record.
//
// If it returns true and no error, the caller must call CheckRecords, before or after Filled.
func (f *Filling) ReadIndexes(stop func() bool) (whole bool, err error) {
	f.made = filterFor(f.size)
	p := &pass{stop: stop, take: f.add}
	f.view.state.Scan(all([]byte{kindRemoval}), func(place, removal []byte) bool {
		return p.count(p.idAt(place), binary.LittleEndian.Uint64(removal))
	})
	f.view.state.Scan(all([]byte{kindPending}), func(place, _ []byte) bool {
		id := p.idAt(place)
		claim, found := getRecord(f.view.state, id, true)
		if !found {
			return p.count(id, 0) // so the sum is wrong
		}
		return p.count(id, p.hashRecord(id, claim))
	})
	for _, name := range f.withKept {
		f.view.state.Scan(order{kindRecord, name}.span(), func(key, value []byte) bool {
			if !packed(value).kept() {
				return p.skip()
			}
			return p.count(key[1:], p.hashRecord(key[1:], value))
		})
	}
	whole, err = f.finish(p, "index entries")
	f.indexedIDs = p.ids
	if !whole || err != nil {
		f.view.Release()
	}
	return whole, err
}

// CheckRecords compares the records with the state hash, and their keys with those that
// ReadIndexes has found. It does not use the filter. Its results are those of Run.
func (f *Filling) CheckRecords(stop func() bool) (whole bool, err error) {
	defer f.view.Release()
	p := &pass{stop: stop, take: func([]uint64) {}}
	if whole, err = f.readRecords(p); !whole || err != nil {
		return whole, err
	}
	if p.ids != f.indexedIDs {
		return true, fmt.Errorf("%w: state: the indexes name other keys than the records at index %d", ErrDamaged, f.view.Index())
	}
	return true, nil
}

// CheckRecords compares the records with the state hash, for a machine that nobody else uses.
// It builds no filter, so its memory does not grow with the state. stop is told how many
// records were read. The results are those of Filling.Run.
func (m *Machine) CheckRecords(stop func(read int64) bool) (whole bool, err error) {
	f := &Filling{view: m.View(), size: m.RecordCount()}
	defer f.view.Release()
	p := &pass{take: func([]uint64) {}}
	p.stop = func() bool { return stop(p.records) }
	return f.readRecords(p)
}

func (f *Filling) add(hashes []uint64) {
	f.made.addAll(hashes)
	f.read.Add(int64(len(hashes)))
}

func (f *Filling) readRecords(p *pass) (whole bool, err error) {
	f.view.state.Scan(all([]byte{kindRecord}), func(key, value []byte) bool {
		return p.count(key[1:], p.hashRecord(key[1:], value))
	})
	return f.finish(p, "records")
}

// finish adds the fingerprints to a pass over what, and compares it with the state hash.
func (f *Filling) finish(p *pass, what string) (whole bool, err error) {
	if !p.flush() {
		return false, nil
	}
	f.view.state.Scan(all([]byte{kindFingerprint}), func(id, value []byte) bool {
		ns, text := splitID(id[1:])
		p.sum += p.hasher.hashFingerprint(ns, string(text), string(value))
		return true
	})
	if p.sum != f.view.records || p.records != f.size {
		return true, fmt.Errorf("%w: state: %d %s do not add up to the hash at index %d", ErrDamaged, p.records, what, f.view.Index())
	}
	return true, nil
}

// pass adds up what one reading of all records, or of their index entries, has found.
type pass struct {
	stop func() bool
	take func(hashes []uint64) // gets the hashes of all ids, a batch at a time

	records int64
	sum     uint64 // their part of the state hash
	ids     uint64 // the sum of the hashes of their ids
	skipped int
	stopped bool

	batch  []uint64
	hasher Machine // only for its scratch buffer
	record Record
	id     []byte
}

// passBatch is how many records a pass reads between two calls of stop.
const passBatch = 1000

// count adds a record with its hash, and reports whether the pass goes on.
func (p *pass) count(id []byte, hash uint64) bool {
	idHash := hashOf(id)
	p.records++
	p.sum += hash
	p.ids += idHash
	p.batch = append(p.batch, idHash)
	if len(p.batch) == passBatch {
		return p.flush()
	}
	return !p.stopped
}

// skip passes over a record that is counted elsewhere, and reports whether the pass goes on.
func (p *pass) skip() bool {
	if p.skipped++; p.skipped%passBatch == 0 {
		return p.flush()
	}
	return !p.stopped
}

// flush hands over the batch, and reports whether the pass goes on.
func (p *pass) flush() bool {
	p.take(p.batch)
	p.batch = p.batch[:0]
	p.stopped = p.stopped || p.stop()
	return !p.stopped
}

func (p *pass) hashRecord(id []byte, value packed) uint64 {
	zero := bytes.IndexByte(id, 0)
	namespace := p.record.Namespace
	if namespace != string(id[:zero]) {
		namespace = string(id[:zero])
	}
	unpackInto(&p.record, value, namespace, string(id[zero+1:]))
	return p.hasher.hashRecord(&p.record)
}

// idAt returns the id of the record at a place in a time index. It is valid until the next call.
func (p *pass) idAt(place []byte) []byte {
	moment := bytes.IndexByte(place, 0) + 1
	_, key := readMoment(place[moment:])
	p.id = append(p.id[:0], place[1:moment]...)
	p.id = append(p.id, key...)
	return p.id
}

// Filled installs the new filter. The caller must hold the write lock.
func (m *Machine) Filled(f *Filling) {
	f.TakeLate()()
	m.store.absent, m.store.filling = f.made, nil
}

// FilterIsStale reports whether the machine needs a new Fill: it has no filter yet,
// most keys in its filter were removed, or kept records have outgrown it.
func (m *Machine) FilterIsStale() bool {
	s := m.store
	if s.absent == nil {
		return true
	}
	if len(s.absent.layers) > mostLayers && len(m.spacesWithKept()) > 0 {
		return true
	}
	return s.absent.keys > staleAt(m.RecordCount())
}

// mostLayers limits the filter of a state that keeps its keys. It never stops growing, and
// removes too little to make its filter stale. A new filter has one layer for all of them.
const mostLayers = 4
