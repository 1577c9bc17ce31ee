package apicall

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestEachRequestKindHasItsOwnConnectionSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := &endpoint{}
		for _, r := range []*Request{{Claims: true, Wait: time.Second}, {Claims: true}, {Op: "extend"}, {}} {
			if _, err := e.acquireConnectionSlot(t.Context(), r, 1, time.Second); err != nil {
				t.Errorf("the first request of its kind, %+v, got no connection slot: %v", r, err)
			}
			if _, err := e.acquireConnectionSlot(t.Context(), r, 1, time.Second); !errors.Is(err, errQueued) || !wasNeverSent(err) || r.crowded {
				t.Errorf("the request %+v beyond the limit: error = %v, want errQueued, never sent and not crowded",
					r, err)
			}
		}
	})
}

func TestErrorOfAnUnsentTrySaysThatItWasNotSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, err := (&endpoint{}).acquireConnectionSlot(t.Context(), &Request{}, 0, time.Second)
		const want = "context deadline exceeded; the call waited behind others; this try was not sent"
		if err == nil || err.Error() != want {
			t.Errorf("a try without a connection slot: error = %q, want %q", err, want)
		}
	})
}

func TestTryWaitsForAConnectionWhileItsNodeMakesProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, r, began := &endpoint{}, &Request{Claims: true}, time.Now()
		_, _ = e.acquireConnectionSlot(t.Context(), r, 1, time.Second)
		for i := range 5 {
			time.AfterFunc(time.Duration(i+1)*900*time.Millisecond, e.recordLastDecisionTime)
		}
		_, err := e.acquireConnectionSlot(t.Context(), r, 1, time.Second)
		if took := time.Since(began); took != 5500*time.Millisecond || !r.crowded {
			t.Errorf("the try left the queue after %s with %v, want 5.5s (1s after the last decision) and marked crowded",
				took, err)
		}
	})
}
