package httpapi

import (
	"context"
	"sync"
)

// namespaceTurns lets one call of each namespace at a time wait for something that all
// share. So the namespaces take turns, however many calls each has. The zero value is
// ready for use.
type namespaceTurns struct {
	mu    sync.Mutex
	lines map[string]*turnLine // only those with calls
}

type turnLine struct {
	front chan struct{} // holds one value for the call whose turn it is
	calls int
}

// take puts a value into slot when it is the call's turn, and returns the function that
// takes it out again. It returns nil if ctx ends first.
func (t *namespaceTurns) take(ctx context.Context, namespace string, slot chan struct{}) (release func()) {
	line := t.enter(namespace)
	defer t.leave(namespace, line)
	select {
	case line.front <- struct{}{}:
	case <-ctx.Done():
		return nil
	}
	defer func() { <-line.front }()
	select {
	case slot <- struct{}{}:
		return func() { <-slot }
	case <-ctx.Done():
		return nil
	}
}

func (t *namespaceTurns) enter(namespace string) *turnLine {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.lines == nil {
		t.lines = map[string]*turnLine{}
	}
	if t.lines[namespace] == nil {
		t.lines[namespace] = &turnLine{front: make(chan struct{}, 1)}
	}
	t.lines[namespace].calls++
	return t.lines[namespace]
}

func (t *namespaceTurns) leave(namespace string, line *turnLine) {
	t.mu.Lock()
	defer t.mu.Unlock()
	line.calls--
	if line.calls == 0 {
		delete(t.lines, namespace)
	}
}
