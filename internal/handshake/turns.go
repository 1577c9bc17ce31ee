// Package handshake lets TLS handshakes take turns. A handshake costs as much as several calls.
// If thousands computed at once, heartbeats and the calls on open connections would wait behind
// them, and the callers that this makes late would open more connections.
package handshake

import (
	"container/list"
	"context"
	"runtime"
	"sync"
)

// Turns limits how many handshakes of one port compute at a time: one for every four processors.
// Its zero value is ready for use.
type Turns struct {
	mu      sync.Mutex // guards all below
	taken   int
	waiting list.List // of chan struct{}, next first
}

func share() int { return max(1, runtime.GOMAXPROCS(0)/4) }

// take waits for a turn. The newest goes first, because the oldest caller is the likeliest to have
// left. That also lets a handshake that is half done overtake those that came during its round trip.
func (t *Turns) take(ctx context.Context) error {
	t.mu.Lock()
	if t.taken < share() {
		t.taken++
		t.mu.Unlock()
		return nil
	}
	turn := make(chan struct{})
	place := t.waiting.PushFront(turn)
	t.mu.Unlock()
	select {
	case <-turn:
		runtime.Gosched() // all other work goes between two handshakes
		return nil
	case <-ctx.Done():
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	select {
	case <-turn:
		t.passOn()
	default:
		t.waiting.Remove(place)
	}
	return context.Cause(ctx)
}

// AwaitIdle waits until a turn is free that no handshake wants.
func (t *Turns) AwaitIdle() {
	t.mu.Lock()
	if t.taken < share() {
		t.mu.Unlock()
		return
	}
	turn := make(chan struct{})
	t.waiting.PushBack(turn)
	t.mu.Unlock()
	<-turn
	t.give()
}

func (t *Turns) give() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.passOn()
}

// passOn ends a turn. It needs the lock.
func (t *Turns) passOn() {
	next := t.waiting.Front()
	if next == nil {
		t.taken--
		return
	}
	close(t.waiting.Remove(next).(chan struct{}))
}
