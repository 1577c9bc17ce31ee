package cluster

import (
	"maps"
	"slices"
	"sync"
	"time"
)

// formerLeaderFor limits how often avoid-leading can give leadership to a voter that fails whenever it leads.
const formerLeaderFor = 10 * time.Minute

// formerLeaders remembers which nodes have lately lost leadership, or were given it. Pongs pass that on, because
// a node may have restarted since, or never have heard from a leader that failed at once. The zero value is ready for use.
type formerLeaders struct {
	mu    sync.Mutex
	since map[string]time.Time
}

func (f *formerLeaders) add(id string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.since == nil {
		f.since = map[string]time.Time{}
	}
	f.since[id] = time.Now()
}

// ids returns the nodes that were added in the last formerLeaderFor.
func (f *formerLeaders) ids() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.since, func(_ string, at time.Time) bool { return time.Since(at) > formerLeaderFor })
	return slices.Collect(maps.Keys(f.since))
}
