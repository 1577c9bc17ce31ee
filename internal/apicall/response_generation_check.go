package apicall

import (
	"fmt"
	"net/http"
	"strconv"
	"sync/atomic"
)

// clusterGenerationTracker holds the highest generation that a response has named. It rises when the cluster
// is restored or recovered. A node that was left behind by that still responds, and
// would grant keys that the cluster grants too.
type clusterGenerationTracker struct{ highest atomic.Uint64 }

// rejectOlderGeneration refuses the response of a node that was left behind. A response without the node's
// name, such as a proxy's, is ignored.
func (g *clusterGenerationTracker) rejectOlderGeneration(base string, h http.Header) error {
	if h.Get("Onced-Node") == "" {
		return nil
	}
	reported, _ := strconv.ParseUint(h.Get("Onced-Generation"), 10, 64) // 0: none
	for {
		highest := g.highest.Load()
		if reported < highest {
			return fmt.Errorf(
				"%s was left behind when the cluster was restored (generation %d, the cluster is at %d): "+
					"its responses are discarded; stop it, and remove it from the endpoints",
				base, reported, highest)
		}
		if reported == highest || g.highest.CompareAndSwap(highest, reported) {
			return nil
		}
	}
}

// Generation returns the highest generation that a response has named.
func (c *Caller) Generation() uint64 { return c.generation.highest.Load() }
