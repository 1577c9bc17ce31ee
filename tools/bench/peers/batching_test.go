package peers

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
)

func TestBatchedCallersShareOneSendAndItsError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sent, proceed := make(chan []int, 100), make(chan struct{})
		const pipelines = 2
		send := batchConcurrentCalls(pipelines, func(_ context.Context, items ...int) error {
			sent <- items
			<-proceed
			return fmt.Errorf("%d items", len(items))
		})

		errs := make([]error, pipelines+5)
		for i := range errs {
			go func() { errs[i] = send(t.Context(), i) }()
			synctest.Wait()
		}
		if len(sent) != pipelines {
			t.Errorf("%d sends are under way, want one for each of the %d pipelines", len(sent), pipelines)
		}

		close(proceed)
		synctest.Wait()
		for i, err := range errs {
			if want := map[bool]string{true: "1 items", false: "5 items"}[i < pipelines]; fmt.Sprint(err) != want {
				t.Errorf("caller %d: error of its batch = %v, want %s", i, err, want)
			}
		}
	})
}
