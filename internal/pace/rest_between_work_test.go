package pace

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestRestSleepsInProportionToThePrecedingWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := Begin(Quarter)
		assertRestAfterWork := func(ctx context.Context, work, want time.Duration) {
			t.Helper()
			time.Sleep(work)
			began := time.Now()
			if p.Rest(ctx); time.Since(began) != want {
				t.Errorf("after %v of work, Rest took %v, want %v", work, time.Since(began), want)
			}
		}

		assertRestAfterWork(t.Context(), time.Second, 3*time.Second)
		assertRestAfterWork(t.Context(), 2*time.Second, 6*time.Second)

		time.Sleep(time.Hour)
		p.Skip()
		assertRestAfterWork(t.Context(), time.Second, 3*time.Second)

		ending, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		assertRestAfterWork(ending, time.Second, time.Second)
	})
}
