package cluster

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// busyChanges is the number of changed records a second from which a node is busy. A guarded
	// operation makes two.
	busyChanges = 100
	// busyLook is the shortest time over which they are counted.
	busyLook = 250 * time.Millisecond
)

// busyMeter tells whether callers keep a node busy.
type busyMeter struct {
	changes atomic.Uint64

	mu      sync.Mutex // guards all below
	looked  time.Time
	counted uint64 // the changes until then
	busy    bool
}

func (b *busyMeter) at(now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if passed := now.Sub(b.looked); passed >= busyLook {
		changes := b.changes.Load()
		b.busy = float64(changes-b.counted) >= busyChanges*passed.Seconds()
		b.looked, b.counted = now, changes
	}
	return b.busy
}

// Busy reports whether callers change so many records that other work must leave them time:
// backups, the filling of the filter, and duplicates of old keys.
func (n *Node) Busy() bool { return n.fsm.busy.at(time.Now()) }
