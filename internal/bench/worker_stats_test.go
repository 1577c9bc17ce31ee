package bench

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"strconv"
	"syscall"
	"testing"
	"time"
)

func TestErrorsAreCountedByCode(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		err  error
		want string
	}{
		{responseCodeError("quota_exceeded"), "quota_exceeded"},
		{errors.Join(errors.New("x"), responseCodeError("quota_exceeded")), "quota_exceeded"},
		{&transportError{codeLost, errors.New("reset")}, codeLost},
		{context.DeadlineExceeded, codeTimeout},
		{&net.OpError{Op: "dial", Addr: &net.TCPAddr{Port: 1}, Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}, syscall.ECONNREFUSED.Error()},
		{&fs.PathError{Op: "open", Path: "a", Err: errors.New("broken")}, "broken"},
	} {
		if got := errorCode(c.err); got != c.want {
			t.Errorf("errorCode(%v) = %s, want %s", c.err, got, c.want)
		}
	}
	w := newWorkerStats(nil)
	for i := range 100 {
		w.recordCall(0, errors.New("kind "+strconv.Itoa(i)), 0, time.Now())
	}
	if len(w.errors) != maxErrorKinds+1 || w.errors["other"] != 100-maxErrorKinds {
		t.Errorf("100 kinds of errors are counted as %v, want %d kinds and the rest as other",
			w.errors, maxErrorKinds)
	}
}

// Merged clients give the same results as one histogram.
func TestWorkerStatsMergeIntoOneResult(t *testing.T) {
	t.Parallel()
	workers := []*workerStats{newWorkerStats(nil), newWorkerStats(nil), newWorkerStats(nil), newWorkerStats(nil)}
	at := time.Now()
	for ms := 1; ms <= 1000; ms++ { // evenly spread; each client has a part of them
		workers[ms%3].recordCall(1, nil, time.Duration(ms)*time.Millisecond, at.Add(time.Duration(ms)))
	}
	workers[0].recordCall(3, responseCodeError("a"), 500*time.Millisecond, at) // a part of a batch
	workers[1].recordCall(0, responseCodeError("a"), time.Hour, at)            // not in a histogram
	workers[3].recordCall(0, responseCodeError("b"), time.Hour, at.Add(2000))
	c := mergeWorkerStats(workers)
	r := c.toResult(4, 10*time.Second)
	assertInRange(t, "p50", r.LatencyMs.P50, 499, 501.5)
	assertInRange(t, "p90", r.LatencyMs.P90, 899, 902)
	assertInRange(t, "p99", r.LatencyMs.P99, 989, 992)
	assertInRange(t, "p99.9", r.LatencyMs.P999, 998, 1001)
	assertInRange(t, "max", r.LatencyMs.Max, 999, 1001)
	if r.Operations != 1003 || r.OpsPerSecond != 100.3 || r.Errors["a"] != 2 || r.Errors["b"] != 1 || r.Failed() != 3 || !c.last.Equal(at.Add(2000)) {
		t.Errorf("merged result %+v, last call at %v; want 1003 operations in 10 s, errors a: 2 and b: 1, last at %v",
			r, c.last, at.Add(2000))
	}
}
