package chaos

import (
	"context"
	"sync"
	"time"
)

// burstDuration is how long clients work without rest around the start of a fault.
const burstDuration = 200 * time.Millisecond

// pacer lets clients rest between their steps, so that the history of a long run fits
// into memory. They all wake together, so their calls still compete.
type pacer struct {
	rest time.Duration // 0: clients never rest

	burstMu    sync.Mutex // guards both
	burstUntil time.Time
	wake       chan struct{}
}

func newPacer(rest time.Duration) *pacer { return &pacer{rest: rest, wake: make(chan struct{})} }

// wait returns when a client may take its next step, or ctx ends.
func (p *pacer) wait(ctx context.Context) {
	p.burstMu.Lock()
	until, wake := p.burstUntil, p.wake
	p.burstMu.Unlock()
	now := time.Now()
	if p.rest == 0 || now.Before(until) {
		return
	}
	select {
	case <-time.After(now.Truncate(p.rest).Add(p.rest).Sub(now)):
	case <-wake:
	case <-ctx.Done():
	}
}

// startBurst wakes the clients and gives them a head start, so that the fault that follows
// meets calls under way.
func (p *pacer) startBurst(ctx context.Context) {
	if p == nil || p.rest == 0 {
		return
	}
	p.burstMu.Lock()
	p.burstUntil = time.Now().Add(burstDuration)
	close(p.wake)
	p.wake = make(chan struct{})
	p.burstMu.Unlock()
	_ = sleepCtx(ctx, burstDuration/8)
}
