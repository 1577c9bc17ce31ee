package fsguard

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestCallersWaitOnlyForQuickReloads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Reloader
		for i, step := range []struct{ takes, waits time.Duration }{
			{time.Millisecond, time.Millisecond},
			{time.Minute, maxReloadWait},
			{time.Minute, 0},
			{time.Millisecond, 0},
			{time.Millisecond, time.Millisecond},
		} {
			began := time.Now()
			r.Start("file", func() { time.Sleep(step.takes) })
			r.Start("file", func() { t.Error("two reloads run at once") })
			r.Wait()
			r.Wait()
			if waited := time.Since(began); waited != step.waits {
				t.Errorf("step %d: waited %s, want %s", i, waited, step.waits)
			}
			time.Sleep(DefaultLimit + time.Second)
			if err := r.Overdue(); errors.Is(err, ErrTimeout) != (step.takes == time.Minute) {
				t.Errorf("step %d: Overdue = %v with a reload that takes %s, want ErrTimeout only beyond the limit",
					i, err, step.takes)
			}
			time.Sleep(time.Minute)
		}
	})
}
