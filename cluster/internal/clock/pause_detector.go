package clock

import (
	"context"
	"encoding/binary"
	"io"
	"sync"
	"time"

	"github.com/onced/onced/internal/sleep"
)

// minProcessPause is how long nothing in this process must have run before it counts
// as paused. Shorter gaps happen on a busy host.
const minProcessPause = 200 * time.Millisecond

// PauseDetector detects that this process was paused: stopped, frozen with its host, or
// without a processor. Requests that other nodes sent in the meantime have waited
// for an unknown time, and their callers may have left. So each run without a pause
// has a number, and other nodes send the number that they received last. A node that
// names an older run is asked to send again what its callers still want.
type PauseDetector struct {
	now func() time.Time // monotonic

	mu    sync.Mutex
	last  time.Time
	runID uint64
}

// NewPauseDetector starts at a random number, so that a restarted process does not continue
// the numbers of the one before.
func NewPauseDetector(random io.Reader, now func() time.Time) *PauseDetector {
	var b [8]byte
	if _, err := io.ReadFull(random, b[:]); err != nil {
		panic("cluster: the random source failed: " + err.Error())
	}
	return &PauseDetector{now: now, last: now(), runID: binary.BigEndian.Uint64(b[:])>>1 + 1}
}

// RunIDSinceLastPause returns the number of the present run. The first call after a pause
// detects the pause.
func (p *PauseDetector) RunIDSinceLastPause() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.now()
	if now.Sub(p.last) > minProcessPause {
		p.runID++
	}
	p.last = now
	return p.runID
}

// Run calls RunIDSinceLastPause so often that only a pause leaves a gap.
func (p *PauseDetector) Run(ctx context.Context) {
	for !sleep.UntilBoundary(ctx, sleep.FastTick) {
		p.RunIDSinceLastPause()
	}
}

// FeignPause makes it seem that the process has not run for d. It is for tests.
func (p *PauseDetector) FeignPause(d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.last = p.last.Add(-d)
}
