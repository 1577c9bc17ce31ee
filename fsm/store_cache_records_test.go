package fsm

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
)

// The cache may forget, but what it returns is the last that was put, and stays so for
// whoever holds it.
func TestRecordCacheNeverReturnsAnOlderRecord(t *testing.T) {
	for _, dropped := range []uint32{0, 1<<31 - 20, math.MaxUint32 - 20} {
		random := rand.New(rand.NewPCG(1, uint64(dropped)))
		c := newRecordCache()
		c.maxBytes, c.dropped = 16*cacheSegmentBytes, dropped
		latest := map[string][]byte{}
		var held, was []byte
		hits := 0

		for step := range 40_000 {
			id := fmt.Appendf(nil, "ns\x00%d", random.IntN(3000))
			switch n := random.IntN(1000); {
			case n < 100:
				c.drop(id)
				delete(latest, string(id))
			case n < 500:
				record, response := fmt.Appendf(nil, "%s at %d", id, step), make([]byte, random.IntN(300))
				if n == 100 {
					response = make([]byte, 3*cacheSegmentBytes)
				}
				c.put(id, record, response)
				latest[string(id)] = append(record, response...)
			default:
				got, ok := c.get(id)
				if want := latest[string(id)]; ok && (want == nil || !bytes.Equal(got, want)) {
					t.Fatalf("step %d: cached record = %.40q, want the last one put, %.40q", step, got, want)
				}
				if ok {
					if hits++; hits%1000 == 1 {
						held, was = got, bytes.Clone(got)
					}
					_ = append(got, "must not reach the next record"...)
				}
			}

			if !bytes.Equal(held, was) || c.bytes > c.maxBytes {
				t.Fatalf("step %d: a returned record has changed, or the cache has %d bytes of at most %d",
					step, c.bytes, c.maxBytes)
			}
		}

		if hits < 5000 || c.dropped-dropped < 40 {
			t.Errorf("only %d cache hits and %d dropped segments, want at least 5000 and 40", hits, c.dropped-dropped)
		}
	}
}

func TestRecordCacheKeepsARecordThatIsInUse(t *testing.T) {
	c := newRecordCache()
	c.maxBytes = 16 * cacheSegmentBytes
	c.put([]byte("first"), make([]byte, cacheSegmentBytes), nil) // the index grows, and forgets
	c.put([]byte("hot"), packedRecord("record"), nil)
	c.put([]byte("cold"), packedRecord("record"), nil)
	for i := range 100 {
		c.put(fmt.Append(nil, i), make([]byte, cacheSegmentBytes/2), nil)
		if _, ok := c.get([]byte("hot")); !ok {
			t.Fatalf("the cache has evicted a record that is in use, after %d other records", i)
		}
	}
	if _, ok := c.get([]byte("cold")); ok {
		t.Error("a record that nobody has read is still there")
	}
}
