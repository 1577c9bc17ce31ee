package gateway

import (
	"crypto/sha256"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// The responses of whoami expire, and their number is limited.
func TestTTLCacheExpiresEntriesAndBoundsItsSize(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := ttlCache[string]{ttl: whoamiCacheTTL, generationSize: 100}
		token := sha256.Sum256([]byte("token"))
		m.put(token, "alice")
		time.Sleep(whoamiCacheTTL) // time of the synctest bubble: the test does not wait
		if who, ok := m.get(token); !ok || who != "alice" {
			t.Errorf("get = %q, %v after exactly the ttl of %s, want alice, true", who, ok, whoamiCacheTTL)
		}
		time.Sleep(time.Nanosecond)
		if _, ok := m.get(token); ok {
			t.Errorf("the entry is still cached after its ttl of %s", whoamiCacheTTL)
		}
		for n := range 1000 {
			m.put(sha256.Sum256(fmt.Append(nil, n)), "bob")
		}
		if n := len(m.current) + len(m.previous); n > 200 {
			t.Errorf("the cache has %d entries, want at most two generations of 100", n)
		}
	})
}
