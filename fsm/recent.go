package fsm

import (
	"encoding/binary"
	"sync"
)

// recent caches the records that were written or read last, packed and with their
// responses. Most duplicates arrive soon, and a commit follows its reserve.
//
// Records are appended to segments, and the oldest segment is dropped. So the garbage
// collector has no pointers to follow. Each id has one slot in the index, which it may
// share with others. Every put and drop overwrites that slot: the cache may forget a
// record, but cannot return an older version.
type recent struct {
	mu       sync.Mutex // shared by concurrent readers
	index    []location // by the hash of the id; its length is a power of two
	segments [][]byte   // oldest first; written bytes never change
	dropped  uint32     // how many segments came before them, modulo 2^32
	bytes    int        // capacity of the segments
	most     int        // limit for bytes
}

// location is where a record is in the cache.
type location struct {
	segment uint32 // counts the dropped ones too
	start   uint32 // its offset plus 1; 0: no record
}

const (
	recentBytes   = 64 << 20
	recentSegment = 64 << 10
	// The index has its full size once a second segment is needed, so that a small
	// machine stays small.
	fewSlots, allSlots = 1 << 10, 1 << 19
)

func newRecent() *recent { return &recent{index: make([]location, fewSlots), most: recentBytes} }

func (c *recent) slot(id []byte) *location { return &c.index[hashOf(id)&uint64(len(c.index)-1)] }

// get returns a record, which the caller must not change.
func (c *recent) get(id []byte) (packed, bool) {
	b, _, ok := c.lookup(id)
	return b, ok
}

// lookup is get, and also reports whether a response follows the record.
func (c *recent) lookup(id []byte) (b packed, whole, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	at := *c.slot(id)
	n := at.segment - c.dropped
	if at.start == 0 || n >= uint32(len(c.segments)) {
		return nil, false, false
	}
	d := unpacker{c.segments[n][at.start-1:]}
	if string(d.take(int(d.uint()))) != string(id) {
		return nil, false, false
	}
	record, response := int(d.uint()), int(d.uint())
	b = d.take(record + response)
	if c.bytes > c.most/2 && int(n) < len(c.segments)/4 { // a record that is in use stays
		c.add(id, b[:record], b[record:])
	}
	return b[:len(b):len(b)], response > 0, true
}

// put stores a copy of a record, followed by its response.
func (c *recent) put(id []byte, record packed, response []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.add(id, record, response)
}

func (c *recent) add(id []byte, record packed, response []byte) {
	size := 3*binary.MaxVarintLen32 + len(id) + len(record) + len(response)
	last := len(c.segments) - 1
	if last < 0 || cap(c.segments[last])-len(c.segments[last]) < size {
		c.grow(size)
		last = len(c.segments) - 1
	}
	b := c.segments[last]
	*c.slot(id) = location{c.dropped + uint32(last), uint32(len(b)) + 1}
	b = append(binary.AppendUvarint(b, uint64(len(id))), id...)
	b = binary.AppendUvarint(b, uint64(len(record)))
	b = append(binary.AppendUvarint(b, uint64(len(response))), record...)
	c.segments[last] = append(b, response...)
}

// grow starts a segment with room for size bytes, and drops old ones to stay within the
// limit.
func (c *recent) grow(size int) {
	if len(c.segments) > 0 && len(c.index) < allSlots {
		c.index = make([]location, allSlots)
	}
	size = max(size, recentSegment)
	for len(c.segments) > 0 && c.bytes+size > c.most {
		c.bytes -= cap(c.segments[0])
		c.segments[0] = nil
		c.segments = c.segments[1:]
		if c.dropped++; c.dropped%(1<<31) == 0 {
			clear(c.index) // before the numbers of segments are used again
		}
	}
	c.segments = append(c.segments, make([]byte, 0, size))
	c.bytes += size
}

func (c *recent) drop(id []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	*c.slot(id) = location{}
}
