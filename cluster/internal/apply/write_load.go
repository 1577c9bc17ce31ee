package apply

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// busyChangesPerSecond is the number of changed records a second from which a node is busy. A guarded
	// operation makes two.
	busyChangesPerSecond = 100
	// busyWindow is the shortest time over which they are counted.
	busyWindow = 250 * time.Millisecond
)

// writeLoadMeter measures whether callers keep a node busy.
type writeLoadMeter struct {
	changes atomic.Uint64

	mu        sync.Mutex // guards all below
	checkedAt time.Time
	counted   uint64 // the changes until then
	busy      bool
}

func (m *writeLoadMeter) isWriteRateHigh(now time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if passed := now.Sub(m.checkedAt); passed >= busyWindow {
		changes := m.changes.Load()
		m.busy = float64(changes-m.counted) >= busyChangesPerSecond*passed.Seconds()
		m.checkedAt, m.counted = now, changes
	}
	return m.busy
}
