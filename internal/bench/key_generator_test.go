package bench

import "testing"

func TestGeneratedKeysAreUnique(t *testing.T) {
	t.Parallel()
	seen := map[benchKey]bool{}
	generators := []*keyGenerator{newKeyGenerator(), newKeyGenerator()}
	for _, s := range generators {
		for client := range 10 {
			for n := range uint64(1000) {
				var k benchKey
				s.writeKey(&k, client, n)
				if seen[k] {
					t.Fatalf("the key %s was generated twice", k)
				}
				seen[k] = true
			}
		}
	}
}
