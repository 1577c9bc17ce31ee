package storage

import (
	"bytes"
	"hash/maphash"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/onced/onced/fsm"
)

// bufferBytes is how much a state collects before pebble gets it.
const bufferBytes = 1 << 20

// writeBuffer collects the changes of many whole entries, and keeps the last for each key. Most claims
// are settled within milliseconds, and then pebble never sees the pending record or its entries in the
// indexes. Nothing becomes less durable: only a flush puts the state on the disk.
//
// Get looks into the buffer. Whatever else uses pebble must call commitWriteBuffer first.
type writeBuffer struct {
	slots   []writeBufferSlot // a hash table of changes, at most half full; unlike a map, it stays in the processor's cache
	changes []bufferedChange
	arena   []byte // all keys and values
	order   []*bufferedChange
}

type bufferedChange struct {
	fsm.Change
	created bool // pebble does not have the key
}

var bufferSeed = maphash.MakeSeed()

// writeBufferSlot says where the change of a key is.
type writeBufferSlot struct {
	hash   uint32
	number uint32 // its index in changes, plus 1; 0: the slot is free
}

// minHashSlots is the size of an empty table, a power of two.
const minHashSlots = 1 << 10

// find returns the change of key, or nil.
func (w *writeBuffer) find(key []byte) *bufferedChange {
	if len(w.changes) == 0 {
		return nil
	}
	if p := w.findSlot(key, hashKey(key)); p.number != 0 {
		return &w.changes[p.number-1]
	}
	return nil
}

func hashKey(key []byte) uint32 { return uint32(maphash.Bytes(bufferSeed, key)) }

// findSlot returns the slot of key, or the free one where it belongs.
func (w *writeBuffer) findSlot(key []byte, hash uint32) *writeBufferSlot {
	for i := hash; ; i++ {
		p := &w.slots[i&uint32(len(w.slots)-1)]
		if p.number == 0 || p.hash == hash && bytes.Equal(w.changes[p.number-1].Key, key) {
			return p
		}
	}
}

func (w *writeBuffer) put(c fsm.Change) {
	if 2*len(w.changes) >= len(w.slots) {
		w.growHashTable()
	}
	hash := hashKey(c.Key)
	p := w.findSlot(c.Key, hash)
	if p.number != 0 {
		w.changes[p.number-1].Value = w.copyToArena(c.Value)
		return
	}
	w.changes = append(w.changes, bufferedChange{
		fsm.Change{Key: w.copyToArena(c.Key), Value: w.copyToArena(c.Value)},
		c.Creates(),
	})
	*p = writeBufferSlot{hash, uint32(len(w.changes))}
}

func (w *writeBuffer) growHashTable() {
	old := w.slots
	w.slots = make([]writeBufferSlot, max(2*len(old), minHashSlots))
	for _, p := range old {
		if p.number != 0 {
			*w.findSlot(w.changes[p.number-1].Key, p.hash) = p
		}
	}
}

func (w *writeBuffer) copyToArena(b []byte) []byte {
	if b == nil {
		return nil
	}
	w.arena = append(w.arena, b...)
	return w.arena[len(w.arena)-len(b):]
}

// moveToBatch empties the buffer into b in the order of the keys, which pebble inserts fastest.
func (w *writeBuffer) moveToBatch(b *pebble.Batch) (err error) {
	for i := range w.changes {
		if c := &w.changes[i]; c.Value != nil || !c.created {
			w.order = append(w.order, c)
		}
	}
	slices.SortFunc(w.order, func(a, b *bufferedChange) int { return bytes.Compare(a.Key, b.Key) })
	for _, c := range w.order {
		if c.Value == nil {
			err = b.Delete(c.Key, nil)
		} else {
			err = b.Set(c.Key, c.Value, nil)
		}
		if err != nil {
			return err
		}
	}
	clear(w.slots)
	clear(w.changes)
	clear(w.order)
	w.changes, w.arena, w.order = w.changes[:0], w.arena[:0], w.order[:0]
	return nil
}
