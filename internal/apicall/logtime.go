package apicall

import (
	"net/http"
	"sync"
	"time"

	"github.com/onced/onced/idem"
)

// logTime is the cluster's time, as known from its answers. Calls that claim something
// contain the log time until which their caller waits. If they are applied later, for
// example because a node was paused, they do nothing.
type logTime struct {
	mu   sync.Mutex // guards both below
	told time.Time  // zero: no answer yet
	sent time.Time  // when the call that got this answer was sent
}

// hear takes the log time from an answer. It is combined with the time when the call
// was sent, so the estimate is never behind the cluster. The answer to a call that
// waited (parked) is less exact, because its log time may be from long after the
// sending.
func (l *logTime) hear(h http.Header, sent time.Time, parked bool) {
	told, err := time.Parse(time.RFC3339, h.Get("Onced-Time"))
	if err != nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if parked && !l.told.IsZero() && !l.told.Add(time.Since(l.sent)).Before(told) {
		return
	}
	l.told, l.sent = told, sent
}

// at returns the log time at t, or the zero time before the first answer. It adds one
// millisecond, because the API's times are truncated.
func (l *logTime) at(t time.Time) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.told.IsZero() {
		return time.Time{}
	}
	return l.told.Add(t.Sub(l.sent) + time.Millisecond)
}

// stamp puts t into h as Onced-Deadline, and returns it in log time. Before the first answer it
// does nothing, and returns the zero time.
func (l *logTime) stamp(h http.Header, t time.Time) time.Time {
	at := l.at(t)
	if !at.IsZero() {
		h.Set("Onced-Deadline", idem.Timestamp(at))
	}
	return at
}
