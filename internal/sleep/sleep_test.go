package sleep_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/internal/sleep"
)

func TestForSleepsUntilItsDurationOrContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for _, c := range []struct {
			asked, slept time.Duration
			want         error
		}{
			{time.Second, time.Second, nil},
			{-time.Second, 0, nil},
			{time.Hour, 59 * time.Second, context.DeadlineExceeded},
			{0, 0, context.DeadlineExceeded},
		} {
			began := time.Now()
			if err := sleep.For(ctx, c.asked); !errors.Is(err, c.want) || time.Since(began) != c.slept {
				t.Errorf("For(%v) = %v after %v, want %v after %v", c.asked, err, time.Since(began), c.want, c.slept)
			}
		}
	})
}
