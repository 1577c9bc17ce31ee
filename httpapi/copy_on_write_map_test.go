package httpapi

import "testing"

// TestCopyOnWriteMap_IsBounded: the cache is limited, whatever callers send.
func TestCopyOnWriteMap_IsBounded(t *testing.T) {
	t.Parallel()
	var s copyOnWriteMap[int, int]
	for i := range 2 * maxCopyOnWriteEntries {
		s.put(i, -i)
	}
	for i := range 2 * maxCopyOnWriteEntries {
		if v, ok := s.get(i); ok != (i < maxCopyOnWriteEntries) || ok && v != -i {
			t.Fatalf("get(%d) = %d, %v, want the negated key for the first %d keys and no others",
				i, v, ok, maxCopyOnWriteEntries)
		}
	}
}
