package apicall

import (
	"context"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

func TestTheInFlightLimitGrowsAndStaysOnlyWhileItIsReached(t *testing.T) {
	decided, unavailable := &Response{Status: http.StatusOK}, &Response{Status: http.StatusServiceUnavailable}
	synctest.Test(t, func(t *testing.T) {
		var l adaptiveInFlightLimit
		for _, step := range []struct {
			name      string
			after     time.Duration
			responses int
			took      time.Duration
			inFlight  int
			wantsMore bool
			response  *Response
			err       error
			spare     int
		}{
			{"quick decisions", 0, 100, linger - 1, 1, true, decided, nil, 0},
			{"nothing waits", 0, 100, linger, 1, false, decided, nil, 0},
			{"no decisions", 0, 100, linger, 1, true, unavailable, nil, 0},
			{"31 slow decisions", 0, 31, linger, 1, true, decided, nil, 0},
			{"one more", 0, 1, linger, 1, true, decided, nil, 1},
			{"the limit is not reached", 0, 100, linger, 1, true, decided, nil, 1},
			{"31 reach it", 0, 31, linger, 2, true, decided, nil, 1},
			{"many reach it", 0, 1000, linger, maxInFlight, true, decided, nil, 7},
			{"timeouts", 0, 100, time.Second, 8, true, nil, context.DeadlineExceeded, 7},
			{"callers leave", 0, 100, time.Second, 8, true, nil, context.Canceled, 7},
			{"a quiet minute", time.Minute, 1, linger, 1, false, decided, nil, 7},
			{"a little more", time.Second, 100, linger, 1, false, decided, nil, 6},
			{"it is reached again", 2 * time.Minute, 1, linger, 7, false, decided, nil, 6},
			{"three quiet minutes", 3 * time.Minute, 1, linger, 1, false, decided, nil, 3},
			{"a quiet hour", time.Hour, 1, linger, 1, false, decided, nil, 0},
			{"slow again", 0, 64, linger, 2, true, decided, nil, 2},
			{"a connection breaks", 0, 1, linger, 1, true, nil, io.EOF, 0},
		} {
			time.Sleep(step.after)
			for range step.responses {
				l.adjustAfterResponse(step.took, step.inFlight, step.wantsMore, step.response, step.err)
			}
			if l.spare != step.spare {
				t.Errorf("%s: %d spare requests, want %d", step.name, l.spare, step.spare)
			}
		}
	})
}

func TestOnlyRequestsThatTheFastestWriteDoesNotExplainAreInExcess(t *testing.T) {
	var w fastestWrite
	if excess := w.excessRequests(8); excess != 0 {
		t.Errorf("before any write: %d of 8 requests are in excess, want none", excess)
	}
	now := time.Now()
	for _, step := range []struct {
		name        string
		after, took time.Duration
		excessOf8   int
	}{
		{"a very distant cluster", 0, 90 * time.Millisecond, 0},
		{"a distant one", 0, 45 * time.Millisecond, 3},
		{"a near one", 0, linger - 1, 7},
		{"ten minutes of overload", fastestWriteKept, time.Second, 7},
		{"it stays slow", time.Second, time.Second, 0},
	} {
		now = now.Add(step.after)
		if w.record(step.took, now); w.excessRequests(8) != step.excessOf8 {
			t.Errorf("%s: %d of 8 requests are in excess, want %d", step.name, w.excessRequests(8), step.excessOf8)
		}
	}
}
