package apicall

import (
	"fmt"
	"net/http"
	"strconv"
	"sync/atomic"
)

// generation is the highest generation that an answer has named. It rises when the cluster
// is restored or recovered. A node that was left behind by that still answers, and
// would grant keys that the cluster grants too.
type generation struct{ highest atomic.Uint64 }

// hear refuses the answer of a node that was left behind. An answer without the node's
// name, such as a proxy's, is ignored.
func (g *generation) hear(base string, h http.Header) error {
	if h.Get("Onced-Node") == "" {
		return nil
	}
	told, _ := strconv.ParseUint(h.Get("Onced-Generation"), 10, 64) // 0: none
	for {
		highest := g.highest.Load()
		if told < highest {
			return fmt.Errorf("%s was left behind when the cluster was restored (generation %d, the cluster is at %d): its responses are discarded; stop it, and remove it from the endpoints",
				base, told, highest)
		}
		if told == highest || g.highest.CompareAndSwap(highest, told) {
			return nil
		}
	}
}

// Generation returns the highest generation that an answer has named.
func (s *Caller) Generation() uint64 { return s.generation.highest.Load() }
