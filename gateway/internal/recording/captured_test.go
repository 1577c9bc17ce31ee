package recording

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

func TestACapturedBodyHoldsLittleMoreThanItsBytes(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(3, 4))
	whole := make([]byte, 300_000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(whole)
	for _, expected := range []int64{-1, 10, int64(len(whole))} {
		var body capturedBody
		for rest := whole; len(rest) > 0; {
			n := min(len(rest), random.IntN(5000))
			body.add(rest[:n], expected)
			rest = rest[n:]
		}

		held := cap(body.last)
		for _, block := range body.full {
			held += cap(block)
		}
		if held > len(whole)+maxBodyBlock || expected == int64(len(whole)) && body.full != nil || !bytes.Equal(body.bytes(), whole) {
			t.Errorf("announced with %d bytes: holds %d for %d, or has changed them", expected, held, len(whole))
		}
	}
}
