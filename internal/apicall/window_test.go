package apicall

import (
	"context"
	"net/http"
	"testing"
	"time"
)

// Two nodes are silent. The third has no leader, but can replay.
func TestTimeoutsInAnOutageSetNoWindow(t *testing.T) {
	var w window
	now := time.Now()
	hear := func(a *Answer, err error) {
		f := &flight{began: now, claims: 1, patience: time.Second / 4}
		now = now.Add(time.Second)
		w.hear(f, 1, now, a, err)
	}
	hear(&Answer{Status: http.StatusServiceUnavailable}, nil)
	if hear(nil, context.DeadlineExceeded); w.limits() {
		t.Error("a silent node limits the claims in an outage")
	}
	hear(&Answer{Status: http.StatusCreated, Header: http.Header{"Onced-Leader": {"n1"}}}, nil)
	if hear(nil, context.DeadlineExceeded); w.room(0) != smallestWindow {
		t.Errorf("after the outage a timeout leaves room for %d claims", w.room(0))
	}
}
