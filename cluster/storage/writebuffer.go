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

// writeBuffer collects the changes of many whole entries, and keeps the last for each
// key. Most claims are settled within milliseconds, and then pebble never sees the
// pending record or its places in the indexes. Nothing becomes less durable: only a
// flush puts the state on the disk.
//
// Get looks into the buffer. Whatever else uses pebble must drain it first.
type writeBuffer struct {
	places  map[uint64]int // in changes, by the hash of the key, or by the next free number
	changes []buffered
	arena   []byte // all keys and values
	order   []*buffered
}

type buffered struct {
	fsm.Change
	created bool // pebble does not have the key
}

var bufferSeed = maphash.MakeSeed()

// find returns the change of key, or nil and where in places it belongs.
func (w *writeBuffer) find(key []byte) (*buffered, uint64) {
	for hash := maphash.Bytes(bufferSeed, key); ; hash++ {
		i, ok := w.places[hash]
		if !ok {
			return nil, hash
		}
		if bytes.Equal(w.changes[i].Key, key) {
			return &w.changes[i], hash
		}
	}
}

func (w *writeBuffer) put(c fsm.Change) {
	earlier, hash := w.find(c.Key)
	if earlier != nil {
		earlier.Value = w.copyOf(c.Value)
		return
	}
	w.places[hash] = len(w.changes)
	w.changes = append(w.changes, buffered{fsm.Change{Key: w.copyOf(c.Key), Value: w.copyOf(c.Value)}, c.Creates()})
}

func (w *writeBuffer) copyOf(b []byte) []byte {
	if b == nil {
		return nil
	}
	w.arena = append(w.arena, b...)
	return w.arena[len(w.arena)-len(b):]
}

// moveTo empties the buffer into b in the order of the keys, which pebble inserts fastest.
func (w *writeBuffer) moveTo(b *pebble.Batch) (err error) {
	for i := range w.changes {
		if c := &w.changes[i]; c.Value != nil || !c.created {
			w.order = append(w.order, c)
		}
	}
	slices.SortFunc(w.order, func(a, b *buffered) int { return bytes.Compare(a.Key, b.Key) })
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
	clear(w.places)
	clear(w.changes)
	clear(w.order)
	w.changes, w.arena, w.order = w.changes[:0], w.arena[:0], w.order[:0]
	return nil
}
