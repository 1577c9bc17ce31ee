package scale

import (
	"errors"
	"testing"
	"time"
)

func TestLatenciesAreSplitByOverlapWithATimeSpan(t *testing.T) {
	t.Parallel()
	t0 := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	at := func(ms int) time.Time { return t0.Add(time.Duration(ms) * time.Millisecond) }
	calls := &callLog{}
	for _, c := range []struct {
		began, took int
		err         error
	}{{0, 10, nil}, {95, 10, nil}, {150, 5, nil}, {195, 40, nil}, {300, 7, nil}, {310, 1, errors.New("no")}} {
		calls.all = append(calls.all, timedCall{at(c.began), time.Duration(c.took) * time.Millisecond, c.err})
	}
	during, beside, failed := calls.splitLatencies([]timeSpan{{at(100), at(200)}})
	if len(during) != 3 || len(beside) != 2 || failed != 1 {
		t.Errorf("calls in the span = %v, outside = %v, failed = %d, want 3, 2 and 1 calls", during, beside, failed)
	}
}
