package cluster

import (
	"context"
	"encoding/binary"
	"io"
	"sync"
	"time"
)

const (
	pulseEvery = 100 * time.Millisecond // each one wakes an idle process
	// standstill is how long nothing in this process must have run before it counts
	// as paused. Shorter gaps happen on a busy host.
	standstill = 200 * time.Millisecond
)

// pulse detects that this process was paused: stopped, frozen with its host, or
// without a processor. Requests that other nodes sent in the meantime have waited
// for an unknown time, and their callers may have left. So each run without a pause
// has a number, and other nodes send the number that they heard last. A node that
// names an older run is asked to send again what its callers still want.
type pulse struct {
	now func() time.Time // monotonic

	mu   sync.Mutex
	last time.Time
	run  uint64
}

// newPulse starts at a random number, so that a restarted process does not continue
// the numbers of the one before.
func newPulse(random io.Reader, now func() time.Time) *pulse {
	var b [8]byte
	if _, err := io.ReadFull(random, b[:]); err != nil {
		panic("cluster: the random source failed: " + err.Error())
	}
	return &pulse{now: now, last: now(), run: binary.BigEndian.Uint64(b[:])>>1 + 1}
}

// number returns the number of the present run. The first call after a pause
// detects the pause.
func (p *pulse) number() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.now()
	if now.Sub(p.last) > standstill {
		p.run++
	}
	p.last = now
	return p.run
}

// beat calls number so often that only a pause leaves a gap.
func (p *pulse) beat(ctx context.Context) {
	for !beat(ctx, pulseEvery) {
		p.number()
	}
}
