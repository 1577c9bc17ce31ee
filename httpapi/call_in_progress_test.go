package httpapi

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

type testContextKey struct{}

// TestLazyDeadlineContextActsLikeAStandardContext: it ends like a context of package context, whenever Done or
// Err is first called.
func TestLazyDeadlineContextActsLikeAStandardContext(t *testing.T) {
	t.Parallel()
	isDone := func(ctx context.Context) bool {
		select {
		case <-ctx.Done():
			return true
		default:
			return false
		}
	}

	for _, c := range []struct {
		name string
		run  func(t *testing.T, parent context.Context, cancel func())
	}{
		{"the deadline passes", func(t *testing.T, parent context.Context, _ func()) {
			d := newLazyDeadlineContext(parent, time.Now().Add(time.Second))
			defer d.cancel()
			if isDone(d) || d.Err() != nil {
				t.Error("the context ended before its deadline")
			}
			time.Sleep(time.Second)
			synctest.Wait()
			if !isDone(d) || !errors.Is(d.Err(), context.DeadlineExceeded) {
				t.Errorf("at the deadline: Err = %v, want DeadlineExceeded and Done closed", d.Err())
			}
		}},
		{"first checked after the deadline", func(t *testing.T, parent context.Context, _ func()) {
			d := newLazyDeadlineContext(parent, time.Now().Add(time.Second))
			defer d.cancel()
			time.Sleep(2 * time.Second)
			if !errors.Is(d.Err(), context.DeadlineExceeded) || !isDone(d) {
				t.Errorf("after the deadline: Err = %v, want DeadlineExceeded and Done closed", d.Err())
			}
		}},
		{"parent cancelled before or after the first check", func(t *testing.T, parent context.Context, cancel func()) {
			early, late := newLazyDeadlineContext(parent, time.Now().Add(time.Second)), newLazyDeadlineContext(parent, time.Now().Add(time.Second))
			defer early.cancel()
			defer late.cancel()
			if early.Err() != nil {
				t.Errorf("before the parent is cancelled: Err = %v, want nil", early.Err())
			}
			cancel()
			if !errors.Is(early.Err(), context.Canceled) || !errors.Is(late.Err(), context.Canceled) {
				t.Errorf("after the parent is cancelled: Err = %v if checked before, else %v, want Canceled",
					early.Err(), late.Err())
			}
		}},
		{"cancelled before or after the first check", func(t *testing.T, parent context.Context, _ func()) {
			early, late := newLazyDeadlineContext(parent, time.Now().Add(time.Second)), newLazyDeadlineContext(parent, time.Now().Add(time.Second))
			done := early.Done()
			early.cancel()
			late.cancel()
			nodetest.Receive(t, done)
			if !errors.Is(early.Err(), context.Canceled) || !errors.Is(late.Err(), context.Canceled) || !isDone(late) {
				t.Errorf("after cancel: Err = %v if checked before, else %v, want Canceled and Done closed",
					early.Err(), late.Err())
			}
		}},
		{"the parent's deadline is earlier", func(t *testing.T, parent context.Context, _ func()) {
			sooner, cancel := context.WithTimeout(parent, time.Millisecond)
			defer cancel()
			d := newLazyDeadlineContext(sooner, time.Now().Add(time.Second))
			defer d.cancel()
			want, _ := sooner.Deadline()
			if at, ok := d.Deadline(); !ok || !at.Equal(want) {
				t.Errorf("Deadline = %v, want the parent's %v", at, want)
			}
		}},
		{"children end with it", func(t *testing.T, parent context.Context, _ func()) {
			d := newLazyDeadlineContext(parent, time.Now().Add(time.Second))
			child, cancel := context.WithCancel(d)
			defer cancel()
			if child.Value(testContextKey{}) != "v" || d.Value(testContextKey{}) != "v" {
				t.Error("the parent's value is lost")
			}
			d.cancel()
			if !isDone(child) { // ends at once: no goroutine has to pass the cancellation on
				t.Error("the child context is not done after cancel")
			}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				parent, cancel := context.WithCancel(context.WithValue(context.Background(), testContextKey{}, "v"))
				defer cancel()
				c.run(t, parent, cancel)
			})
		})
	}
}

// The deadline is the shorter of the server's and the caller's, plus the wait.
func TestCallUsesTheShorterOfServerAndCallerTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testCallUsesTheShorterOfServerAndCallerTimeout)
}

func testCallUsesTheShorterOfServerAndCallerTimeout(t *testing.T) {
	ts := startServerOnPipes(t, func(o *Options) { o.RequestTimeout = 300 * time.Millisecond })
	ts.reserveKey("dead-key-0001", attemptA)
	// The held node decides nothing until the context ends, so the call ends by its own
	// deadline.
	ts.node.withLock(func() { ts.node.blockProposals = make(chan struct{}) })
	for _, h := range [][]string{{"Onced-Timeout", "1ms"}, {"Onced-Timeout", "24h"}, nil} {
		ts.postOp("commit", `{"key":"dead-key-0001","token":"5"}`, h...)
	}
	ts.node.mu.Lock()
	defer ts.node.mu.Unlock()
	for i, want := range []time.Duration{time.Millisecond, 300 * time.Millisecond, 300 * time.Millisecond} {
		if left := ts.node.timesToDeadline[i+1]; left != want {
			t.Errorf("call %d has %v left, want %v", i, left, want)
		}
	}
	for _, err := range ts.node.ctxErrs[1:] {
		if err != context.DeadlineExceeded {
			t.Errorf("the context of an undecided call ended with %v, want DeadlineExceeded", err)
		}
	}
}
