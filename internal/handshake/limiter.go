// Package handshake limits how many TLS handshakes compute at a time. A handshake costs as much as
// several calls. If thousands computed at once, heartbeats and the calls on open connections would
// wait behind them, and the callers that this makes late would open more connections.
package handshake

import (
	"container/list"
	"context"
	"runtime"
	"sync"
)

// Limiter limits how many handshakes of one port compute at a time: one for every four processors.
// Its zero value is ready for use.
type Limiter struct {
	mu      sync.Mutex // guards all below
	taken   int
	waiting list.List // of chan struct{}, next first
}

func maxConcurrentHandshakes() int { return max(1, runtime.GOMAXPROCS(0)/4) }

// acquireSlot waits for a slot. The newest goes first, because the oldest caller is the likeliest
// to have left. That also lets a handshake that is half done overtake those that came during its
// round trip.
func (l *Limiter) acquireSlot(ctx context.Context) error {
	l.mu.Lock()
	if l.taken < maxConcurrentHandshakes() {
		l.taken++
		l.mu.Unlock()
		return nil
	}

	granted := make(chan struct{})
	element := l.waiting.PushFront(granted)
	l.mu.Unlock()

	select {
	case <-granted:
		runtime.Gosched() // all other work goes between two handshakes
		return nil
	case <-ctx.Done():
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	select {
	case <-granted:
		l.releaseSlotLocked()
	default:
		l.waiting.Remove(element)
	}
	return context.Cause(ctx)
}

// AwaitIdle waits until a slot is free that no handshake wants.
func (l *Limiter) AwaitIdle() {
	l.mu.Lock()
	if l.taken < maxConcurrentHandshakes() {
		l.mu.Unlock()
		return
	}
	granted := make(chan struct{})
	l.waiting.PushBack(granted)
	l.mu.Unlock()
	<-granted
	l.releaseSlot()
}

func (l *Limiter) releaseSlot() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.releaseSlotLocked()
}

// releaseSlotLocked passes a slot to the next waiter, or frees it. The caller holds mu.
func (l *Limiter) releaseSlotLocked() {
	next := l.waiting.Front()
	if next == nil {
		l.taken--
		return
	}
	close(l.waiting.Remove(next).(chan struct{}))
}
