package recipes_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/onced/onced/clients/recipes"
	"github.com/onced/onced/oncedtest"
)

func TestNightlyJobRunsOnceAcrossMachines(t *testing.T) {
	t.Parallel()
	c, runs := oncedtest.New(t).Client(), make(chan int, 3)
	var machines sync.WaitGroup
	for range 3 {
		machines.Go(func() {
			report, err := recipes.Named("report").Nightly(t.Context(), c, time.Date(2026, 12, 18, 2, 0, 0, 0, time.UTC), func(context.Context) (string, error) {
				runs <- 1
				return "all well", nil
			})
			if report != "all well" || err != nil {
				t.Errorf("Nightly = %q, %v; want the job's report on each machine", report, err)
			}
		})
	}
	machines.Wait()
	if len(runs) != 1 {
		t.Errorf("the nightly job ran %d times on three machines, want once", len(runs))
	}
}
