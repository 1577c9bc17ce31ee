package chaos

import (
	"context"
	"sync"
	"time"
)

// rushTime is how long clients work without rest around the start of a fault.
const rushTime = 200 * time.Millisecond

// pace lets clients rest between their steps, so that the history of a long run fits
// into memory. They all wake together, so their calls still compete.
type pace struct {
	rest time.Duration // 0: clients never rest

	rushMu    sync.Mutex // guards both
	rushUntil time.Time
	wake      chan struct{}
}

func newPace(rest time.Duration) *pace { return &pace{rest: rest, wake: make(chan struct{})} }

// wait returns when a client may take its next step, or ctx ends.
func (p *pace) wait(ctx context.Context) {
	p.rushMu.Lock()
	until, wake := p.rushUntil, p.wake
	p.rushMu.Unlock()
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

// rush wakes the clients and gives them a head start, so that the fault that follows
// meets calls under way.
func (p *pace) rush(ctx context.Context) {
	if p == nil || p.rest == 0 {
		return
	}
	p.rushMu.Lock()
	p.rushUntil = time.Now().Add(rushTime)
	close(p.wake)
	p.wake = make(chan struct{})
	p.rushMu.Unlock()
	_ = pause(ctx, rushTime/8)
}
