package storage

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	paceStep    = 300 * time.Microsecond // work between two rests
	paceRests   = 6                      // a rest, as a multiple of the work before it
	paceLongest = 10 * time.Millisecond
	paceLook    = 100 * time.Millisecond // how often the backlog is looked at
)

// pacer spreads flushes and compactions over time. All nodes have the same data, so they
// all write tables at the same moment, and at full speed no majority would be free for
// calls. There are no rests while somebody waits for the work, or while it piles up.
type pacer struct {
	db      atomic.Pointer[pebble.DB] // nil until it is open
	waiting atomic.Int32

	mu     sync.Mutex // guards the two below
	looked time.Time
	behind bool
}

// hurry ends the rests until done is called.
func (p *pacer) hurry() (done func()) {
	p.waiting.Add(1)
	return func() { p.waiting.Add(-1) }
}

// restAfter returns how long to rest after some work.
func (p *pacer) restAfter(work time.Duration) time.Duration {
	db := p.db.Load()
	if db == nil || p.waiting.Load() > 0 {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.looked) >= paceLook {
		p.looked, p.behind = time.Now(), pilesUp(db.Metrics())
	}
	if p.behind {
		return 0
	}
	return min(paceRests*work, paceLongest)
}

// pilesUp reports whether a second memtable waits for its flush, or a level has far more
// than the size at which its compaction starts.
func pilesUp(m *pebble.Metrics) bool {
	for _, level := range m.Levels[:len(m.Levels)-1] {
		if level.FillFactor >= 2 {
			return true
		}
	}
	return m.MemTable.Count > 2
}

// pacedFile is a table that is being written.
type pacedFile struct {
	vfs.File
	pacer  *pacer
	rested time.Time
}

// Write implements vfs.File.
func (f *pacedFile) Write(b []byte) (int, error) {
	if work := time.Since(f.rested); work >= paceStep {
		time.Sleep(f.pacer.restAfter(work))
		f.rested = time.Now()
	}
	return f.File.Write(b)
}
