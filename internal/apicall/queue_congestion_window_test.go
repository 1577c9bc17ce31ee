package apicall

import (
	"context"
	"net/http"
	"testing"
	"time"
)

// Two nodes are silent. The third has no leader, but can replay.
func TestTimeoutsInAnOutageSetNoCongestionWindow(t *testing.T) {
	var w congestionWindow
	now := time.Now()
	receive := func(a *Response, err error) {
		f := &inFlightRequest{began: now, claims: 1, patience: time.Second / 4}
		now = now.Add(time.Second)
		w.adjustAfterResponse(f, 1, now, a, err)
	}
	receive(&Response{Status: http.StatusServiceUnavailable}, nil)
	if receive(nil, context.DeadlineExceeded); w.isLimiting() {
		t.Error("a silent node limits the claims in an outage")
	}
	receive(&Response{Status: http.StatusCreated, Header: http.Header{"Onced-Leader": {"n1"}}}, nil)
	if receive(nil, context.DeadlineExceeded); w.remainingClaims(0) != smallestWindow {
		t.Errorf("after the outage a timeout sets a window of %d claims, want %d",
			w.remainingClaims(0), smallestWindow)
	}
}
