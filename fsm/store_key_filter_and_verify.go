package fsm

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"sync/atomic"
)

// keyBloomFilter recognises most absent keys without asking the engine. Nearly every
// reserve is for a new key, and engines are slowest at finding nothing. It is a
// Bloom filter of 64-byte blocks, in layers. Each costs a cache miss and adds its errors,
// so a small one is followed by half a million keys, and then they double. The filter of
// a large state begins with one layer that lasts until it is stale.
//
// A key that it calls absent is granted. So it must know every existing record before it is
// asked (Machine.Fill), and each new record before the results of its entry are returned.
// So a filter that may not grow puts further keys into its last layer. It then recognises ever
// fewer absent keys, and the engine is asked for the others.
type keyBloomFilter struct {
	layers     []keyFilterLayer
	keys       int // keys that were added, including removed ones
	spareBytes int // what further layers may take
}

type keyFilterLayer struct {
	blocks   []keyFilterBlock
	freeKeys int // keys that still fit; negative once the layer is overfull
}

type keyFilterBlock [8]uint64

const (
	firstLayerKeys = 1 << 12 // keys
	keyBits        = 12
	bitsSetPerKey  = 7 // each uses 9 bits of the hash
	blockBytes     = 64

	// MinKeyFilterBytes holds the layers of a filter that begins small, until it has a million keys.
	MinKeyFilterBytes = 4 << 20
)

// keyFilterCapacity returns how many keys the filter of so many records may have.
func keyFilterCapacity(records int64) int { return int(2*records + 1_000_000) }

// newKeyFilter returns an empty filter for the state in e, which has so many records.
func newKeyFilter(e Engine, records int64) *keyBloomFilter {
	f := &keyBloomFilter{spareBytes: math.MaxInt}
	if limited, ok := e.(KeyFilterLimiter); ok {
		f.spareBytes = limited.MaxKeyFilterBytes()
	}
	if records >= 1<<20 || f.spareBytes < MinKeyFilterBytes {
		const bits = 8 // twice as many at first, and a node holds two filters while it fills one
		f.addLayer(min(keyFilterCapacity(records), f.spareBytes), bits)
	}
	return f
}

func (f *keyBloomFilter) addLayer(keys, bitsPerKey int) {
	blocks := keys * bitsPerKey / 8 / blockBytes
	f.layers = append(f.layers, keyFilterLayer{make([]keyFilterBlock, blocks), keys})
	f.spareBytes -= blocks * blockBytes
}

// wastesMemory reports whether the filter is overfull, although one layer in all its memory would hold more keys.
func (f *keyBloomFilter) wastesMemory() bool {
	layers := len(f.layers)
	return layers > 0 && f.layers[layers-1].freeKeys < 0 && (layers > 1 || f.spareBytes >= blockBytes)
}

func (f *keyBloomFilter) add(hash uint64) {
	if len(f.layers) == 0 || f.layers[len(f.layers)-1].freeKeys == 0 {
		capacity, bits := max(1<<18<<len(f.layers), f.keys/2), keyBits
		if len(f.layers) == 0 {
			capacity = firstLayerKeys
		}
		if capacity < 1<<20 {
			bits *= 2 // the errors of all layers add up, and small layers cost little
		}
		if capacity*bits/8 <= f.spareBytes {
			f.addLayer(capacity, bits)
		}
	}
	l := &f.layers[len(f.layers)-1]
	l.freeKeys--
	f.keys++
	b := l.blockForHash(hash)
	for i := range bitsSetPerKey {
		bit := filterBitForHash(hash, i)
		b[bit/64] |= 1 << (bit % 64)
	}
}

// addAll is faster than adding between other work, because the processor overlaps its cache misses.
func (f *keyBloomFilter) addAll(hashes []uint64) {
	for _, hash := range hashes {
		f.add(hash)
	}
}

// mayContain reports whether hash was added. It may also return true for a hash that was
// not.
func (f *keyBloomFilter) mayContain(hash uint64) bool {
	for i := len(f.layers) - 1; i >= 0; i-- {
		if f.layers[i].mayContain(hash) {
			return true
		}
	}
	return false
}

func (l *keyFilterLayer) mayContain(hash uint64) bool {
	b := l.blockForHash(hash)
	for i := range bitsSetPerKey {
		if bit := filterBitForHash(hash, i); b[bit/64]&(1<<(bit%64)) == 0 {
			return false
		}
	}
	return true
}

// filterBitForHash returns the i-th bit for hash within its block.
func filterBitForHash(hash uint64, i int) uint64 { return hash >> (9 * i) % 512 }

// blockForHash chooses the block by other bits of the hash than filterBitForHash uses.
func (l *keyFilterLayer) blockForHash(hash uint64) *keyFilterBlock {
	mixed := hash * 0x9e3779b97f4a7c15
	return &l.blocks[(mixed>>32)*uint64(len(l.blocks))>>32]
}

// Filling builds the filter of an opened machine while the machine works, and checks the
// state against its hash. There are two ways:
//
//   - Run does both in one pass over the records. It is for a state that is not in use yet.
//   - ReadIndexes builds the filter several times sooner, and CheckRecords follows it.
type Filling struct {
	view   *View
	engine Engine
	late   []uint64 // hashes of records that were added since; guarded by the machine's lock
	filter *keyBloomFilter
	size   int64 // records in the view
	read   atomic.Int64

	withKept   []string // the namespaces that have kept records
	indexedIDs uint64   // the sum of the hashes that ReadIndexes has put into the filter
}

// FilteringSource is a Source with filters of its own. A machine uses them until a Fill has
// made its filter, which is cheaper.
type FilteringSource interface {
	// GetUnlikely is Get for a key that is probably absent. Its result is the same.
	GetUnlikely(key, buf []byte) ([]byte, bool)
}

// KeyFilterLimiter is an Engine whose node has only so much memory for a key filter. One byte covers one key.
type KeyFilterLimiter interface {
	MaxKeyFilterBytes() int
}

// HasFilter reports whether the machine recognises new keys without its engine.
func (m *Machine) HasFilter() bool { return m.store.filter != nil }

// Progress returns how many records are in the filter, and of how many. It needs no lock.
func (f *Filling) Progress() (read, records int64) { return f.read.Load(), f.size }

// TakeLate takes the records that were added while the filter was built. They may be millions,
// so Filled should not add them under the lock. The caller must hold the write lock, and call
// add without it, before Filled.
func (f *Filling) TakeLate() (add func()) {
	late := f.late
	f.late = nil
	return func() { f.filter.addAll(late) }
}

// Fill starts to read a machine. The caller must hold the machine's write lock for Fill, release
// it while the filter is built, and hold it again for Filled.
func (m *Machine) Fill() *Filling {
	f := &Filling{view: m.View(), engine: m.store.engine, size: m.RecordCount(), withKept: m.namespacesWithKeptForeverRecords()}
	m.store.filterBuild = f
	return f
}

// Run builds the filter from the records, until stop returns true. whole is false if it was
// stopped. The error is ErrDamaged: the records in the engine do not match the state hash.
func (f *Filling) Run(stop func() bool) (whole bool, err error) {
	defer f.view.Release()
	f.filter = newKeyFilter(f.engine, f.size)
	return f.scanAndVerifyRecords(&recordHashVerifier{stop: stop, onBatch: f.addKeyHashes})
}

// ReadIndexes is Run without reading settled records. Each has an entry in the removal index,
// with its key and its hash, and all others are in the index of pending claims. Only kept
// records are in no index, so it reads the namespaces that have some. The hashes must add up to
// the state hash, which proves that the filter lacks no record.
//
// If it returns true and no error, the caller must call CheckRecords, before or after Filled.
func (f *Filling) ReadIndexes(stop func() bool) (whole bool, err error) {
	f.filter = newKeyFilter(f.engine, f.size)
	verifier := &recordHashVerifier{stop: stop, onBatch: f.addKeyHashes}
	f.view.state.Scan(prefixSpan([]byte{kindRemoval}), func(indexKey, removal []byte) bool {
		return verifier.addRecord(verifier.recordIDFromIndexKey(indexKey), binary.LittleEndian.Uint64(removal))
	})

	f.view.state.Scan(prefixSpan([]byte{kindPending}), func(indexKey, _ []byte) bool {
		id := verifier.recordIDFromIndexKey(indexKey)
		claim, found := getPackedRecord(f.view.state, id, true)
		if !found {
			return verifier.addRecord(id, 0) // so the sum is wrong
		}
		return verifier.addRecord(id, verifier.hashRecord(id, claim))
	})

	for _, name := range f.withKept {
		f.view.state.Scan(timeIndexID{kindRecord, name}.span(), func(key, value []byte) bool {
			if !packedRecord(value).isKeptForever() {
				return verifier.skipRecord()
			}
			return verifier.addRecord(key[1:], verifier.hashRecord(key[1:], value))
		})
	}

	whole, err = f.verifyStateHash(verifier, "index entries")
	f.indexedIDs = verifier.ids
	if !whole || err != nil {
		f.view.Release()
	}
	return whole, err
}

// CheckRecords compares the records with the state hash, and their keys with those that
// ReadIndexes has found. It does not use the filter. Its results are those of Run.
func (f *Filling) CheckRecords(stop func() bool) (whole bool, err error) {
	defer f.view.Release()
	p := &recordHashVerifier{stop: stop, onBatch: func([]uint64) {}}
	if whole, err = f.scanAndVerifyRecords(p); !whole || err != nil {
		return whole, err
	}
	if p.ids != f.indexedIDs {
		return true, fmt.Errorf("%w: state: the indexes name other keys than the records at index %d", ErrDamaged, f.view.Index())
	}
	return true, nil
}

// CheckRecords compares the records with the state hash, for a machine that nobody else uses. It
// builds no filter, so its memory does not grow with the state. stop gets how many records were
// read. The results are those of Filling.Run.
func (m *Machine) CheckRecords(stop func(read int64) bool) (whole bool, err error) {
	f := &Filling{view: m.View(), size: m.RecordCount()}
	defer f.view.Release()
	p := &recordHashVerifier{onBatch: func([]uint64) {}}
	p.stop = func() bool { return stop(p.records) }
	return f.scanAndVerifyRecords(p)
}

func (f *Filling) addKeyHashes(hashes []uint64) {
	f.filter.addAll(hashes)
	f.read.Add(int64(len(hashes)))
}

func (f *Filling) scanAndVerifyRecords(p *recordHashVerifier) (whole bool, err error) {
	f.view.state.Scan(prefixSpan([]byte{kindRecord}), func(key, value []byte) bool {
		return p.addRecord(key[1:], p.hashRecord(key[1:], value))
	})
	return f.verifyStateHash(p, "records")
}

// verifyStateHash adds the fingerprints to what p has read, and compares the sum with the state
// hash. what names the things that were read, for the error.
func (f *Filling) verifyStateHash(p *recordHashVerifier, what string) (whole bool, err error) {
	if !p.handOverIDHashes() {
		return false, nil
	}
	f.view.state.Scan(prefixSpan([]byte{kindFingerprint}), func(id, value []byte) bool {
		ns, text := splitRecordID(id[1:])
		p.sum += p.hasher.hashFingerprint(ns, string(text), string(value))
		return true
	})
	if p.sum != f.view.records || p.records != f.size {
		return true, fmt.Errorf("%w: state: %d %s do not add up to the hash at index %d",
			ErrDamaged, p.records, what, f.view.Index())
	}
	return true, nil
}

// recordHashVerifier adds up the hashes in one pass over all records, or over their index entries,
// so that they can be compared with the state hash.
type recordHashVerifier struct {
	stop    func() bool
	onBatch func(hashes []uint64) // gets the hashes of all ids, a batch at a time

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

// verifyBatch is how many records a pass reads between two calls of stop.
const verifyBatch = 1000

// addRecord adds a record with its hash, and reports whether the pass goes on.
func (v *recordHashVerifier) addRecord(id []byte, hash uint64) bool {
	idHash := xxh64(id)
	v.records++
	v.sum += hash
	v.ids += idHash
	v.batch = append(v.batch, idHash)
	if len(v.batch) == verifyBatch {
		return v.handOverIDHashes()
	}
	return !v.stopped
}

// skipRecord passes over a record that is counted elsewhere, and reports whether the pass goes on.
func (v *recordHashVerifier) skipRecord() bool {
	if v.skipped++; v.skipped%verifyBatch == 0 {
		return v.handOverIDHashes()
	}
	return !v.stopped
}

// handOverIDHashes hands over the batch, and reports whether the pass goes on.
func (v *recordHashVerifier) handOverIDHashes() bool {
	v.onBatch(v.batch)
	v.batch = v.batch[:0]
	v.stopped = v.stopped || v.stop()
	return !v.stopped
}

func (v *recordHashVerifier) hashRecord(id []byte, value packedRecord) uint64 {
	zero := bytes.IndexByte(id, 0)
	namespace := v.record.Namespace
	if namespace != string(id[:zero]) {
		namespace = string(id[:zero])
	}
	unpackRecordInto(&v.record, value, namespace, string(id[zero+1:]))
	return v.hasher.hashRecord(&v.record)
}

// recordIDFromIndexKey returns the id of the record that a key of a time index refers to. It is
// valid until the next call.
func (v *recordHashVerifier) recordIDFromIndexKey(indexKey []byte) []byte {
	moment := bytes.IndexByte(indexKey, 0) + 1
	_, key := readBigEndianInt(indexKey[moment:])
	v.id = append(v.id[:0], indexKey[1:moment]...)
	v.id = append(v.id, key...)
	return v.id
}

// Filled installs the new filter. The caller must hold the write lock.
func (m *Machine) Filled(f *Filling) {
	f.TakeLate()()
	m.store.filter, m.store.filterBuild = f.filter, nil
}

// FilterIsStale reports whether the machine needs a new Fill: it has no filter yet,
// most keys in its filter were removed, or records have outgrown it and a new one would be better.
func (m *Machine) FilterIsStale() bool {
	s := m.store
	if s.filter == nil || s.filter.wastesMemory() {
		return true
	}
	if len(s.filter.layers) > maxFilterLayers && len(m.namespacesWithKeptForeverRecords()) > 0 {
		return true
	}
	return s.filter.keys > keyFilterCapacity(m.RecordCount())
}

// maxFilterLayers limits the filter of a state that keeps its keys. It never stops growing, and
// removes too little to make its filter stale. A new filter has one layer for all of them.
const maxFilterLayers = 4
