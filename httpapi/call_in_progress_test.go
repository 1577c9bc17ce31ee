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

// TestDeadline_IsAContext: it ends like a context of package context, whenever Done or
// Err is first called.
func TestDeadline_IsAContext(t *testing.T) {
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
				t.Errorf("after the parent is cancelled: Err = %v if checked before, else %v, want Canceled", early.Err(), late.Err())
			}
		}},
		{"cancelled before or after the first check", func(t *testing.T, parent context.Context, _ func()) {
			early, late := newLazyDeadlineContext(parent, time.Now().Add(time.Second)), newLazyDeadlineContext(parent, time.Now().Add(time.Second))
			done := early.Done()
			early.cancel()
			late.cancel()
			nodetest.Receive(t, done)
			if !errors.Is(early.Err(), context.Canceled) || !errors.Is(late.Err(), context.Canceled) || !isDone(late) {
				t.Errorf("after cancel: Err = %v if checked before, else %v, want Canceled and Done closed", early.Err(), late.Err())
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
