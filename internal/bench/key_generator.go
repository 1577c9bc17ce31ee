package bench

import (
	"crypto/rand"
	"encoding/hex"
)

// keyLength is the length of every key. A UUID with a prefix is about as long.
const keyLength = 40

// benchKey is a key as it is in a request.
type benchKey [keyLength]byte

// keyGenerator makes keys that no other run makes: bench-, 16 hex digits, and the name
// of the run. The digits are spread over the whole range, like those of random
// keys, so that keys do not arrive in order.
type keyGenerator struct{ run [keyLength - 23]byte }

func newKeyGenerator() *keyGenerator {
	s := &keyGenerator{}
	copy(s.run[:], rand.Text())
	return s
}

// writeKey writes key number n of a client to k.
func (g *keyGenerator) writeKey(k *benchKey, client int, n uint64) {
	copy(k[:], "bench-")
	// Each step of splitmix64 is reversible, so different numbers stay different.
	x := uint64(client)<<40 | n&(1<<40-1)
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	x ^= x >> 31
	var raw [8]byte
	for i := range raw {
		raw[i] = byte(x >> (56 - 8*i))
	}
	hex.Encode(k[6:22], raw[:])
	k[22] = '-'
	copy(k[23:], g.run[:])
}
