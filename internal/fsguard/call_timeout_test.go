package fsguard

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestHungCallsDoNotPileUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Guard
		var begun atomic.Int32
		mount := make(chan struct{})
		hang := func() error {
			begun.Add(1)
			<-mount
			return nil
		}

		start := time.Now()
		for range 100 {
			if err := g.Do(t.Context(), "witness", hang); !errors.Is(err, ErrTimeout) {
				t.Fatalf("Do on a path that hangs: error = %v, want ErrTimeout", err)
			}
		}
		if begun.Load() != 1 || time.Since(start) != DefaultLimit {
			t.Errorf("%d calls on one hung path began in %s, want 1 in %s",
				begun.Load(), time.Since(start), DefaultLimit)
		}

		for i := range 100 {
			if err := g.Do(t.Context(), fmt.Sprint(i), hang); !errors.Is(err, ErrTimeout) {
				t.Fatalf("Do on a further path that hangs: error = %v, want ErrTimeout", err)
			}
		}
		if begun.Load() != maxHungCalls || g.Overdue(DefaultLimit) == nil {
			t.Errorf("%d calls on hung paths began, and Overdue = %v; want %d and an error",
				begun.Load(), g.Overdue(DefaultLimit), maxHungCalls)
		}

		close(mount)
		synctest.Wait()
		if err := errors.Join(g.Do(t.Context(), "witness", hang), g.Overdue(0)); err != nil {
			t.Errorf("the guard still fails after the mount came back: %v", err)
		}
	})
}

func TestCallWaitsForACancelledCallOnTheSamePath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Guard
		var last atomic.Value
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := g.Do(ctx, "file", func() error {
			time.Sleep(2 * time.Second)
			last.Store("first")
			return nil
		})
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("Do that outlasts its context: error = %v, want context.DeadlineExceeded", err)
		}
		err = g.Do(t.Context(), "file", func() error {
			last.Store("second")
			return nil
		})
		time.Sleep(time.Minute)
		if err != nil || last.Load() != "second" {
			t.Errorf("the %s call wrote last, error %v; want the second to wait for the cancelled first",
				last.Load(), err)
		}
	})
}
